import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { getEventListeners } from 'node:events';
import { test } from 'node:test';
import { connect } from '../index.js';
import { cluster, eventually, freeze, startDaemon, text } from './support.js';

async function next(connection, matches) {
  for await (const event of connection) if (matches(event)) return event;
}

test('a message has its groups, guarantee and sender', async (t) => {
  const c = await (await startDaemon(t)).connect();
  let last = 0;
  for (const guarantee of ['unordered', 'fifo', 'agreed', 'safe', undefined]) {
    await c.send(['g', 'ö'.repeat(16)], 'hello', { guarantee });
    const { number, ...message } = await c.receive();
    assert.deepEqual(message, {
      type: 'message', data: Buffer.from('hello'), groups: ['g', 'ö'.repeat(16)], guarantee: guarantee ?? 'agreed',
      sender: 1, incarnation: c.incarnation, origin: c.origin,
    });
    assert.ok(number > last);
    last = number;
  }
});

test('concurrent sends and receives of all sizes keep their order', async (t) => {
  const c = await (await startDaemon(t)).connect();
  const sizes = [c.maxMessage, 0, 65_504, 32_720, 100_001, ...Array(3000).keys(), c.maxMessage - 1];
  const sent = sizes.map((size) => randomBytes(size));
  const received = Promise.all(sent.map(() => c.receive()));
  await Promise.all(sent.map((data) => c.send('g', data)));
  await c.flush();
  for (const [i, { data }] of (await received).entries()) assert.ok(data.equals(sent[i]), `message ${i}`);
});

test('send copies the bytes of any view, and the list of groups', async (t) => {
  const c = await (await startDaemon(t)).connect();
  const bytes = Uint8Array.of(1, 2, 3, 4), groups = ['g'];
  const sends = [bytes.buffer, new Uint16Array(bytes.buffer, 2), bytes].map((data) => c.send(groups, data));
  bytes.fill(0);
  groups.push('h');
  await Promise.all([...sends, c.send(groups, '')]);
  for (const want of [[1, 2, 3, 4], [3, 4], [1, 2, 3, 4]]) assert.deepEqual([...(await c.receive()).data], want);
  assert.deepEqual((await c.receive()).groups, ['g', 'h']);
});

test('a string is sent and limited in UTF-8', async (t) => {
  const c = await (await startDaemon(t)).connect();
  for (const data of ['ö'.repeat(c.maxMessage / 2), '', 'a€😀', 'half \ud83d']) {
    await c.send('g', data);
    assert.ok((await c.receive()).data.equals(Buffer.from(data)));
  }
  await assert.rejects(c.send('g', 'ö'.repeat(c.maxMessage / 2 + 1)), RangeError);
});

test('wrong arguments leave the connection usable', async (t) => {
  const { join, send, receive, maxMessage, close } = await (await startDaemon(t)).connect();
  await assert.rejects(send('g', Buffer.alloc(maxMessage + 1)), RangeError);
  await assert.rejects(send('g', 'x', { guarantee: 'total' }), RangeError);
  await assert.rejects(send('g', 'x', 'safe'), TypeError);
  await assert.rejects(join('g', 'h'), TypeError);
  await assert.rejects(connect({ path: 7 }), TypeError);
  await assert.rejects(send('g', 7), TypeError);
  await assert.rejects(send(undefined, 'x'), TypeError);
  await assert.rejects(join('ö'.repeat(17)), RangeError);
  await assert.rejects(join(Array(70_000).fill('g')), RangeError);
  await send('g', 'right');
  assert.equal(String((await receive()).data), 'right');
  await close();
});

test('a message cannot take the memory of others to a worker', async (t) => {
  const c = await (await startDaemon(t)).connect();
  await Promise.all([c.send('g', 'first'), c.send('g', 'second')]);
  const { data } = await c.receive();
  assert.throws(() => structuredClone(data, { transfer: [data.buffer] }), { name: 'DataCloneError' });
  assert.equal(await text(c), 'second');
});

test('group changes name the programs, and mark the place of a leave', async (t) => {
  const daemon = await startDaemon(t);
  const c = await daemon.connect({ groupChanges: true, name: 'watcher' });
  const other = await daemon.connect({ name: 'öther' });
  const program = ({ origin }, name) => ({ processor: 1, incarnation: c.incarnation, origin, pid: process.pid, name });
  const { number, ...change } = await next(c, (event) => event.type === 'group' && event.members.length === 2);
  assert.ok(number > 0);
  assert.deepEqual(change, {
    type: 'group', group: 'g', members: [program(c, 'watcher'), program(other, 'öther')],
    joined: [program(other, 'öther')], left: [],
  });
  await c.send('g', 'before');
  await c.leave('g');
  assert.equal(await text(c), 'before');
  assert.deepEqual((await next(c, () => true)).left, [program(c, 'watcher')]);
});

