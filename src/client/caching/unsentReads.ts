/**
 * Lets the calls of one tick share their reads of a common tag. A call joins a read only while that
 * has not left the client, and no write has followed it. So the node runs it after the call began,
 * and its result is one that a read of the call's own could have had.
 */
import type { ConsistencyLevel } from '../../protocol/consistencyLevel.js';

/** A read that is joined may time out this much before the deadline of the call. */
const MAX_EARLY_MS = 1;

export class UnsentReads<T> {
  readonly #readOrder: () => number;
  #reads: Map<string, Promise<T>> | undefined;
  /** What the reads have in common. */
  #order = 0;
  #level: ConsistencyLevel | undefined;
  #deadlineMs = 0;
  /** A call may also fail without being sent. */
  readonly #forget = (): void => {
    this.#reads = undefined;
  };

  /** See `Router.readOrder`. */
  constructor(readOrder: () => number) {
    this.#readOrder = readOrder;
  }

  /** Returns the unsent read of `name`, or else the result of `read`. */
  join(
    name: string,
    level: ConsistencyLevel | undefined,
    deadlineMs: number,
    read: (name: string) => Promise<T>,
  ): Promise<T> {
    const order = this.#readOrder();
    const earlyMs = deadlineMs - this.#deadlineMs;
    const isAlike = level === this.#level && earlyMs >= 0 && earlyMs < MAX_EARLY_MS;
    if (this.#reads === undefined || order !== this.#order || !isAlike) {
      this.#reads = new Map();
      this.#order = order;
      this.#level = level;
      this.#deadlineMs = deadlineMs;
    }
    const reads = this.#reads;
    const unsent = reads.get(name);
    if (unsent !== undefined) return unsent;
    const result = read(name);
    result.catch(this.#forget);
    reads.set(name, result);
    return result;
  }
}
