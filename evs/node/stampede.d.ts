/// <reference types="node" />

/**
 * Connects to the daemon, and waits until that has its first configuration. A string is the path of its socket.
 * If a signal of AbortSignal.timeout ends the wait, the error is a temporary StampedeError.
 */
export function connect(options?: string | ConnectOptions): Promise<Connection>;

export interface Abortable {
  /** Ends the wait. The call then rejects with the signal's reason, and the connection remains usable. */
  signal?: AbortSignal;
}

export interface ConnectOptions extends Abortable {
  /** The daemon's socket. The default is $STAMPEDE_SOCKET, or else this user's daemon, or else the system's. */
  path?: string;
  /** The program's name in `stampede clients` and in group events. The default is "node". */
  name?: string;
  /** Whether the events include GroupChange. */
  groupChanges?: boolean;
  /** How many bytes of events may wait in the daemon. The default is its setting client-queue. */
  queueBytes?: number;
}

export type Guarantee = 'unordered' | 'fifo' | 'agreed' | 'safe';

export interface SendOptions extends Abortable {
  /** The default is "agreed". */
  guarantee?: Guarantee;
}

/** One group or several. A name has at most 32 bytes in UTF-8. */
export type Groups = string | readonly string[];

/** The bytes of a message. A string is sent in UTF-8. */
export type Data = string | ArrayBufferView | ArrayBufferLike;

/** A connection is one life: after its end, connect again. Its requests take effect in the order of the calls. */
export interface Connection extends AsyncIterable<Event> {
  /** The id of the daemon's processor, which is Message.sender of this connection's messages. */
  readonly processor: number;
  /** The incarnation of that processor. */
  readonly incarnation: string;
  /** The number of this connection at its processor, which is Message.origin of its messages. */
  readonly origin: number;
  /** The most bytes that a message may have. */
  readonly maxMessage: number;

  /** Joins groups. All their later messages arrive. An abort does not undo the join. */
  join(groups: Groups, options?: Abortable): Promise<void>;
  /** Leaves groups. Their unread messages are dropped for good, except with groupChanges. An abort does not undo the leave. */
  leave(groups: Groups, options?: Abortable): Promise<void>;
  /**
   * Sends a copy of data, and resolves when that has left the process. It takes longer while the cluster is congested.
   * If the signal or the connection's end interrupts the wait, a message that has begun to leave may still be
   * delivered. The parts of an array form one message. If a group's name has a #, the call also waits for the daemon,
   * which may deny it.
   */
  send(groups: Groups, data: Data | readonly Data[], options?: SendOptions): Promise<void>;
  /** Resolves when all earlier messages have their place in the order, so that other connections cannot overtake them. */
  flush(options?: Abortable): Promise<void>;
  /** Returns the next message, and drops the other events before it. An abort loses no message. */
  receive(options?: Abortable): Promise<Message>;
  /**
   * Yields all events until close is called. If the daemon ends the connection, it throws after the last event.
   * Leaving the loop, also by an abort, loses no event and does not close the connection.
   */
  events(options?: Abortable): AsyncGenerator<Event, void, void>;
  /**
   * Finishes the sends that have begun, and ends the connection. It gives up at an abort, or after ten seconds without
   * progress. It rejects only with the code LOST, if messages of successful sends may be lost.
   */
  close(options?: Abortable): Promise<void>;
}

export type Event = Message | Configuration | GroupChange;

/** A message. sender, incarnation and number identify it in the cluster. */
export interface Message {
  type: 'message';
  /** It shares its memory with other messages, so copy it to transfer it to a worker. */
  data: Buffer<ArrayBuffer>;
  groups: readonly string[];
  guarantee: Guarantee;
  /** The id of the sending processor. */
  sender: number;
  incarnation: string;
  /** The number of the sending connection at its processor. */
  origin: number;
  number: number;
}

/** A processor between its start and its end. */
export interface Member {
  id: number;
  /** A number of 64 bits, in decimal. */
  incarnation: string;
}

/** A change of the processors. A transitional one lists those that go on together, and precedes a regular one. */
export interface Configuration {
  type: 'transitional' | 'regular';
  /** The same at all members. */
  id: string;
  members: Member[];
  left: Member[];
  joined: Member[];
  /** Null in a transitional event, and if the daemon cannot tell, as without the setting expect. */
  quorate: boolean | null;
}

/** A connection to the daemon of a processor. */
export interface Program {
  processor: number;
  incarnation: string;
  origin: number;
  pid: number;
  name: string;
}

/** A change of the programs in a group that this connection has joined. */
export interface GroupChange {
  type: 'group';
  group: string;
  /** The number of the change's announcement. It is 0 if the cause is the regular event that follows. */
  number: number;
  members: Program[];
  left: Program[];
  joined: Program[];
}

/** The codes of errors. docs/node.md explains them. */
export type Code = 'UNAVAILABLE' | 'SLOW' | 'DISCONNECTED' | 'DENIED' | 'CLOSED' | 'LOST' | 'FAILED';

/** The class of this package's errors. Wrong arguments cause a TypeError or a RangeError instead. */
export class StampedeError extends Error {
  constructor(code: Code, message: string, cause?: unknown);
  readonly code: Code;
  /** Whether a new connection is worth a try. */
  readonly temporary: boolean;
}
