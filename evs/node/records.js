// The records of docs/ipc.md, without any I/O.
/** @import { Configuration, Event, GroupChange, Groups, Guarantee, Message } from './stampede.d.ts' */
import { markAsUntransferable } from 'node:worker_threads';
import { StampedeError } from './errors.js';

export const HELLO = 1, JOIN = 2, LEAVE = 3, MCAST = 4, FLUSH = 5, ATTACH = 9, BYE = 255;
const DELIVER = 1, TRANSITIONAL = 2, REGULAR = 3, GROUP = 6;

const GROUP_CHANGES = 2, WANTS_ATTACH = 16; // flags of hello
const LISTED_GROUPS = 2, CONFIRM = 4; // flags of mcast
const MAY_HAVE_LOST = 1; // flag of bye
const SAME_GROUPS = 1; // flag of deliver
const QUORATE = 1, COUNTED = 2; // flags of regular

/** @type {readonly Guarantee[]} */
const GUARANTEES = ['unordered', 'fifo', 'agreed', 'safe'];
const GROUP_BYTES = 32, NAME_BYTES = 64;
const MAX_RECORD_BYTES = 128 << 20; // twice the longest message
const READ_BYTES = 64 << 10;
const LOOKAHEAD_BYTES = 1 << 10;
const NOTHING = Buffer.alloc(0);
/** @type {readonly string[]} */
const NO_GROUPS = [];

/** @param {number} length */
const padded = (length) => (length + 7) & ~7;

/**
 * Receives a record as a range of a buffer, because a view for each record would be slow.
 * @typedef {(buffer: Buffer, start: number, length: number) => void} OnRecord
 */

/** Splitter provides the memory into which a socket reads, and finds the records in it. */
export class Splitter {
  // Records are views of this buffer, so it is replaced when it is full, and never reused.
  #buffer = NOTHING;
  #start = 0; // where the next record begins
  #end = 0; // where the next read begins
  #needed = 8; // bytes that the next record is known to take

