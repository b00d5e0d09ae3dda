import { addAbortListener } from 'node:events';

/**
 * Returns a promise that begin settles, or that the signal rejects first. Then it calls the function that begin has
 * returned. It does so at once, so that no result can go to a caller who has given up.
 * @template T
 * @param {AbortSignal | undefined} signal
 * @param {(resolve: (value: T) => void, reject: (reason: unknown) => void) => (() => void) | void} begin
 * @returns {Promise<T>}
 */
export function abortable(signal, begin) {
  if (!signal) return new Promise(begin);
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    let isSettled = false;
    /** @type {(() => void) | undefined} */
    let unwatch = undefined;
    /** @param {(outcome: any) => void} settle */
    const finishing = (settle) => (/** @type {unknown} */ outcome) => {
      isSettled = true;
      unwatch?.();
      settle(outcome);
    };
    const cancel = begin(finishing(resolve), finishing(reject));
    if (isSettled) return; // A listener would cost several times as much as a call that need not wait.
    unwatch = watch(signal, () => {
      cancel?.();
      reject(signal.reason);
    });
  });
}

/** @type {WeakMap<AbortSignal, { callbacks: Queue<() => void>, listener: Disposable }>} */
const watched = new WeakMap();

/**
 * Calls onAbort at an abort, unless the returned function is called before. All calls that wait with one signal share
 * a listener, because a signal searches its whole list for each new one. The last call removes it, because a listener
 * can keep a signal from being collected.
 * @param {AbortSignal} signal
 * @param {() => void} onAbort
 */
function watch(signal, onAbort) {
  const { callbacks, listener } = watched.getOrInsertComputed(signal, listenTo);
  const place = callbacks.push(onAbort);
  return () => {
    if (!callbacks.remove(place) || callbacks.first) return;
    watched.delete(signal);
    listener[Symbol.dispose]();
  };
}

/** @param {AbortSignal} signal */
function listenTo(signal) {
  /** @type {Queue<() => void>} */
  const callbacks = new Queue();
  const listener = addAbortListener(signal, () => {
    while (callbacks.first) callbacks.shift()?.();
  });
  return { callbacks, listener };
}

/**
 * @template T
 * @typedef {{ value: T, previous: Place<T>, next: Place<T> }} Place
 */

/**
 * A queue as a linked list. Array.prototype.shift copies a long array, and the discarded tables of a busy Map keep its
 * values alive until a full garbage collection.
 * @template T
 */
export class Queue {
  /** The list is a ring, in which this place has no value. */
  #ends = /** @type {Place<T>} */ ({ value: undefined });

  constructor() {
    this.#ends.previous = this.#ends.next = this.#ends;
  }

  /** @returns {T | undefined} */
  get first() {
    return this.#ends.next.value;
  }

  /** @param {T} value */
  push(value) {
    const place = { value, previous: this.#ends.previous, next: this.#ends };
    place.previous.next = this.#ends.previous = place;
    return place;
  }

  /** @returns {T | undefined} */
  shift() {
    const place = this.#ends.next;
    this.remove(place);
    return place.value;
  }

  /**
   * Removes and returns the first value that matches, if there is one.
   * @param {(value: T) => boolean} matches
   * @returns {T | undefined}
   */
  removeFirst(matches) {
    let place = this.#ends.next;
    while (place !== this.#ends && !matches(place.value)) place = place.next;
    if (place !== this.#ends) this.remove(place);
    return place.value;
  }

  /**
   * Removes a place, and reports whether it was still in the queue.
   * @param {Place<T>} place
   */
  remove(place) {
    if (place.next === place) return false;
    place.previous.next = place.next;
    place.next.previous = place.previous;
    place.previous = place.next = place;
    return true;
  }
}
