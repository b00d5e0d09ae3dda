import { setImmediate } from 'node:timers/promises';
import { closedError, errorOf, StampedeError } from './errors.js';
import { Answer, BYE, FLUSH, HELLO, LEAVE, MCAST, opOf, setID } from './records.js';
import { RecordSocket } from './socket.js';
import { Queue } from './waiting.js';

/** How many seconds closing waits for a silent daemon. */
const CLOSE_SECONDS = 10;

/** Linux takes a write of this size to a Unix socket wholly or not at all. */
const BATCH_BYTES = 32 << 10;

/**
 * @typedef {object} Call
 * @property {Buffer} record
 * @property {number} serial counts the calls
 * @property {(answer: any) => void} resolve gets the answer only for a hello or a leave
 * @property {(error: Error) => void} reject
 */

/** @param {Call} call */
const idOf = (call) => call.serial >>> 0;

/**
 * Requests writes requests to the request socket, and settles each call by its answer.
 *
 * When a stopping daemon refuses a write, its calls fail at once. They must not wait for the bye, which comes only when
 * the program has received its backlog. But Node.js does not tell how much of a failed write has left. So a write is
 * either too short to be split, or a single record, of which the daemon discards a part.
 */
export class Requests {
  socket = new RecordSocket({
    onRecord: (record) => this.#onAnswer(new Answer(record)),
    onEnd: (error) => this.abort(error ?? new StampedeError('UNAVAILABLE', 'the daemon has ended without notice')),
    onFailedWrite: () => void this.#onFailedWrite(),
  });

  /** @type {Queue<Call>} */
  #unwritten = new Queue();
  /** @type {Queue<Call>} Answers come in order, except those of flushes. */
  #unanswered = new Queue();
  /** @type {Call[]} the calls of the latest write */
  #batch = [];
  #batchBytes = Buffer.allocUnsafeSlow(BATCH_BYTES); // It is reused, because only one write is under way at a time.
  #writable = true; // whether no write has failed
  #closing = false;
  /** @type {StampedeError | undefined} why new calls fail */
  #refusal;
  /** @type {StampedeError | undefined} why the socket has ended */
  #end;
  /** @type {PromiseWithResolvers<StampedeError>} */
  #ended = Promise.withResolvers();

  #serial = 0; // of the last call
  #accepted = 0; // serial of the last message that the daemon has accepted
  #secured = 0; // serial before which a flush or the bye has confirmed all messages
  #silentSeconds = 0;

  /** Resolves to the reason when the socket has ended. */
  get ended() {
    return this.#ended.promise;
  }

  /**
   * Queues a request, and returns a function that withdraws it unless its write has begun.
   * @param {Buffer} record
   * @param {Call['resolve']} resolve
   * @param {Call['reject']} reject
   */
  ask(record, resolve, reject) {
    if (this.#closing) throw closedError();
    if (this.#refusal) throw this.#refusal;
    const place = this.#unwritten.push({ record, serial: ++this.#serial, resolve, reject });
    this.#write();
    return () => this.#unwritten.remove(place);
  }

  #write = () => {
    while (this.#writable && this.socket.writableLength === 0 && this.socket.writable) {
      if (!this.#unwritten.first) {
        if (this.#closing) this.socket.end(); // The daemon answers with the bye.
        return;
      }
      this.socket.write(this.#takeBatch(), this.#write);
    }
  };

  /** Moves the calls for one write from the queue to those that await their answers, and returns their bytes. */
  #takeBatch() {
    this.#batch = [];
    let bytes = 0;
    for (let call; (call = this.#unwritten.first);) {
      bytes += call.record.length;
      if (bytes > BATCH_BYTES && this.#batch.length > 0) break;
      this.#unwritten.shift();
      this.#unanswered.push(call);
      setID(call.record, idOf(call));
      this.#batch.push(call);
    }
    if (this.#batch.length === 1) return this.#batch[0].record;
    let end = 0;
    for (const { record } of this.#batch) {
      this.#batchBytes.set(record, end);
      end += record.length;
    }
    return this.#batchBytes.subarray(0, end);
  }

  async #onFailedWrite() {
    this.#writable = false;
    // A daemon that has disconnected this program has written its reason before. The event loop polls the socket
    // between two immediates.
    await setImmediate();
    await setImmediate();
    if (this.#end) return;
    const error = new StampedeError('UNAVAILABLE', 'the daemon is stopping');
    for (const call of this.#batch) this.#unanswered.removeFirst((other) => other === call)?.reject(error);
    this.#refuse(error);
  }

  /** @param {StampedeError} error */
  #refuse(error) {
    this.#refusal = error;
    while (this.#unwritten.first) this.#unwritten.shift()?.reject(error);
  }

  /** @param {Answer} answer */
  #onAnswer(answer) {
    this.#silentSeconds = 0;
    if (answer.op === BYE) {
      if (!answer.mayHaveLost) this.#secured = Infinity;
      this.abort(errorOf(answer));
      return;
    }
    const call = this.#unanswered.removeFirst((call) => idOf(call) === answer.id && opOf(call.record) === answer.op);
    if (!call) return;
    if (answer.status !== 0) {
      call.reject(this.#errorForCalls(errorOf(answer)));
      return;
    }
    if (answer.op === MCAST) this.#accepted = call.serial;
    if (answer.op === FLUSH) this.#secured = Math.max(this.#secured, call.serial);
    call.resolve(answer.op === HELLO || answer.op === LEAVE ? answer : undefined);
  }

  /**
   * The daemon answers close with a bye, and may fail a waiting flush first. Neither is a reason to connect again.
   * @param {StampedeError} error
   */
  #errorForCalls(error) {
    return this.#closing && error.temporary ? closedError() : error;
  }

  /**
   * Ends the socket and all calls. Only the first reason counts.
   * @param {StampedeError} reason
   */
  abort(reason) {
    if (this.#end) return;
    this.#end = reason;
    this.socket.destroy();
    const error = this.#errorForCalls(reason);
    while (this.#unanswered.first) this.#unanswered.shift()?.reject(error);
    this.#refuse(error);
    this.#ended.resolve(reason);
  }

  /** Lets the calls finish, and waits for the bye. It rejects if accepted messages may be lost. */
  async close() {
    this.#closing = true;
    const isIdle = !this.#unanswered.first && !this.#unwritten.first;
    if (isIdle && this.#accepted <= this.#secured) this.abort(closedError());
    this.#write();
    // Seconds are counted, so that the time in which this program is busy does not pass for the daemon's silence.
    this.#silentSeconds = 0;
    using _ = setInterval(() => {
      this.#silentSeconds++;
      if (this.#silentSeconds >= CLOSE_SECONDS) this.abort(new StampedeError('UNAVAILABLE', 'the daemon is silent'));
    }, 1000);
    const reason = await this.ended;
    if (this.#accepted > this.#secured) {
      throw new StampedeError('LOST', `the messages since the last flush may be lost: ${reason.message}`, reason);
    }
  }
}
