// A client of the daemon, as docs/ipc.md specifies it. stampede.d.ts documents the calls.
//
// A connection has two sockets. Requests writes to the first and matches the answers, and Inbox reads the events from
// the second. records.js has the format of both.
/** @import * as api from './stampede.d.ts' */
import { connect as open } from './connection.js';
import { StampedeError as ErrorClass } from './errors.js';

// With these annotations, tsc compares the code with the declarations that users get.

/** @type {typeof api.connect} */
export const connect = open;

/** @type {typeof api.StampedeError} */
export const StampedeError = ErrorClass;
