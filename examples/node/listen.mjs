// Prints the messages of the group "node" and the changes of the cluster. It waits for its daemon, and outlasts restarts:
//
//	node listen.mjs
//
// A program that has installed the package imports it from 'stampede'.
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, StampedeError } from '../../evs/node/index.js';

async function session() {
  const connection = await connect();
  try {
    await connection.join('node');
    for await (const event of connection) {
      if (event.type === 'message') console.log(`${event.sender} ${event.data}`);
      if (event.type === 'regular') console.log(`members: ${event.members.length}, quorate: ${event.quorate}`);
    }
  } finally {
    await connection.close();
  }
}

while (true) {
  try {
    await session();
    break;
  } catch (error) {
    if (!(error instanceof StampedeError && error.temporary)) throw error;
    console.error(`${error.message}; messages are missed until the next connection`);
    await sleep(1000);
  }
}
