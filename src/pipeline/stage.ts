/** The interface between the request pipeline and the features that plug into it. */
import type { StageWait } from './monitoring/threadDelays.js';
import type { Session } from './sessions/session.js';

/**
 * Hands on one message of responses, a view that is valid only during the call. A `closeCode` other
 * than 0 ends the session after them. Returns true if the session must be paused.
 */
export type Deliver = (session: Session, responses: Uint8Array, closeCode: number) => boolean;

/**
 * Ends a wait for writes. Unless `status` is OK, they were applied but may not survive. `waitedFor`
 * is for the slow log, and is a peer by default.
 */
export type Confirm = (status: number, waitedFor?: StageWait) => void;

/** The commands that a session may run in the core without passing a stage. */
export const DIRECT = { none: 0, reads: 1, writes: 2, all: 3 } as const;

export interface Stage {
  /**
   * `DIRECT` bits: those that it would now pass on unchanged, with their responses. Default: all.
   */
  directAccess?(session: Session, nowMs: number): number;
  /**
   * Returns the requests of the frame that go on to the next stage, if any. With `isEarlier`, the
   * frame is routed again (`Pipeline.reroute`), and later requests already wait for other nodes.
   */
  request?(session: Session, frame: Uint8Array, isEarlier: boolean): Uint8Array | undefined;
  /** Shows the stage that has `whenLogged` each frame that is to run on this node. */
  submitted?(session: Session, frame: Uint8Array): void;
  /**
   * Direct commands may have written to a durable database, and `executed` has been called. Their
   * replies wait for `done`, which may be called at once. A failure closes the connection.
   */
  confirmDirect?(session: Session, database: number, done: Confirm): void;
  /** See `HandOver`, like the next one. At most one stage has them. */
  handOver?(): boolean;
  whenHandedOver?(done: Confirm): void;
  /** See `Pipeline.whenLogged`. At most one stage has it. */
  whenLogged?(done: Confirm): void;
  /** Hands the responses on, now or later; see `Deliver`. */
  response?(session: Session, responses: Uint8Array, closeCode: number): boolean;
  /** A call of the core has returned, and its responses are about to be delivered. */
  executed?(): void;
  /**
   * A CALL above level `one` has made these writes (`protocol/changes.ts`), and responds next. It
   * may be left out for one that has written just the key of its request.
   */
  called?(session: Session, id: number, changes: Uint8Array): void;
  /**
   * A CALL has written some parts of a collection, and goes on when `proceed` is called in a later
   * tick. At most one stage has it.
   */
  partsWritten?(session: Session, id: number, proceed: () => void): void;
  /** Tells a request stage that the session is closed. May be called more than once. */
  close?(session: Session): void;
  /** False while the stage still owes a response; a draining node waits for it. */
  readonly idle?: boolean;
  stop?(): void;
}
