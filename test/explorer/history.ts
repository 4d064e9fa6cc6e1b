/**
 * The history of a run: requests, responses and their intervals. An operation's interval runs from
 * its first to its last conflicting access. No caller can observe a shorter one, so a history that
 * is linearizable with these intervals is linearizable with any.
 */
import type { Request, Response } from '../support/wire.js';
import { LANES_MAX } from './conflicts.js';

/** Start time of a call that has not started. */
export const NOT_STARTED = -1e9;

/** The interval of one call, measured in conflicting accesses. */
export interface Span {
  readonly lane: number;
  first: number;
  last: number;
  /** Whether the call has completed. */
  done: boolean;
}

/** A request and its response, which is undefined if the lane died. */
export interface Operation {
  readonly lane: number;
  readonly request: Request;
  /** The clock of the lane, in Unix milliseconds. */
  readonly nowMs: number;
  readonly span: Span;
  response: Response | undefined;
  /** The reply of a `transaction`. Commas separate an array's elements, and null is `nil`. */
  replies?: readonly string[];
}

/** The result of a full scan, checked as one existence test per key. */
export interface ScanOperation {
  readonly lane: number;
  readonly nowMs: number;
  readonly span: Span;
  readonly keys: readonly string[];
}

export class History {
  readonly operations: Operation[] = [];
  readonly scans: ScanOperation[] = [];
  /** Logical time: the number of conflicting accesses so far. */
  time = 0;
  /** The commits that lane recovery has finished. */
  redoneCommits = 0;

  /** Completed calls per lane. */
  readonly #ended = new Uint8Array(LANES_MAX);

  /** Opens a span that starts at the lane's next conflicting access. */
  open(lane: number): Span {
    return { lane, first: NOT_STARTED, last: NOT_STARTED, done: false };
  }

  /** The completed-call counts of all lanes, packed into one number. */
  endedCalls(): number {
    return this.#ended.reduce((word, ended) => (word << 8) | ended, 0);
  }

  close(span: Span): void {
    if (span.first === NOT_STARTED) span.first = span.last = this.time;
    span.done = true;
    this.#ended[span.lane] = (this.#ended[span.lane] ?? 0) + 1;
  }
}
