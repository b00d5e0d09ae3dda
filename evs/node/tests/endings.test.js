import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect, StampedeError } from '../index.js';
import { findDaemon } from '../socket.js';
import { answer, cluster, eventually, freeze, mock, startDaemon, temporaryDirectory, text } from './support.js';

const BYE = 255;
const temporary = (code) => ({ name: 'StampedeError', code, temporary: true });
const final = (code) => ({ name: 'StampedeError', code, temporary: false });

test('an absent or full daemon is temporary', async (t) => {
  const [daemon] = await cluster(t, 1, 'max-clients = 1');
  await assert.rejects(connect(daemon.path), temporary('UNAVAILABLE'));
  await (await daemon.start()).connect();
  await assert.rejects(connect(daemon.path), { ...temporary('UNAVAILABLE'), message: /max-clients/ });
  await daemon.end('SIGKILL');
  await assert.rejects(connect(daemon.path), temporary('UNAVAILABLE'));
});

test('a network address in place of the path is final', async (t) => {
  const error = { ...final('FAILED'), message: /network address/ };
  for (const address of ['localhost:7000', '127.0.0.1:7000', '[::1]:7000', ':7000', '7000', 'a:1,b:2', 'tcp://host:7000']) {
    await assert.rejects(connect(address), error);
  }
  const directory = temporaryDirectory(t);
  t.mock.property(process, 'env', { STAMPEDE_SOCKET: 'localhost:7000' });
  await assert.rejects(connect(), error);
  await assert.rejects(connect(7000), TypeError);
  await assert.rejects(connect(join(directory, 'daemon:1')), temporary('UNAVAILABLE'));
});

test('a connect that times out is temporary, and one that is aborted is not', async (t) => {
  const path = await mock(t, () => {});
  await assert.rejects(connect({ path, signal: AbortSignal.timeout(20) }), temporary('UNAVAILABLE'));
  const controller = new AbortController(), connecting = connect({ path, signal: controller.signal });
  controller.abort();
  await assert.rejects(connecting, { name: 'AbortError' });
});

test('a refused right and a foreign server are final', async (t) => {
  const refuses = await mock(t, (socket) => socket.end(answer(BYE, { status: 8, body: Buffer.from('not\x1byou') })));
  await assert.rejects(connect(refuses), { ...final('DENIED'), message: 'not you' });
  await assert.rejects(connect(await mock(t, (socket) => socket.end('HTTP/1.1 400 Bad Request\r\n'))), final('FAILED'));
});

test('a record of an unknown type is not taken for an answer', async (t) => {
  const records = Buffer.concat([answer(200, { id: 1 }), answer(BYE, { status: 15 })]);
  await assert.rejects(connect(await mock(t, (socket) => socket.once('data', () => socket.end(records)))), final('DISCONNECTED'));
});

test('a malformed event ends the connection after the earlier ones', async (t) => {
  const regular = Buffer.alloc(64);
  regular.set([64, 0, 0, 0, 3]);
  const replies = [answer(1, { id: 1, body: Buffer.alloc(32) }), Buffer.concat([answer(9), regular, Buffer.alloc(8)])];
  const c = await connect(await mock(t, (socket) => socket.once('data', () => socket.write(replies.shift()))));
  const events = c.events();
  assert.equal((await events.next()).value.type, 'regular');
  await assert.rejects(events.next(), final('FAILED'));
  await assert.rejects(c.flush(), final('FAILED'));
});

test('the daemon of the user is found only in a private directory', async (t) => {
  const runtime = temporaryDirectory(t), own = join(runtime, 'stampede/stampede.sock');
  t.mock.property(process, 'env', { XDG_RUNTIME_DIR: runtime });
  mkdirSync(join(runtime, 'stampede'), 0o700);
  assert.equal(await findDaemon(), '/run/stampede/stampede.sock');
  await mock(t, () => {}, own);
  assert.equal(await findDaemon(), own);
  chmodSync(join(runtime, 'stampede'), 0o777);
  assert.equal(await findDaemon(), '/run/stampede/stampede.sock');
});

test('a path with @ is an abstract socket', async (t) => {
  const name = crypto.randomUUID();
  await mock(t, (socket) => socket.end(answer(BYE, { status: 15 })), `\0${name}`);
  await assert.rejects(connect(`@${name}`), final('DISCONNECTED'));
});

test('a stop is temporary, and comes after the last message', async (t) => {
  const daemon = await startDaemon(t), c = await daemon.connect();
  await c.send('g', 'last');
  await daemon.end('SIGTERM');
  assert.equal(await text(c), 'last');
  await assert.rejects(Array.fromAsync(c), temporary('UNAVAILABLE'));
  await assert.rejects(c.send('g', 'late'), temporary('UNAVAILABLE'));
  await c.close();
});