  /**
   * Returns the memory for the next read. A long record gets a buffer with little room to spare, because the part of
   * the next record that is read into that room must be copied again.
   */
  space() {
    if (this.#start + this.#needed > this.#buffer.length) {
      const fresh = Buffer.allocUnsafeSlow(Math.max(READ_BYTES, this.#needed + LOOKAHEAD_BYTES));
      markAsUntransferable(fresh.buffer); // A worker would take other messages with it, and free it during a read.
      this.#end = this.#buffer.copy(fresh, 0, this.#start, this.#end);
      this.#start = 0;
      this.#buffer = fresh;
    }
    return this.#buffer.subarray(this.#end);
  }

  /**
   * Passes on the records that a read of so many bytes has completed.
   * @param {number} bytes
   * @param {OnRecord} onRecord
   */
  advance(bytes, onRecord) {
    this.#end += bytes;
    while (this.#end - this.#start >= this.#needed) {
      const start = this.#start, length = this.#buffer.readUInt32LE(start);
      if (length < 8 || length > MAX_RECORD_BYTES) throw new RangeError(`a record has ${length} bytes`);
      this.#needed = padded(length);
      if (this.#end - start < this.#needed) return;
      this.#start += this.#needed;
      this.#needed = 8;
      onRecord(this.#buffer, start, length);
    }
  }
}

/**
 * @typedef {object} Request
 * @property {number} op
 * @property {readonly string[]} [groups] the result of checkGroups
 * @property {Uint8Array | string} [body]
 * @property {number} [bodyBytes] is needed if the body is a string
 * @property {number} [flags]
 * @property {number} [guarantee]
 */

/**
 * Returns the bytes that a request takes, with its padding.
 * @param {Request} request
 */
export function sizeOf({ groups = NO_GROUPS, body = NOTHING, bodyBytes = body.length }) {
  return padded(16 + GROUP_BYTES * groups.length + bodyBytes);
}

/**
 * Writes a request into a buffer, and returns that.
 * @param {Request} request
 */
export function encodeRequest(request, id = 0, buffer = Buffer.allocUnsafe(sizeOf(request)), at = 0) {
  const { op, groups = NO_GROUPS, body = NOTHING, bodyBytes = body.length, flags = 0, guarantee = 0 } = request;
  const header = 16 + GROUP_BYTES * groups.length, length = header + bodyBytes;
  putWord(buffer, at, length);
  putWord(buffer, at + 4, op | flags << 8 | guarantee << 16);
  putWord(buffer, at + 8, id);
  putWord(buffer, at + 12, groups.length);
  for (let i = 0; i < groups.length; i++) putGroup(buffer, at + 16 + GROUP_BYTES * i, groups[i]);
  if (typeof body === 'string') buffer.write(body, at + header, bodyBytes);
  else buffer.set(body, at + header);
  for (let i = length; i < padded(length); i++) buffer[at + i] = 0;
  return buffer;
}

/**
 * Writes a name with its padding. For a short name in ASCII, a loop is faster than Buffer.write.
 * @param {Buffer} buffer
 * @param {number} at
 * @param {string} name
 */
function putGroup(buffer, at, name) {
  let i = 0;
  for (; i < name.length && name.charCodeAt(i) < 0x80; i++) buffer[at + i] = name.charCodeAt(i);
  if (i < name.length) i = buffer.write(name, at, GROUP_BYTES);
  for (; i < GROUP_BYTES; i++) buffer[at + i] = 0;
}

/**
 * Does what writeUInt32LE does, without its checks, which take longer than the write.
 * @param {Buffer} buffer
 * @param {number} at
 * @param {number} word
 */
function putWord(buffer, at, word) {
  buffer[at] = word;
  buffer[at + 1] = word >>> 8;
  buffer[at + 2] = word >>> 16;
  buffer[at + 3] = word >>> 24;
}

/** @param {Request} request */
export function getsAnswer({ op, flags = 0 }) {
  return op !== MCAST || (flags & CONFIRM) !== 0;
}

/**
 * @param {string} name
 * @param {boolean} groupChanges
 * @param {number} queueBytes
 * @returns {Request}
 */
export function helloRequest(name, groupChanges, queueBytes) {
  if (!Number.isSafeInteger(queueBytes) || queueBytes < 0) throw new RangeError(`queueBytes cannot be ${queueBytes}`);
  const body = Buffer.alloc(16 + NAME_BYTES);
  body.write('STPD\x01\0\x01\0'); // versions 1 to 1
  body.writeBigUInt64LE(BigInt(queueBytes), 8);
  const length = 16 + body.write(name, 16);
  return { op: HELLO, body: body.subarray(0, length), flags: WANTS_ATTACH | (groupChanges ? GROUP_CHANGES : 0) };
}

/**
 * A name with # may belong to a service, and only the daemon knows who may send there. Such a message asks for an
 * answer, so that a refusal fails its own call. The client can foresee all other refusals.
 * @param {readonly string[] | undefined} groups the result of checkGroups; undefined repeats the previous message's
 * @param {Uint8Array | string} body
 * @param {Guarantee} guarantee
 * @param {number} maxMessage
 * @returns {Request}
 */
export function messageRequest(groups, body, guarantee, maxMessage) {
  const bodyBytes = typeof body === 'string' ? Buffer.byteLength(body) : body.length;
  if (bodyBytes > maxMessage) throw new RangeError(`the message is longer than max-message, ${maxMessage} bytes`);
  const code = GUARANTEES.indexOf(guarantee);
  if (code < 0) throw new RangeError(`there is no guarantee ${guarantee}: use one of ${GUARANTEES.join(', ')}`);
  let flags = LISTED_GROUPS;
  if (groups) flags = groups.some((name) => name.includes('#')) ? CONFIRM : 0;
  return { op: MCAST, groups: groups ?? NO_GROUPS, body, bodyBytes, flags, guarantee: code };
}

/**
 * Returns the names as an array, or throws if a request cannot hold them.
 * @param {Groups} groups
 * @param {number} maxGroups
 * @returns {readonly string[]}
 */
export function checkGroups(groups, maxGroups) {
  const names = Array.isArray(groups) ? groups : [groups];
  if (names.length > maxGroups) throw new RangeError(`${names.length} groups are too many: use at most ${maxGroups}`);
  for (const name of names) {
    if (typeof name !== 'string') throw new TypeError(`the name of a group must be a string, not ${typeof name}`);
    if (Buffer.byteLength(name) > GROUP_BYTES) throw new RangeError(`the group name ${name} has more than 32 bytes`);
  }
  return names;
}

/**
 * Returns a group's name as it appears in events, without lone surrogates and trailing zeros.
 * @param {string} name
 */
export function nameInEvents(name) {
  const encoded = Buffer.alloc(GROUP_BYTES);
  putGroup(encoded, 0, name);
  return decodeGroups(encoded)[0];
}

/** @param {Buffer} encoded */
function decodeGroups(encoded, from = 0, to = encoded.length) {
  const names = [];
  for (let at = from; at < to; at += GROUP_BYTES) {
    let end = at + GROUP_BYTES;
    while (end > at && encoded[end - 1] === 0) end--;
    names.push(encoded.toString('utf8', at, end));
  }
  return names;
}

/** An answer is a view of its record. */
export class Answer {
  #record;

  /** @param {Buffer} record */
  constructor(record) {
    this.#record = record;
    this.op = record[4];
    this.status = record.readUInt16LE(6);
    this.id = record.readUInt32LE(8);
  }

  get body() {
    return this.#record.subarray(24);
  }

  get number() {
    return Number(this.#record.readBigUInt64LE(16));
  }

  /** Whether a bye says that accepted messages may be lost. */
  get mayHaveLost() {
    return (this.#record[5] & MAY_HAVE_LOST) !== 0;
  }

  /** The fields of the answer to hello. */
  get welcome() {
    const body = this.body;
    if (body.length < 24) throw new StampedeError('FAILED', 'the welcome is too short: check the path of the socket');
    return {
      ticket: this.#record.subarray(16, 24),
      origin: body.readUInt16LE(2),
      processor: body.readUInt32LE(4),
      incarnation: decimal(body, 8),
      maxMessage: body.readUInt32LE(16),
      maxGroups: body.readUInt32LE(20),
    };
  }
}

/** EventDecoder decodes the events of one connection, in which a message can have the groups of the previous one. */
export class EventDecoder {
  /** @type {readonly string[]} */
  #groups = [];
  // Formatting an incarnation takes longer than all else in a message, so the last one is kept with its two halves.
  #incarnation = { low: 0, high: 0, text: '0' };
  // A DataView reads faster than a Buffer, and Buffer.buffer is slow. So both are cached while the buffer is the same.
  /** @type {{ buffer: Buffer, view: DataView, memory: ArrayBuffer, offset: number } | undefined} */
  #source;

  /**
   * Returns undefined for an unknown type, and throws a RangeError for a malformed record.
   * @param {Buffer} buffer
   * @returns {Event | undefined}
   */
  decode(buffer, at = 0, length = buffer.length) {
    switch (buffer[at + 4]) {
      case DELIVER: return this.#message(buffer, at, length);
      case TRANSITIONAL: case REGULAR: return decodeConfiguration(buffer.subarray(at, at + length));
      case GROUP: return decodeGroupChange(buffer.subarray(at, at + length));
      default: return undefined;
    }
  }

  /**
   * @param {Buffer} buffer
   * @param {number} at
   * @param {number} length
   * @returns {Message}
   */
  #message(buffer, at, length) {
    if (this.#source?.buffer !== buffer) {
      const memory = /** @type {ArrayBuffer} */ (buffer.buffer), offset = buffer.byteOffset;
      this.#source = { buffer, view: new DataView(memory, offset, buffer.length), memory, offset };
    }
    const { view, memory, offset } = this.#source;
    const header = 32 + GROUP_BYTES * view.getUint16(at + 30, true), guarantee = GUARANTEES[buffer[at + 6]];
    if (header > length || !guarantee) throw new RangeError('a message has a wrong header');
    if (!(buffer[at + 5] & SAME_GROUPS)) this.#groups = Object.freeze(decodeGroups(buffer, at + 32, at + header));
    const low = view.getInt32(at + 16, true), high = view.getInt32(at + 20, true);
    if (low !== this.#incarnation.low || high !== this.#incarnation.high) {
      this.#incarnation = { low, high, text: decimal(buffer, at + 16) };
    }
    return {
      type: 'message',
      data: Buffer.from(memory, offset + at + header, length - header),
      groups: this.#groups,
      guarantee,
      sender: view.getUint32(at + 24, true),
      incarnation: this.#incarnation.text,
      origin: view.getUint16(at + 28, true),
      number: messageNumber(buffer, at),
    };
  }
}

/**
 * @param {Buffer} record
 * @returns {Configuration}
 */
function decodeConfiguration(record) {
  let at = 64;
  const member = () => {
    const id = record.readUInt32LE(at), incarnation = decimal(record, at + 8);
    at += 16;
    return { id, incarnation };
  };
  return {
    type: record[4] === REGULAR ? 'regular' : 'transitional',
    id: `${decimal(record, 8)}.${record.readUInt32LE(24)}.${decimal(record, 16)}`,
    members: list(record.readUInt32LE(28), member),
    left: list(record.readUInt32LE(52), member),
    joined: list(record.readUInt32LE(56), member),
    quorate: record[5] & COUNTED ? (record[5] & QUORATE) !== 0 : null,
  };
}

/**
 * @param {Buffer} record
 * @returns {GroupChange}
 */
function decodeGroupChange(record) {
  let at = 72;
  const program = () => {
    const entry = record.subarray(at), length = 24 + entry.readUInt16LE(18);
    at += padded(length);
    return {
      processor: entry.readUInt32LE(8),
      incarnation: decimal(entry, 0),
      origin: entry.readUInt16LE(16),
      pid: entry.readUInt32LE(12),
      name: entry.toString('utf8', 24, length),
    };
  };
  return {
    type: 'group',
    group: decodeGroups(record.subarray(40, 72))[0],
    number: messageNumber(record),
    members: list(record.readUInt32LE(28), program),
    joined: list(record.readUInt32LE(32), program),
    left: list(record.readUInt32LE(36), program),
  };
}

/**
 * Reads so many entries. It allocates nothing ahead, so a wrong count only makes next throw at the end of the record.
 * @template T
 * @param {number} count
 * @param {() => T} next
 */
function list(count, next) {
  const entries = [];
  while (entries.length < count) entries.push(next());
  return entries;
}

/**
 * Returns a field of 64 bits as text, which unlike a BigInt fits into JSON.
 * @param {Buffer} record
 * @param {number} at
 */
function decimal(record, at) {
  return record.readBigUInt64LE(at).toString();
}

/**
 * A processor counts its messages from 1, so their numbers stay exact in a double.
 * @param {Buffer} buffer
 */
function messageNumber(buffer, at = 0) {
  return buffer.readUInt32LE(at + 8) + buffer.readUInt32LE(at + 12) * 2 ** 32;
}
