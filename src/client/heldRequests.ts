/** Tracks the requests whose responses a node holds on purpose, which is no sign of a failure. */
import { isLockWait } from '../protocol/lock.js';
import type { Request } from '../protocol/request.js';

/** The lock waits in flight on one connection. */
export class HeldRequests {
  /** By request id, the monotonic time after which the response is overdue. */
  readonly #overdueMs = new Map<number, number>();
  readonly #graceMs: number;

  /** `graceMs` is how long after the end of its hold a response may take. */
  constructor(graceMs: number) {
    this.#graceMs = graceMs;
  }

  onRequest({ id, opcode, flags = 0, limit = 0 }: Request, nowMs: number): void {
    if (isLockWait(opcode, flags)) this.#overdueMs.set(id, nowMs + limit + this.#graceMs);
  }

  onResponse(id: number): void {
    if (this.#overdueMs.size > 0) this.#overdueMs.delete(id);
  }

  clear(): void {
    this.#overdueMs.clear();
  }

  /** The number of requests whose responses are not overdue yet. */
  countAt(nowMs: number): number {
    if (this.#overdueMs.size === 0) return 0;
    let count = 0;
    for (const overdueMs of this.#overdueMs.values()) if (nowMs < overdueMs) count++;
    return count;
  }
}
