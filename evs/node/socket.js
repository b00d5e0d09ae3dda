/** @import { OnRecord } from './records.js' */
import { once } from 'node:events';
import { lstatSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { StampedeError } from './errors.js';
import { Splitter } from './records.js';

/** Matches a URL, an address with a port, or a port alone. No daemon will ever appear at such a path. */
const NETWORK_ADDRESS = /^\w+:\/\/|^([^/]*:)?\d+$/;

/**
 * @typedef {object} Reader
 * @property {OnRecord} onRecord
 * @property {() => boolean} [onRead] is called after the records of each read; false pauses the socket
 * @property {(error?: StampedeError) => void} onEnd is called last, with an error if a record was malformed
 * @property {() => void} [onWritten] is called as soon as the kernel has all bytes of a write, even during that call
 * @property {() => void} [onFailedWrite]
 */

/** A RecordSocket passes the records that it reads to a Reader. */
export class RecordSocket extends Socket {
  #reader;

  /** @param {Reader} reader */
  constructor(reader) {
    const splitter = new Splitter();
    /** @type {StampedeError | undefined} */
    let malformed;
    /** @param {number} bytes */
    const callback = (bytes) => {
      try {
        splitter.advance(bytes, reader.onRecord);
      } catch (cause) {
        malformed = new StampedeError('FAILED', 'a record is malformed: check that the socket is a daemon\'s', cause);
        this.destroy();
      }
      return reader.onRead?.() ?? true;
    };
    super({ onread: { buffer: () => splitter.space(), callback } });
    this.#reader = reader;
    this.on('error', () => {}); // A reset means the same as the end, and only the bye has the reason.
    this.on('end', () => this.destroy());
    this.on('close', () => reader.onEnd(malformed));
  }

  /**
   * Keeps a failed write from destroying the socket. The daemon's last answers and its bye must still be read.
   * @override
   * @param {Buffer} chunk
   * @param {BufferEncoding} encoding
   * @param {() => void} done
   */
  _write(chunk, encoding, done) {
    super._write(chunk, encoding, (error) => {
      if (error) this.#reader.onFailedWrite?.();
      else this.#reader.onWritten?.();
      done();
    });
  }

  /** @param {string} path */
  async dial(path) {
    const address = path.replace(/^@/, '\0');
    try {
      await once(this.connect({ path: address }), 'connect');
    } catch (cause) {
      throw dialError(path, /** @type {NodeJS.ErrnoException} */ (cause));
    }
  }
}

/**
 * @param {string} path
 * @param {NodeJS.ErrnoException} cause
 */
function dialError(path, cause) {
  if (cause.code === 'ENOENT' && NETWORK_ADDRESS.test(path)) {
    const message = `${path} looks like a network address: give the path of the daemon's socket on this host`;
    return new StampedeError('FAILED', message, cause);
  }
  switch (cause.code) {
    case 'ENOENT': case 'ECONNREFUSED': case 'ECONNRESET':
      return new StampedeError('UNAVAILABLE', `no daemon runs at ${path}: start a daemon, or set STAMPEDE_SOCKET`, cause);
    case 'EAGAIN':
      return new StampedeError('UNAVAILABLE', `the daemon at ${path} accepts no connections now`, cause);
    case 'EACCES': case 'EPERM':
      return new StampedeError('DENIED', `this user may not open ${path}: see the daemon's setting socket-group`, cause);
    default:
      return new StampedeError('FAILED', `cannot connect to the daemon: ${cause.message}`, cause);
  }
}

/** Returns the path of the daemon's socket, by the rules in docs/ipc.md. */
export async function findDaemon() {
  const { STAMPEDE_SOCKET, XDG_RUNTIME_DIR, TMPDIR } = process.env;
  if (STAMPEDE_SOCKET) return STAMPEDE_SOCKET;
  const directory = XDG_RUNTIME_DIR && isPrivate(XDG_RUNTIME_DIR)
    ? join(XDG_RUNTIME_DIR, 'stampede')
    : join(TMPDIR || '/tmp', `stampede-${process.geteuid?.()}`);
  const own = join(directory, 'stampede.sock');
  return isPrivate(directory) && await isListening(own) ? own : '/run/stampede/stampede.sock';
}

/** @param {string} directory */
function isPrivate(directory) {
  try {
    const stats = lstatSync(directory);
    return stats.isDirectory() && stats.uid === process.geteuid?.() && (stats.mode & 0o022) === 0;
  } catch {
    return false;
  }
}

/** @param {string} path */
async function isListening(path) {
  const probe = new Socket().connect({ path });
  try {
    return await once(probe, 'connect').then(() => true, (error) => error.code === 'EAGAIN');
  } finally {
    probe.destroy();
  }
}
