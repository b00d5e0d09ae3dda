// The program for Node.js. The type program in clients_linux_test.go describes its arguments. In a flood, it does not
// wait for one send before it begins the next.
'use strict';
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { connect } = require('../../../../evs/node/index.js');

const ending = process.argv[2], [size, count, pause] = process.argv.slice(3, 6).map(Number);
const record = fs.openSync(process.argv[6], 'r+'), last = ['exit', 'exec', 'close'].includes(ending) ? count : Infinity;
let begun = 0, succeeded = 0;

async function send(client) {
  while (begun < last) {
    await client.send('endings', String(++begun).padEnd(size));
    fs.writeSync(record, BigUint64Array.of(BigInt(++succeeded)), 0, 8, 0);
    if (pause) await sleep(pause);
  }
}

async function read(client) {
  await client.join('endings');
  while (!fs.existsSync(`${process.argv[6]}.go`)) await sleep(5);
  for (let n = 1; ; n++) {
    const { data } = await client.receive();
    if (data.toString() !== String(n).padEnd(size)) process.exit(1);
    fs.writeSync(record, BigUint64Array.of(BigInt(n)), 0, 8, 0);
    await sleep(pause);
  }
}

connect().then(async (client) => {
  if (ending === 'read') return read(client).catch((error) => console.log(error.message));
  const results = await Promise.allSettled(Array.from({ length: pause ? 1 : 16 }, () => send(client)));
  console.log(results[0].reason?.message ?? 'done');
  if (ending === 'exit') process.exit(0);
  if (ending === 'exec') process.execve('/bin/true');
  await client.close().catch((error) => console.log(error.message));
});
