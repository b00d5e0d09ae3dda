/** @import { Event } from './stampede.d.ts' */
import { closedError, errorOf, StampedeError } from './errors.js';
import { Answer, ATTACH, encodeRequest, EventDecoder } from './records.js';
import { RecordSocket } from './socket.js';
import { Queue } from './waiting.js';

/**
 * @typedef {object} Receiver
 * @property {(event: Event, position: number) => boolean} wants says which events it takes; it drops the others before the first of them
 * @property {(event: any) => void} resolve
 * @property {(error: Error) => void} reject
 */

/**
 * An Inbox reads the event socket, and gives each event to the receiver that has waited longest.
 *
 * It stops reading as soon as the program is behind. So a backlog stays in the daemon, which limits it, and which
 * sees from each read that the program is alive.
 */
export class Inbox {
  #socket = new RecordSocket({
    onRecord: (buffer, start, length) => this.#onRecord(buffer, start, length),
    onRead: () => this.#onRead(),
    onEnd: (error) => this.#ended.resolve(error),
  });

  #decoder = new EventDecoder();
  /** @type {Queue<{ event: Event, position: number }>} */
  #events = new Queue();
  #readBytes = 0; // of all events so far
  /** @type {Queue<Receiver>} */
  #receivers = new Queue();
  #behind = false; // whether events of an earlier read are still in the queue
  /** @type {((answer: Answer) => void) | undefined} takes the first record, which is no event */
  #onAttached;
  /** @type {PromiseWithResolvers<StampedeError | undefined>} */
  #ended = Promise.withResolvers();
  /** @type {StampedeError | undefined} what receivers get after the last event */
  #error;

  /** Resolves when the socket has ended, to an error if an event was malformed. */
  get ended() {
    return this.#ended.promise;
  }

  /** The position of the next event, which is the number of bytes of all earlier ones. */
  get position() {
    return this.#events.first?.position ?? this.#readBytes;
  }

  /**
   * Makes the second connection.
   * @param {string} path
   * @param {Buffer} ticket
   */
  async attach(path, ticket) {
    /** @type {Promise<Answer>} */
    const attached = new Promise((resolve) => void (this.#onAttached = resolve));
    await this.#socket.dial(path);
    this.#socket.write(encodeRequest({ op: ATTACH, body: ticket }));
    const answer = await Promise.race([attached, this.ended]);
    if (answer instanceof Answer && answer.status === 0) return;
    // Even a denial is temporary here: the ticket may have expired, or be that of a daemon that has ended since.
    const cause = answer instanceof Answer ? errorOf(answer) : answer;
    throw new StampedeError('UNAVAILABLE', `the second connection has failed: ${cause?.message ?? 'it has ended'}`, cause);
  }

  /**
   * Queues a receiver, and returns a function that withdraws it.
   * @param {Receiver} receiver
   */
  take(receiver) {
    const place = this.#receivers.push(receiver);
    this.#serve();
    return () => this.#receivers.remove(place);
  }

  /**
   * Returns the next wanted event if it has already been read. This overtakes nobody, because receivers wait only
   * while there are no events.
   * @param {Receiver['wants']} wants
   */
  poll(wants) {
    for (let next; (next = this.#events.shift());) {
      if (this.#behind && !this.#events.first) {
        this.#behind = false;
        this.#socket.resume();
      }
      if (wants(next.event, next.position)) return next.event;
    }
    return undefined;
  }

  /**
   * @param {Buffer} buffer
   * @param {number} start
   * @param {number} length
   */
  #onRecord(buffer, start, length) {
    if (this.#onAttached) {
      this.#onAttached(new Answer(buffer.subarray(start, start + length)));
      this.#onAttached = undefined;
    } else {
      const event = this.#decoder.decode(buffer, start, length);
      if (event) this.#events.push({ event, position: this.#readBytes });
      this.#readBytes += length + (-length & 7);
    }
  }

  // One read ahead is allowed, so that a program that keeps up does not pause and resume the socket for each.
  #onRead() {
    const pauses = this.#behind;
    this.#serve();
    this.#behind = this.#events.first !== undefined;
    return !pauses;
  }

  #serve() {
    for (let event; this.#receivers.first && (event = this.poll(this.#receivers.first.wants));) {
      this.#receivers.shift()?.resolve(event);
    }
    while (this.#error && this.#receivers.first) this.#receivers.shift()?.reject(this.#error);
  }

  /**
   * Makes receivers fail after the last event. Only the first error counts.
   * @param {StampedeError} error
   */
  finish(error) {
    this.#error ??= error;
    this.#serve();
  }

  /** Makes receivers fail at once. The end of the socket tells a stopping daemon that this program waits only for its bye. */
  close() {
    this.#events = new Queue();
    this.#error = closedError();
    this.#serve();
    this.#socket.destroy();
  }
}
