/** @import { Abortable, Connection, ConnectOptions, Data, Event, Groups } from './stampede.d.ts' */
/** @import { Answer } from './records.js' */
import { addAbortListener } from 'node:events';
import { isAnyArrayBuffer } from 'node:util/types';
import { closedError, StampedeError } from './errors.js';
import { Inbox } from './inbox.js';
import { EventIterator } from './iterator.js';
import { checkGroups, FLUSH, getsAnswer, helloRequest, JOIN, LEAVE, messageRequest, nameInEvents } from './records.js';
import { Requests } from './requests.js';
import { findDaemon } from './socket.js';
import { abortable } from './waiting.js';

/** @param {string | ConnectOptions} options */
export async function connect(options = {}) {
  const { path, name = 'node', groupChanges = false, queueBytes = 0, signal } =
    typeof options === 'object' ? options : { path: options };
  const hello = helloRequest(name, groupChanges, queueBytes);
  const requests = new Requests(), inbox = new Inbox();

  async function handshake() {
    const found = path || await findDaemon();
    signal?.throwIfAborted(); // Dialing would revive a destroyed socket.
    await requests.socket.dial(found);
    /** @type {Answer} */
    const { welcome } = await new Promise((resolve, reject) => void requests.ask(hello, resolve, reject));
    signal?.throwIfAborted();
    await inbox.attach(found, welcome.ticket);
    return welcome;
  }

  try {
    /** @type {Answer['welcome']} */
    const welcome = await abortable(signal, (resolve, reject) => void handshake().then(resolve, reject));
    return newConnection(requests, inbox, welcome, groupChanges);
  } catch (error) {
    requests.abort(closedError());
    inbox.close();
    if (!(error instanceof DOMException && error.name === 'TimeoutError')) throw error;
    throw new StampedeError('UNAVAILABLE', 'the daemon has not answered: run stampede status to see why', error);
  }
}

/**
 * The methods do not use this, so programs can pass them as callbacks.
 * @param {Requests} requests
 * @param {Inbox} inbox
 * @param {Answer['welcome']} welcome
 * @param {boolean} groupChanges
 * @returns {Connection}
 */
function newConnection(requests, inbox, { processor, incarnation, origin, maxMessage, maxGroups }, groupChanges) {
  /** @type {Set<string>} */
  const joined = new Set();
  /** @type {Map<string, number>} the positions of the last leaves that the receivers have yet to reach, oldest first */
  const leftAt = new Map();
  /** @type {string | undefined} the only group of the previous message, which the next one need not repeat */
  let lastGroup;
  /** @type {Promise<void> | undefined} */
  let closed;

  // The events come first, and then the reason for the end.
  void inbox.ended.then(async (malformed) => {
    if (malformed) requests.abort(malformed);
    inbox.finish(malformed ?? await requests.ended);
  });

  /**
   * Messages can still come after a leave. With group changes they count, up to the event that marks the leave.
   * Otherwise they are dropped, even after a new join.
   * @param {Event} event
   * @param {number} position
   */
  function isWanted(event, position) {
    if (leftAt.size > 0) forgetLeaves(position);
    if (event.type !== 'message' || groupChanges) return true;
    const { groups } = event;
    for (let i = 0; i < groups.length; i++) { // The methods of an array are slow if it is frozen.
      if (joined.has(groups[i]) && !leftAt.has(groups[i])) return true;
    }
    return false;
  }
  /** @type {typeof isWanted} */
  const isWantedMessage = (event, position) => event.type === 'message' && isWanted(event, position);

  /** @param {number} position */
  function forgetLeaves(position) {
    for (const [name, at] of leftAt) {
      if (at > position) break;
      leftAt.delete(name);
    }
  }

  /**
   * @param {readonly string[]} names
   * @param {number} position
   */
  function noteLeave(names, position) {
    for (const name of names) {
      leftAt.delete(name);
      leftAt.set(name, position);
    }
    forgetLeaves(inbox.position);
  }

  /**
   * Returns the next event. Only a call that must wait gets a promise, which costs more than decoding an event.
   * @param {typeof isWanted} wants
   * @param {Abortable} [options]
   * @returns {any}
   */
  function take(wants, options) {
    const signal = options?.signal, event = signal?.aborted ? undefined : inbox.poll(wants);
    return event ?? abortable(signal, (resolve, reject) => inbox.take({ wants, resolve, reject }));
  }

  /**
   * Joins or leaves. The set changes at once, because messages can overtake the answer. So an abort withdraws nothing.
   * @param {number} op
   * @param {Groups} groups
   * @param {Abortable} [options]
   */
  const changeGroups = (op, groups, options) => abortable(options?.signal, (resolve, reject) => {
    if (typeof options === 'string') throw new TypeError('several groups must be in an array');
    const names = checkGroups(groups, maxGroups).map(nameInEvents);
    requests.ask({ op, groups: names }, (/** @type {Answer} */ answer) => {
      if (op === LEAVE) noteLeave(names, answer.number);
      resolve(undefined);
    }, reject);
    for (const name of names) {
      if (op === JOIN) joined.add(name);
      else joined.delete(name);
    }
  });

  /** @param {Abortable} [options] */
  const events = (options) => new EventIterator(() => take(isWanted, options), () => closed !== undefined);

  /** @param {AbortSignal} [signal] */
  async function close(signal) {
    using _ = signal && addAbortListener(signal, () => requests.abort(closedError()));
    inbox.close();
    await requests.close();
  }

  return {
    processor, incarnation, origin, maxMessage, events,
    [Symbol.asyncIterator]: events,
    join: (groups, options) => changeGroups(JOIN, groups, options),
    leave: (groups, options) => changeGroups(LEAVE, groups, options),
    send: (groups, data, options) => abortable(options?.signal, (resolve, reject) => {
      if (typeof options === 'string') throw new TypeError(`the options must be an object, like { guarantee: 'safe' }`);
      const body = typeof data === 'string' ? data : bytesOf(data);
      const isRepeated = lastGroup !== undefined && groups === lastGroup;
      const names = isRepeated ? undefined : checkGroups(groups, maxGroups);
      const request = messageRequest(names, body, options?.guarantee ?? 'agreed', maxMessage);
      const withdraw = requests.ask(request, resolve, reject);
      if (!isRepeated) {
        // An array can change, a signal can withdraw this message, and a message without its group asks for no answer.
        const mayRepeat = typeof groups === 'string' && !options?.signal && !getsAnswer(request);
        lastGroup = mayRepeat ? groups : undefined;
      }
      return withdraw;
    }),
    flush: (options) => abortable(options?.signal, (resolve, reject) => requests.ask({ op: FLUSH }, resolve, reject)),
    receive: (options) => Promise.resolve(take(isWantedMessage, options)),
    close: (options) => (closed ??= close(options?.signal)),
  };
}

/** @param {Data | readonly Data[]} data */
function bytesOf(data) {
  return Array.isArray(data) ? Buffer.concat(Array.from(data, bytesOfPart)) : bytesOfPart(data);
}

/**
 * Buffer.from would turn lists and records into zeros.
 * @param {unknown} data
 */
function bytesOfPart(data) {
  if (data instanceof Uint8Array) return data;
  if (ArrayBuffer.isView(data)) return new Uint8Array(data.buffer, data.byteOffset, data.byteLength);
  if (typeof data === 'string') return Buffer.from(data);
  if (isAnyArrayBuffer(data)) return new Uint8Array(data);
  throw new TypeError('a message must be a string, a Buffer, another view, an ArrayBuffer, or an array of these');
}
