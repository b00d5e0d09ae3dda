import { setImmediate } from 'node:timers';
import { setImmediate as nextImmediate } from 'node:timers/promises';
import { closedError, errorOf, StampedeError } from './errors.js';
import { Answer, BYE, FLUSH, getsAnswer, HELLO, LEAVE, MCAST, opOf, setID } from './records.js';
import { RecordSocket } from './socket.js';
import { Queue } from './waiting.js';

/** How many seconds closing waits for a daemon that neither reads nor answers. */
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
 * Requests writes requests to the request socket, and settles each call by its answer. Most messages get none: they
 * succeed when the kernel has them, and the bye tells how many the daemon has accepted.
 *
 * A lone request is written at once. Those that follow wait for the next turn of the event loop. So a burst shares
 * system calls, and a loop of awaited sends starves neither timers nor events.
 *
 * When a stopping daemon refuses a write, its calls fail at once. They must not wait for the bye, which comes only when
 * the program has received its backlog. But Node.js does not tell how much of a failed write has left. So a write is
 * either too short to be split, or a single record, of which the daemon discards a part.
 */
export class Requests {
  socket = new RecordSocket({
    onRecord: (record) => this.#onAnswer(new Answer(record)),
    onEnd: (error) => this.#onEnd(error),
    onWritten: () => this.#onWritten(),
    onFailedWrite: () => void this.#onFailedWrite(),
  });

  /** @type {Queue<Call>} */
  #unwritten = new Queue();
  /** @type {Queue<Call>} Answers come in order, except those of flushes. */
  #unanswered = new Queue();
  /** @type {Call[]} the calls of the write that is under way or has failed */
  #batch = [];
  #batchBytes = Buffer.allocUnsafeSlow(BATCH_BYTES); // It is reused, because only one write is under way at a time.
  #awaitsTurn = false; // whether a write has ended in this turn of the event loop
  #closing = false;
  /** @type {StampedeError | undefined} why new calls fail */
  #refusal;
  /** @type {StampedeError | undefined} why the socket has ended */
  #end;
  /** @type {PromiseWithResolvers<StampedeError>} */
  #ended = Promise.withResolvers();

  #serial = 0; // of the last call
  #succeeded = 0; // serial of the last message whose send has succeeded
  #flushed = 0; // serial of the last flush that has succeeded
  #unconfirmed = 0; // number of messages that have succeeded without an answer
  /** @type {Answer | undefined} */
  #bye;
  #silentSeconds = 0;

  /** Resolves to the reason when the socket has ended, and with it the last write. */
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

  #write() {
    if (this.#awaitsTurn) return;
    while (this.#batch.length === 0 && this.socket.writable) {
      if (!this.#unwritten.first) {
        if (this.#closing) this.socket.end(); // The daemon answers with the bye.
        return;
      }
      this.socket.write(this.#takeBatch());
    }
  }

  #onTurn = () => {
    this.#awaitsTurn = false;
    this.#write();
  };

  /** Moves the calls for one write from the queue to the batch, and returns their bytes. */
  #takeBatch() {
    let bytes = 0;
    for (let call; (call = this.#unwritten.first);) {
      bytes += call.record.length;
      if (bytes > BATCH_BYTES && this.#batch.length > 0) break;
      this.#unwritten.shift();
      if (getsAnswer(call.record)) this.#unanswered.push(call);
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

  #onWritten() {
    for (const call of this.#batch) {
      if (getsAnswer(call.record)) continue;
      this.#unconfirmed++;
      this.#succeeded = call.serial;
      call.resolve(undefined);
    }
    this.#batch = [];
    this.#silentSeconds = 0;
    if (!this.#awaitsTurn) setImmediate(this.#onTurn);
    this.#awaitsTurn = true;
  }

  /** The failed batch stays, and so prevents further writes. */
  async #onFailedWrite() {
    // A daemon that has disconnected this program has written its reason before. The event loop polls the socket
    // between two immediates.
    await nextImmediate();
    await nextImmediate();
    const error = this.#refusal ?? new StampedeError('UNAVAILABLE', 'the daemon is stopping');
    for (const call of this.#batch) {
      this.#unanswered.removeFirst((other) => other === call);
      call.reject(error);
    }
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
      this.#bye = answer;
      this.abort(errorOf(answer));
      return;
    }
    const call = this.#unanswered.removeFirst((call) => idOf(call) === answer.id && opOf(call.record) === answer.op);
    if (!call) return;
    if (answer.status !== 0) {
      call.reject(this.#errorForCalls(errorOf(answer)));
      return;
    }
    if (answer.op === MCAST) this.#succeeded = Math.max(this.#succeeded, call.serial);
    if (answer.op === FLUSH) this.#flushed = Math.max(this.#flushed, call.serial);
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
   * Ends the socket and all calls. Only the first reason counts. A write that is under way still settles its own
   * messages, because the kernel may already have them.
   * @param {StampedeError} reason
   */
  abort(reason) {
    if (this.#end) return;
    this.#end = reason;
    this.socket.destroy();
    const error = this.#errorForCalls(reason);
    while (this.#unanswered.first) this.#unanswered.shift()?.reject(error);
    this.#refuse(error);
  }

  /** @param {StampedeError} [malformed] */
  #onEnd(malformed) {
    const reason = this.#end ?? malformed ?? new StampedeError('UNAVAILABLE', 'the daemon has ended without notice');
    this.abort(reason);
    this.#ended.resolve(reason);
  }

  /** Whether a flush or the bye has confirmed all messages whose sends have succeeded. */
  get #isAllConfirmed() {
    if (this.#succeeded <= this.#flushed) return true;
    return this.#bye !== undefined && !this.#bye.mayHaveLost && this.#bye.number >= this.#unconfirmed;
  }

  /** Lets the calls finish, and waits for the bye. It rejects if messages of successful sends may be lost. */
  async close() {
    this.#closing = true;
    const isIdle = !this.#unanswered.first && !this.#unwritten.first && this.#batch.length === 0;
    if (isIdle && this.#isAllConfirmed) this.abort(closedError());
    this.#write();
    // Seconds are counted, so that the time in which this program is busy does not pass for the daemon's silence.
    this.#silentSeconds = 0;
    using _ = setInterval(() => {
      this.#silentSeconds++;
      if (this.#silentSeconds >= CLOSE_SECONDS) this.abort(new StampedeError('UNAVAILABLE', 'the daemon is silent'));
    }, 1000);
    const reason = await this.ended;
    if (!this.#isAllConfirmed) {
      throw new StampedeError('LOST', `the messages since the last flush may be lost: ${reason.message}`, reason);
    }
  }
}
