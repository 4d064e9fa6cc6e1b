/**
 * The table of in-flight requests. A request's id is its slot, so a response finds its call in
 * O(1). A slot is freed only by its response or by a disconnect: a timed-out call keeps its slots,
 * so that a late response cannot be matched to another call.
 *
 *   slot          0      1      2      3   ...
 *   calls       [ A    | -    | B    | B    ]     the waiting call
 *   indexes     [ 0    | -    | 0    | 1    ]     the request's index within the call
 *   sizes       [ 36   | -    | 40   | 40   ]     bytes on the wire
 *   sequences   [ 4    | -    | 2    | 3    ]     write order
 *   free        [ 1 ]                             stack of unused slots
 */
import { ChurnMap } from '../../base/churnMap.js';
import { isLockWait } from '../../protocol/lock.js';
import type { Request } from '../../protocol/request.js';
import type { Call } from './call.js';

/** A request that was in flight when the connection was lost. */
export interface InFlightRequest {
  readonly call: Call;
  readonly index: number;
  /** Whether its frame was handed to the socket. */
  readonly sent: boolean;
}

/** Requests that were written to a frame and have no response yet. */
export class InFlightTable {
  #calls: (Call | undefined)[] = [];
  readonly #indexes: number[] = [];
  readonly #sizes: number[] = [];
  readonly #sequences: number[] = [];
  #free: number[] = [];
  #sequence = 0;
  /** The sequence number of the last request handed to the socket. */
  #sentSequence = 0;
  #count = 0;
  #bytes = 0;
  /** For each lock wait, by id, the monotonic time after which its response is overdue. */
  readonly #overdueMs = new ChurnMap<number, number>();
  /** At most the earliest of these, so that a request need not look at all of them. */
  #noneOverdueUntilMs = Number.POSITIVE_INFINITY;
  readonly #graceMs: number;
  /** The calls that are past their deadline, and still wait for their response. */
  readonly #lateCalls = new WeakSet<Call>();

  /** `graceMs` is how long after the end of its hold a response may take. */
  constructor(graceMs: number) {
    this.#graceMs = graceMs;
  }

  /** The number of in-flight requests. */
  get count(): number {
    return this.#count;
  }

  /** Total wire size of the in-flight requests. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The number of requests that have not been handed to the socket. */
  get unsentCount(): number {
    return this.#sequence - this.#sentSequence;
  }

  /** The id that the next `add` will use. */
  nextId(): number {
    return this.#free.at(-1) ?? this.#calls.length;
  }

  /** Registers a request of `size` bytes under the id returned by `nextId`. */
  add(call: Call, index: number, size: number): void {
    const slot = this.#free.pop() ?? this.#calls.length;
    this.#calls[slot] = call;
    this.#indexes[slot] = index;
    this.#sizes[slot] = size;
    this.#sequences[slot] = ++this.#sequence;
    this.#count++;
    this.#bytes += size;
  }

  /** A node holds the response to a lock wait on purpose, which is no sign of a failure. */
  recordHold({ id, opcode, flags = 0, limit = 0 }: Request, nowMs: number): void {
    if (!isLockWait(opcode, flags)) return;
    const overdueMs = nowMs + limit + this.#graceMs;
    this.#overdueMs.set(id, overdueMs);
    this.#noneOverdueUntilMs = Math.min(this.#noneOverdueUntilMs, overdueMs);
  }

  /** Whether a request is in flight that a healthy node would respond to at once. */
  awaitsResponse(nowMs: number): boolean {
    if (this.#overdueMs.size === 0) return this.#count > 0;
    if (this.#count > this.#overdueMs.size) return true;
    if (nowMs < this.#noneOverdueUntilMs) return false;
    this.#noneOverdueUntilMs = Number.POSITIVE_INFINITY;
    for (const overdueMs of this.#overdueMs.values())
      this.#noneOverdueUntilMs = Math.min(this.#noneOverdueUntilMs, overdueMs);
    return nowMs >= this.#noneOverdueUntilMs;
  }

  /** Marks all requests so far as sent: the node may have run them. */
  markSent(): void {
    this.#sentSequence = this.#sequence;
  }

  /** The index of request `id` within its call. */
  indexOf(id: number): number {
    return this.#indexes[id] ?? 0;
  }

  /** Frees an id and returns its call, or undefined if the id is not in use. */
  release(id: number): Call | undefined {
    const call = this.#calls[id];
    if (call === undefined) return undefined;
    this.#calls[id] = undefined;
    this.#free.push(id);
    if (this.#overdueMs.size > 0) this.#overdueMs.delete(id);
    this.#count--;
    this.#bytes -= this.#sizes[id] ?? 0;
    return call;
  }

  /** From now on the call counts as timed out, although it has not settled. */
  markLate(call: Call): void {
    this.#lateCalls.add(call);
  }

  /** Whether a request is in flight whose call is late, or has settled without it. */
  hasTimedOut(): boolean {
    return this.#calls.some((call) => call !== undefined && this.#isTimedOut(call));
  }

  #isTimedOut(call: Call): boolean {
    return call.done || this.#lateCalls.has(call);
  }

  /** The size of the request that was sent first, if its call still has time. */
  oldestPendingBytes(): number | undefined {
    const sequenceOf = (slot: number): number => this.#sequences[slot] ?? Number.POSITIVE_INFINITY;
    let oldest = -1;
    for (const [slot, call] of this.#calls.entries())
      if (call !== undefined && sequenceOf(slot) < sequenceOf(oldest)) oldest = slot;
    const call = this.#calls[oldest];
    return call === undefined || this.#isTimedOut(call) ? undefined : this.#sizes[oldest];
  }

  /** Visits each call once per in-flight request. */
  forEach(visit: (call: Call) => void): void {
    for (const call of this.#calls) if (call !== undefined) visit(call);
  }

  /** Empties the table and returns its requests in write order, after their `onRequestEnd`. */
  takeAll(): InFlightRequest[] {
    const sequenceOf = (slot: number): number => this.#sequences[slot] ?? 0;
    const slots = [...this.#calls.keys()].filter((slot) => this.#calls[slot] !== undefined);
    const requests = slots
      .sort((a, b) => sequenceOf(a) - sequenceOf(b))
      .map((slot) => ({
        call: this.#calls[slot] as Call,
        index: this.indexOf(slot),
        sent: sequenceOf(slot) <= this.#sentSequence,
      }));
    this.markSent();
    this.#calls = [];
    this.#free = [];
    this.#overdueMs.clear();
    this.#count = 0;
    this.#bytes = 0;
    for (const { call, index } of requests) call.onRequestEnd?.(index);
    return requests;
  }
}
