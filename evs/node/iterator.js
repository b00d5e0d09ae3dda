/** @import { Event } from './stampede.d.ts' */

/**
 * An EventIterator acts like an async generator. A real one makes several promises for each event, which cost more
 * than decoding it.
 * @implements {AsyncGenerator<Event, void, void>}
 */
export class EventIterator {
  #take;
  #isClosed;
  #isDone = false;

  /**
   * @param {() => Event | Promise<Event>} take
   * @param {() => boolean} isClosed says whether a failure of take is the regular end
   */
  constructor(take, isClosed) {
    this.#take = take;
    this.#isClosed = isClosed;
  }

  /** @returns {Promise<IteratorResult<Event, void>>} */
  next() {
    if (this.#isDone) return this.return();
    const event = this.#take();
    return event instanceof Promise ? event.then(resultOf, this.#onFailure) : Promise.resolve(resultOf(event));
  }

  #onFailure = (/** @type {unknown} */ error) => (this.#isClosed() ? this.return() : this.throw(error));

  /** @returns {Promise<IteratorReturnResult<void>>} */
  async return() {
    this.#isDone = true;
    return { value: undefined, done: true };
  }

  /**
   * @param {unknown} error
   * @returns {Promise<never>}
   */
  async throw(error) {
    this.#isDone = true;
    throw error;
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  async [Symbol.asyncDispose]() {
    await this.return();
  }
}

/**
 * @param {Event} value
 * @returns {IteratorYieldResult<Event>}
 */
function resultOf(value) {
  return { value, done: false };
}
