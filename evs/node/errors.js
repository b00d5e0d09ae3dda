/** @import { Code } from './stampede.d.ts' */

export class StampedeError extends Error {
  name = 'StampedeError';

  /**
   * @param {Code} code
   * @param {string} message
   * @param {unknown} [cause]
   */
  constructor(code, message, cause) {
    super(message, cause === undefined ? {} : { cause });
    this.code = code;
    // The error of close often replaces the one that has ended the connection, so it must give the same advice.
    const reason = code === 'LOST' && cause instanceof StampedeError ? cause.code : code;
    /** @type {boolean} */
    this.temporary = reason === 'UNAVAILABLE' || reason === 'SLOW';
  }
}

/** @type {Partial<Record<number, Code>>} */
const CODES_OF_STATUSES = { 6: 'UNAVAILABLE', 7: 'SLOW', 8: 'DENIED', 11: 'UNAVAILABLE', 15: 'DISCONNECTED' };

/**
 * Returns the error for a refusal or a bye.
 * @param {{ status: number, body: Buffer }} answer
 */
export function errorOf({ status, body }) {
  const text = body.toString().replace(/\p{Cc}/gu, ' ') || 'the daemon has ended the connection';
  return new StampedeError(CODES_OF_STATUSES[status] ?? 'FAILED', text);
}

export function closedError() {
  return new StampedeError('CLOSED', 'the program has closed the connection');
}
