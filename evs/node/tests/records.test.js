import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { encodeRequest, EventDecoder, Splitter } from '../records.js';

/** Passes a stream through a Splitter, in reads of at most so many bytes. */
function split(stream, step, onRecord) {
  const splitter = new Splitter(), buffers = new Set();
  for (let at = 0; at < stream.length;) {
    const space = splitter.space(), bytes = stream.copy(space, 0, at, Math.min(at + step, stream.length));
    buffers.add(space.buffer);
    at += bytes;
    splitter.advance(bytes, onRecord);
  }
  return [...buffers].reduce((sum, buffer) => sum + buffer.byteLength, 0);
}

test('records stay whole however they are read, with linear memory', () => {
  const bodies = [0, 1, 65_496, 7, 65_520, 1 << 20, 60_000, 3, 60_000, 65_521].map((size, i) => Buffer.alloc(size, i));
  const stream = Buffer.concat(bodies.map((body) => encodeRequest({ op: 1, body })));
  for (const step of [7, 4096, 65_536, Infinity]) {
    const found = [];
    const allocated = split(stream, step, (buffer, at, length) => found.push(buffer.subarray(at + 16, at + length)));
    assert.deepEqual(found, bodies);
    assert.ok(allocated < 2 * stream.length);
  }
});

test('a length outside the limits is refused', () => {
  for (const length of [0, 7, (128 << 20) + 1, 2 ** 32 - 1]) {
    const header = Buffer.alloc(8);
    header.writeUInt32LE(length);
    assert.throws(() => split(header, 8, assert.fail), RangeError);
  }
});

// Each seed gives an event of zeros with a few random bytes. FUZZ_SEEDS asks for a longer run.
test('a random event is decoded, skipped or refused', () => {
  const decoder = new EventDecoder(), outcomes = new Set();
  for (let seed = 0; seed < (process.env.FUZZ_SEEDS ?? 5000); seed++) {
    const random = hash('sha256', String(seed), 'buffer'), record = Buffer.alloc(8 + random[0]);
    for (let i = 0; i < random[1] % 8; i++) record[random[8 + i] % 64] = random[16 + i] >> random[24 + i] % 8;
    record[4] = random[2] % 8;
    try {
      outcomes.add(decoder.decode(record)?.type);
    } catch (error) {
      assert.ok(error instanceof RangeError, `seed ${seed}: ${error}`);
      outcomes.add('refused');
    }
  }
  assert.deepEqual(outcomes, new Set(['message', 'transitional', 'regular', 'group', undefined, 'refused']));
});