test('configurations show who joins and leaves, and the quorum', async (t) => {
  const [one, two] = await cluster(t, 2);
  const c = await (await one.start()).connect();
  const first = { id: 1, incarnation: c.incarnation };
  const alone = await next(c, () => true);
  assert.deepEqual([alone.type, alone.members, alone.quorate], ['regular', [first], false]);

  const other = await (await two.start()).connect();
  const second = { id: 2, incarnation: other.incarnation };
  const both = await next(c, (event) => event.members.length === 2);
  assert.deepEqual(both, { type: 'regular', id: both.id, members: [first, second], left: [], joined: [second], quorate: true });
  assert.equal((await next(other, (event) => event.members.length === 2)).id, both.id);
  assert.notEqual(both.id, alone.id);
  await other.send('g', 'from afar');
  const { sender, incarnation } = await c.receive();
  assert.deepEqual({ id: sender, incarnation }, second);

  await two.end('SIGTERM');
  const [transitional, regular] = [await next(c, () => true), await next(c, () => true)];
  assert.deepEqual([transitional.type, transitional.left, transitional.quorate], ['transitional', [second], null]);
  assert.deepEqual([regular.type, regular.members, regular.quorate], ['regular', [first], false]);
});

test('an aborted receive or iteration loses no message', async (t) => {
  const c = await (await startDaemon(t)).connect();
  await assert.rejects(c.receive({ signal: AbortSignal.timeout(10) }), { name: 'TimeoutError' });
  await assert.rejects(Array.fromAsync(c.events({ signal: AbortSignal.timeout(10) })), { name: 'TimeoutError' });
  await Promise.all([c.send('g', 'first'), c.send('g', 'second')]);
  const { signal } = new AbortController();
  assert.equal(String((await c.receive({ signal })).data), 'first');
  assert.deepEqual(getEventListeners(signal, 'abort'), []);
  await assert.rejects(c.receive({ signal: AbortSignal.abort() }), { name: 'AbortError' });
  assert.equal(await text(c), 'second');
});

test('an iterator that has ended takes no more events', async (t) => {
  const c = await (await startDaemon(t)).connect();
  const left = c.events(), failed = c.events({ signal: AbortSignal.abort() }), thrown = c.events();
  await c.send('g', 'kept');
  await c.flush();
  await left[Symbol.asyncDispose]();
  await assert.rejects(failed.next(), { name: 'AbortError' });
  await assert.rejects(thrown.throw(new RangeError()), RangeError);
  for (const events of [left, failed, thrown]) assert.deepEqual(await events.next(), { value: undefined, done: true });
  assert.equal(await text(c), 'kept');
});

test('calls that wait with one signal share a listener, which the last one removes', async (t) => {
  const c = await (await startDaemon(t)).connect();
  const controller = new AbortController(), { signal } = controller;
  const receives = Array.from({ length: 100 }, () => c.receive({ signal }));
  assert.equal(getEventListeners(signal, 'abort').length, 1);
  await Promise.all([...receives, ...receives.map(() => c.send('g', 'x', { signal }))]);
  assert.deepEqual(getEventListeners(signal, 'abort'), []);

  const [served, ...others] = Array.from({ length: 3 }, () => c.receive({ signal }));
  await Promise.all([served, c.send('g', 'x')]);
  controller.abort();
  await Promise.all(others.map((other) => assert.rejects(other, { name: 'AbortError' })));
  await c.send('g', 'last');
  assert.equal(await text(c), 'last');
});

test('a group whose name changes in its encoding can be joined', async (t) => {
  const c = await (await startDaemon(t)).connect();
  await assert.rejects(c.send(undefined, 'x'), TypeError);
  for (const [given, received] of [['zero\0', 'zero'], ['half\ud800', 'half\ufffd'], ['aö'.padEnd(31, 'x'), 'aö'.padEnd(31, 'x')]]) {
    await c.join(given);
    await c.send(given, 'x');
    assert.deepEqual((await c.receive()).groups, [received]);
  }
});

test('messages to thousands of groups in turn keep their names', async (t) => {
  const c = await (await startDaemon(t)).connect();
  const names = Array.from({ length: 3000 }, (_, i) => `ö${i}`), wanted = names.filter((_, i) => i % 30 === 0);
  await c.join(wanted);
  await Promise.all([...names, ...names].map((name) => c.send(name, name)));
  for (const name of [...wanted, ...wanted]) {
    const { groups, data } = await c.receive();
    assert.deepEqual([groups, String(data)], [[name], name]);
  }
});

test('an abort withdraws a send that waits, and finishes one that has begun', async (t) => {
  const daemon = await startDaemon(t), c = await daemon.connect();
  await freeze(daemon); // Otherwise the first message might pass the socket at once.
  const controller = new AbortController(), { signal } = controller;
  const sends = [...Array(8).fill(Buffer.alloc(c.maxMessage)), 'withdrawn'].map((data) => c.send('g', data, { signal }));
  controller.abort();
  await Promise.all(sends.map((send) => assert.rejects(send, { name: 'AbortError' })));
  daemon.process.kill('SIGCONT');
  await c.send('g', 'last');
  let whole = 0, data;
  while (({ data } = await c.receive()).data.length === c.maxMessage) whole++;
  assert.ok(whole > 0 && whole < 8);
  assert.equal(String(data), 'last');
});

test('a backlog waits in the daemon', async (t) => {
  const daemon = await startDaemon(t);
  const c = await daemon.connect();
  for (let i = 0; i < 800; i++) await c.send('g', String(i).padEnd(10_000));
  await c.flush();
  await eventually(async () => (await daemon.clients())[0].queued_bytes > 6_000_000);
  for (let i = 0; i < 800; i++) assert.equal(Number(await text(c)), i);
});