test('a stopping daemon fails sends before its bye, and delivers exactly the successful ones', async (t) => {
  const [one, two] = await Promise.all((await cluster(t, 2)).map((daemon) => daemon.start()));
  await one.command('wait', '--members', '2');
  const c = await one.connect();
  two.process.kill('SIGSTOP'); // The stop waits for this member, and so does the bye.
  await c.send('g', 'first');
  one.process.kill('SIGTERM');
  let results = [], succeeded = 0;
  while (results.every(({ status }) => status === 'fulfilled')) {
    results = await Promise.allSettled(Array.from({ length: 500 }, () => c.send('g', 'next')));
    succeeded += results.filter(({ status }) => status === 'fulfilled').length;
  }
  assert.match(results.at(-1).reason.message, /is stopping/);
  assert.ok(results.at(-1).reason.temporary);
  two.process.kill('SIGCONT');
  assert.equal(await text(c), 'first');
  for (let i = 0; i < succeeded; i++) assert.equal(await text(c), 'next');
  await assert.rejects(c.receive(), temporary('UNAVAILABLE'));
});

test('a server that awaits its replies gets its whole backlog at a stop', async (t) => {
  const daemon = await startDaemon(t), server = await daemon.connect(), client = await daemon.connect();
  await client.leave('g');
  await Promise.all(Array.from({ length: 400 }, (_, i) => client.send('g', String(i).padEnd(10_000))));
  await client.flush();
  daemon.process.kill('SIGTERM');
  await eventually(() => client.send('h', 'x').then(() => false, () => true));
  for (let i = 0; i < 400; i++) {
    assert.equal(Number(await text(server)), i);
    await assert.rejects(server.send('replies', 'x'), temporary('UNAVAILABLE'));
  }
  await assert.rejects(server.receive(), temporary('UNAVAILABLE'));
});

test('a disconnect is final, also for a send that notices it first', async (t) => {
  const daemon = await startDaemon(t), c = await daemon.connect();
  const [{ id }] = await daemon.clients();
  execFileSync(process.env.TEST_STAMPEDE, ['disconnect', String(id), '--socket', daemon.path]); // The bye stays unread.
  await assert.rejects(c.send('g', 'late'), final('DISCONNECTED'));
  await assert.rejects(c.receive(), final('DISCONNECTED'));
  await c.close();
});

test('the disconnect of a slow reader is temporary', async (t) => {
  const daemon = await startDaemon(t);
  const slow = await daemon.connect({ queueBytes: 100_000 }), sender = await daemon.connect();
  await sender.leave('g');
  await eventually(async () => {
    await sender.send('g', Buffer.alloc(500_000));
    return (await daemon.clients()).length === 1;
  });
  await assert.rejects(Array.fromAsync(slow), temporary('SLOW'));
});

test('close reports what a killed daemon may have lost, also after another error', async (t) => {
  const daemon = await startDaemon(t);
  const unflushed = await daemon.connect(), flushed = await daemon.connect(), silent = await daemon.connect();
  await flushed.send('h', 'safe');
  await flushed.flush();
  await Promise.all([unflushed.flush(), unflushed.send('h', 'at risk')]);
  await daemon.end('SIGKILL');
  await assert.rejects(unflushed.receive(), temporary('UNAVAILABLE'));
  await assert.rejects(unflushed.close(), (error) => error instanceof StampedeError && error.code === 'LOST' && error.temporary);
  await flushed.close();
  await silent.close();
});

test('close gives up on a silent daemon, by itself or at an abort', async (t) => {
  const daemon = await startDaemon(t), patient = await daemon.connect(), hasty = await daemon.connect();
  await Promise.all([patient.send('h', 'x'), hasty.send('h', 'x')]);
  await freeze(daemon);
  await assert.rejects(hasty.close({ signal: AbortSignal.timeout(10) }), final('LOST'));
  t.mock.timers.enable({ apis: ['setInterval'] });
  const closing = patient.close();
  t.mock.timers.tick(10_000);
  await assert.rejects(closing, temporary('LOST'));
});

test('a flush that close has cut short gives no reason to connect again', async (t) => {
  const replies = [answer(1, { id: 1, body: Buffer.alloc(32) }), answer(9), answer(5, { id: 2, status: 6 })];
  const c = await connect(await mock(t, (socket) => socket.on('data', () => socket.write(replies.shift()))));
  await Promise.all([assert.rejects(c.flush(), final('CLOSED')), c.close()]);
});

test('close finishes the sends that have begun, and ends all other calls', async (t) => {
  const daemon = await startDaemon(t), c = await daemon.connect(), reader = await daemon.connect();
  await c.leave('g');
  const iteration = Array.fromAsync(c), receiving = assert.rejects(c.receive(), final('CLOSED'));
  const sends = Array.from({ length: 50 }, (_, i) => c.send('g', String(i).padEnd(100_000)));
  await Promise.all([c.close(), c.close(), iteration, receiving, ...sends]);
  await assert.rejects(c.send('g', 'late'), final('CLOSED'));
  for (let i = 0; i < 50; i++) assert.equal(Number(await text(reader)), i);
});
