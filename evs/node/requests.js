/** @import { Request } from './records.js' */
import { setImmediate } from 'node:timers';
import { setImmediate as nextImmediate } from 'node:timers/promises';
import { closedError, errorOf, StampedeError } from './errors.js';
import { Answer, BYE, encodeRequest, FLUSH, getsAnswer, HELLO, LEAVE, MCAST, sizeOf } from './records.js';
import { RecordSocket } from './socket.js';
import { Queue } from './waiting.js';

/** How many seconds closing waits for a daemon that neither reads nor answers. */
const CLOSE_SECONDS = 10;

/** Linux takes a write of this size to a Unix socket wholly or not at all. */
const BATCH_BYTES = 32 << 10;

/** A longer chunk is not kept for reuse. This is twice the default of max-message. */
const MAX_KEPT_BYTES = 2 << 20;

/**
 * @typedef {object} Call
 * @property {number} op
 * @property {boolean} getsAnswer
 * @property {Buffer} chunk holds the record, from start to end
 * @property {number} start
 * @property {number} end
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
    onRecord: (buffer, start, length) => this.#onAnswer(new Answer(buffer.subarray(start, start + length))),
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
  // Records are encoded one after another into a chunk, so that a batch needs no further copy.
  #chunk = Buffer.alloc(0);
  #used = 0; // bytes of the chunk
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
   * Queues a copy of a request, and returns a function that withdraws it unless its write has begun.
   * @param {Request} request
   * @param {Call['resolve']} resolve
   * @param {Call['reject']} reject
   */
  ask(request, resolve, reject) {
    if (this.#closing) throw closedError();
    if (this.#refusal) throw this.#refusal;
    const size = sizeOf(request), { chunk, start } = this.#reserve(size), serial = ++this.#serial;
    const call = { op: request.op, getsAnswer: getsAnswer(request), chunk, start, end: start + size, serial, resolve, reject };
    encodeRequest(request, idOf(call), chunk, start);
    const place = this.#unwritten.push(call);
    this.#write();
    return () => this.#unwritten.remove(place);
  }

  /**
   * Returns the place for a record. The chunk is reused when no write needs it any more, because allocation is slow.
   * @param {number} size
   */
  #reserve(size) {
    if (size > MAX_KEPT_BYTES) return { chunk: Buffer.allocUnsafeSlow(size), start: 0 };
    if (this.#isAllWritten) this.#used = 0;
    if (this.#used + size > this.#chunk.length) {
      this.#chunk = Buffer.allocUnsafeSlow(Math.max(size, BATCH_BYTES));
      this.#used = 0;
    }
    const start = this.#used;
    this.#used += size;
    return { chunk: this.#chunk, start };
  }

  get #isAllWritten() {
    return !this.#unwritten.first && this.#batch.length === 0;
  }

  #write() {
    if (this.#awaitsTurn) return;
    while (this.#batch.length === 0 && this.socket.writable) {
      const { first } = this.#unwritten;
      if (!first) {
        if (this.#closing) this.socket.end(); // The daemon answers with the bye.
        return;
      }
      this.socket.write(this.#takeBatch(first));
    }
  }

  #onTurn = () => {
    this.#awaitsTurn = false;
    this.#write();
  };

  /**
   * Moves calls from the queue to the batch while their records are adjacent and fit, and returns those bytes.
   * @param {Call} first
   */
  #takeBatch({ chunk, start }) {
    let end = start;
    for (let call; (call = this.#unwritten.first) && call.chunk === chunk && call.start === end;) {
      if (call.end - start > BATCH_BYTES && this.#batch.length > 0) break;
      this.#unwritten.shift();
      if (call.getsAnswer) this.#unanswered.push(call);
      this.#batch.push(call);
      end = call.end;
    }
    return chunk.subarray(start, end);
  }

  #onWritten() {
    for (const call of this.#batch) {
      if (call.getsAnswer) continue;
      this.#unconfirmed++;
      this.#succeeded = call.serial;
      call.resolve(undefined);
    }
    this.#batch = [];
    this.#silentSeconds = 0;
    if (!this.#awaitsTurn) setImmediate(this.#onTurn);
    this.#awaitsTurn = true;
  }

  /** Rejects the calls of a failed write and all later ones. #batch is not emptied, which prevents further writes. */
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
    const call = this.#unanswered.removeFirst((call) => idOf(call) === answer.id && call.op === answer.op);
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
    const isIdle = this.#isAllWritten && !this.#unanswered.first;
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
