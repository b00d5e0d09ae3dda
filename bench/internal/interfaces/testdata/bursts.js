// Sends bursts of numbered messages, and checks what returns. The function script in interfaces_linux_test.go explains
// the arguments.
'use strict';
const { connect } = require('../../../../evs/node/index.js');

const [size, burst, ...lengths] = process.argv.slice(2).map(Number);
const payload = Buffer.alloc(size, 'x');
let sent = 0, received = 0;

async function exchange(client) {
  await Promise.all(Array.from({ length: burst }, () => {
    payload.writeUInt32LE(sent++);
    return client.send('node', payload); // It copies the payload before it returns.
  }));
  for (; received < sent; received++) {
    const { data } = await client.receive();
    if (data.length !== size || data.readUInt32LE() !== received) throw new Error(`message ${received} is wrong`);
  }
}

connect().then(async (client) => {
  await client.join('node');
  let rate;
  for (const seconds of lengths) {
    const began = performance.now(), before = received;
    do await exchange(client); while (performance.now() - began < 1000 * seconds);
    rate = 1000 * (received - before) / (performance.now() - began);
  }
  await client.close();
  console.log(rate);
});
