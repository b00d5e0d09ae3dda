// What the success of a send means.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { encodeRequest } from '../records.js';
import { answer, background, connectToMock, eventually, freeze, run, startDaemon, text } from './support.js';

const MCAST = 4, BYE = 255, AGREED = 2, DENIED = 8;

test('a send waits only for the kernel, and outlasts its process', async (t) => {
  const daemon = await startDaemon(t), reader = await daemon.connect();
  const program = `
    const c = await (await import(${JSON.stringify(import.meta.resolve('../index.js'))})).connect(process.argv[1]);
    console.log();
    await process.stdin.toArray();
    for (let i = 0; i < 10; i++) await c.send('g', String(i));
    await Promise.all(Array.from({ length: 90 }, (_, i) => c.send('g', String(10 + i))));
    process.kill(process.pid, 'SIGKILL');`;
  const sender = background(t, 'node', ['--input-type=module', '--eval', program, daemon.path]);
  await once(sender.stdout, 'data');
  await freeze(daemon);
  sender.stdin.end();
  assert.deepEqual(await sender.ended, [null, 'SIGKILL']);
  daemon.process.kill('SIGCONT');
  for (let i = 0; i < 100; i++) assert.equal(Number(await text(reader)), i);
});

test('the event loop runs between awaited sends', async (t) => {
  const c = await (await startDaemon(t)).connect();
  for (let i = 0; i < 100; i++) {
    let hasRun = false;
    void setImmediate().then(() => (hasRun = true));
    await c.send('h', 'x');
    await c.send('h', 'x');
    assert.ok(hasRun);
  }
});

test('a burst shares writes, and needs only one turn of the event loop', async (t) => {
  const c = await connectToMock(t, () => {});
  await setImmediate();
  // A socket holds only a few hundred writes, however short they are. The mock shares this thread.
  let sent = 0;
  for (let i = 0; i < 1000; i++) void c.send('g', 'x').then(() => sent++);
  await setImmediate();
  assert.equal(sent, 1000);
});

test('sends that are withdrawn from a burst leave the others whole', async (t) => {
  const c = await (await startDaemon(t)).connect();
  const controller = new AbortController(), { signal } = controller;
  const sends = Array.from({ length: 600 }, (_, i) => c.send('g', String(i).padEnd(i), i % 3 === 1 ? { signal } : {}));
  controller.abort();
  for (const [i, { status }] of (await Promise.allSettled(sends)).entries()) {
    assert.equal(status, i % 3 === 1 ? 'rejected' : 'fulfilled');
    if (status === 'fulfilled') assert.equal(await text(c), String(i).padEnd(i));
  }
});

test('a send that fails does not redirect the next one', async (t) => {
  const c = await (await startDaemon(t)).connect();
  await c.join(['a', 'b', 'c']);
  const controller = new AbortController(), { signal } = controller;
  const sends = [
    c.send('g', 'g'), c.send('a', 'withdrawn', { signal }), c.send('a', 'a'), c.send('a', 'withdrawn', { signal }),
    c.send('a', 'a'), c.send('b', 'wrong', { guarantee: 'total' }), c.send('b', 'b'), c.join('h'), c.send('b', 'b'),
    c.send('c', 'c', { signal: new AbortController().signal }), c.send('b', 'b'),
  ];
  controller.abort();
  await Promise.allSettled(sends);
  for (const name of 'gaabbcb') {
    const { groups, data } = await c.receive();
    assert.deepEqual([groups, String(data)], [[name], name]);
  }
});

test('sends to many groups keep no memory of the program alive', async (t) => {
  const daemon = await startDaemon(t);
  // A server takes the group for each reply from the request. V8 lets such a substring refer to the whole text, and
  // Node.js lets a short buffer refer to its whole pool.
  const program = `
    const c = await (await import(${JSON.stringify(import.meta.resolve('../index.js'))})).connect(process.argv[1]);
    function used() {
      gc();
      gc(); // The first collection may still be freeing buffers.
      return process.memoryUsage().heapUsed + process.memoryUsage().arrayBuffers;
    }
    const before = used();
    for (let i = 0; i < 500; i++) {
      const request = Buffer.concat([Buffer.from('replies-to-client-' + i), Buffer.alloc(30_000, ' ')]).toString();
      await c.send(request.slice(0, request.indexOf(' ')), 'reply');
    }
    console.log(used() - before);
    await c.close();`;
  const { stdout } = await run('node', ['--expose-gc', '--input-type=module', '--eval', program, daemon.path]);
  assert.ok(parseInt(stdout) < 3 << 20, `${stdout.trim()} bytes are kept`);
});

