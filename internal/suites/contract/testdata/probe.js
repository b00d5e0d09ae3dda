// The probe for Node.js. The type probe in probes_linux_test.go describes its lines.
'use strict';
const { createInterface } = require('node:readline');
const { connect } = require('../../../../evs/node/index.js');

let client, sent = 0;
const send = (data, signal) => client.send('endings', data, { guarantee: 'safe', signal });
const after = (micros) => AbortSignal.timeout(Math.round(micros / 1000));

async function receive(signal) {
  const { data } = await client.receive({ signal });
  return ` ${data.toString().trimEnd().slice(0, 20)} ${data.length}`;
}

const verbs = {
  join: () => client.join('endings'),
  leave: () => client.leave('endings'),
  // Every second message is a list of parts.
  async send(count, size) {
    const buffer = Buffer.alloc(size, ' ');
    const begun = Array.from({ length: count }, () => {
      buffer.write(String(++sent));
      return send(sent % 2 ? [buffer.subarray(0, 1), buffer.toString('utf8', 1, 2), new DataView(buffer.buffer, 2)] : buffer);
    });
    buffer.fill(0);
    await Promise.all(begun);
  },
  async wrong() {
    const long = Buffer.alloc(5 << 20);
    for (const data of [7, null, undefined, {}, { length: 12 }, [1, 2], [{ id: 1 }], [['a']], new Array(2), long, [long]]) {
      const error = await send(data).catch((error) => error);
      if (!(error instanceof TypeError || error instanceof RangeError)) throw new Error(`${typeof data} was accepted`);
    }
  },
  cancel: (size, micros) => send(String(++sent).padEnd(size), after(micros)),
  receive: () => receive(),
  poll: (micros) => receive(after(micros)),
  close: () => client.close(),
};

async function main() {
  client = await connect();
  for await (const line of createInterface({ input: process.stdin })) {
    const [verb, ...words] = line.split(' ');
    console.log(await verbs[verb](...words.map(Number)).then((text) => `= ok${text ?? ''}`, (error) => `= error ${error.message}`));
  }
  process.exit(0);
}

void main();