test('messages of many MiB keep their places among short ones', async (t) => {
  const chunks = [], sizes = [100, 3 << 20, 100, 100, 3 << 20, 1 << 20, 100];
  const c = await connectToMock(t, (socket) => socket.on('data', (chunk) => chunks.push(chunk)));
  const bodies = sizes.map((size, i) => Buffer.alloc(size, i));
  await Promise.all(bodies.map((body) => c.send([], body)));
  const want = Buffer.concat(bodies.map((body, i) => encodeRequest({ op: MCAST, guarantee: AGREED, body }, 2 + i)));
  await eventually(() => Buffer.concat(chunks).length >= want.length);
  assert.ok(Buffer.concat(chunks).equals(want));
});

test('a full socket holds sends back, and a stop delivers exactly the successful ones', async (t) => {
  const daemon = await startDaemon(t), c = await daemon.connect();
  await c.send('h', Buffer.alloc(c.maxMessage)); // The client keeps that memory, but must not write so much at once.
  await c.flush();
  await freeze(daemon);
  let succeeded = 0;
  const sends = Array.from({ length: 3000 }, (_, i) => c.send('g', String(i).padEnd(1000)).then(() => succeeded++));
  await eventually(() => succeeded > 1);
  assert.ok(succeeded < sends.length);
  daemon.process.kill('SIGTERM');
  daemon.process.kill('SIGCONT');
  await Promise.allSettled(sends);
  for (let i = 0; i < succeeded; i++) assert.equal(Number(await text(c)), i);
  await assert.rejects(c.receive(), { code: 'UNAVAILABLE' });
  await c.close();
});

test('a kill fails the sends that wait, and close reports the others', async (t) => {
  const daemon = await startDaemon(t), c = await daemon.connect();
  await freeze(daemon);
  await c.send('g', 'in the socket');
  const waiting = [c.send('g', Buffer.alloc(c.maxMessage)), c.send('g', 'behind it'), c.flush()];
  await Promise.all([daemon.end('SIGKILL'), ...waiting.map((call) => assert.rejects(call, { code: 'UNAVAILABLE' }))]);
  await assert.rejects(c.close(), { code: 'LOST', temporary: true });
});

test('a message that the daemon may deny fails its own call', async (t) => {
  const daemon = await startDaemon(t), replica = await daemon.connect(), c = await daemon.connect();
  await replica.join(['kv#all', 'kv#1']);
  await replica.flush();
  const forReplicas = Buffer.of(1, 0, 0, 0);
  await c.send('g', 'before');
  for (let i = 0; i < 2; i++) await assert.rejects(c.send('kv#all', forReplicas), { code: 'DENIED' });
  await assert.rejects(c.send(['g', 'kv#all'], forReplicas), { code: 'DENIED' });
  await Promise.all([c.send(['g', 'room#1'], 'allowed'), c.send('g', 'after')]);
  for (const want of ['before', 'allowed', 'after']) assert.equal(await text(c), want);
  await c.close();
});

test('an unforeseen refusal fails the later calls and close', async (t) => {
  const bye = answer(BYE, { status: DENIED, number: 1, body: Buffer.from('not there') });
  let refuse;
  const c = await connectToMock(t, (socket) => (refuse = () => socket.end(bye)));
  await Promise.all([c.send('g', 'accepted'), c.send('g', 'refused')]);
  refuse();
  await assert.rejects(c.flush(), { code: 'DENIED' });
  await assert.rejects(c.send('g', 'late'), { code: 'DENIED' });
  await assert.rejects(c.close(), { code: 'LOST', temporary: false, message: /not there/ });
});
