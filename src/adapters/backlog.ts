/**
 * The invalidations that have not reached the cache. Frameworks hide the failure of a write, and a
 * node that returns from an outage still has the old value. So an adapter treats such a key as a
 * miss, and repeats the invalidation until it succeeds.
 */
import { backoffMs } from '../base/backoff.js';
import { ignore } from '../base/ignore.js';
import { systemTimers } from '../base/timers.js';
import type { OrlopError } from '../protocol/errors.js';

type Invalidation = () => Promise<unknown>;

/** Beyond this many names, one invalidation of everything takes their place. */
const MAX_NAMES = 100_000;
const BATCH_SIZE = 1000;
const MIN_DELAY_MS = 50;
const MAX_DELAY_MS = 500;
const EVERYTHING = Symbol('everything');

/** A call that fails with one of these codes would fail again. A refused token can be renewed. */
const FINAL_CODES = ['CLOSED', 'FORBIDDEN', 'INVALID_ARGUMENT', 'TOO_LARGE'];
/** These codes say nothing about the call, only that the cache cannot take it now. */
const OUTAGE_CODES = [
  'BUSY',
  'DISCONNECTED',
  'NO_MASTER',
  'OUTCOME_UNKNOWN',
  'QUEUE_FULL',
  'RATE_LIMITED',
  'SHUTTING_DOWN',
  'TIMEOUT',
  'UNAUTHENTICATED',
  'UNAVAILABLE',
];

export const isFinal = (error: unknown): boolean =>
  FINAL_CODES.includes((error as OrlopError)?.code);
export const isOutage = (error: unknown): boolean =>
  OUTAGE_CODES.includes((error as OrlopError)?.code);

/** An object, so that the end of an earlier attempt does not remove a later one. */
interface Item {
  readonly invalidate: Invalidation;
}

export class Backlog {
  readonly #invalidateAll: Invalidation;
  readonly #onBusy: (isBusy: boolean) => void;
  readonly #items = new Map<string | symbol, Item>();
  #isScheduled = false;

  /** `onBusy` is told when the first invalidation begins to wait, and when the last has ended. */
  constructor(invalidateAll: Invalidation, onBusy: (isBusy: boolean) => void = ignore) {
    this.#invalidateAll = invalidateAll;
    this.#onBusy = onBusy;
  }

  /** Whether the cache may still have an old value for `name`. */
  has(name: string): boolean {
    return this.#items.size > 0 && (this.#items.has(name) || this.#items.has(EVERYTHING));
  }

  /** Keeps `invalidate` for later, unless `error` shows that it cannot succeed. */
  add(name: string, invalidate: Invalidation, error?: unknown): void {
    if (this.#items.size >= MAX_NAMES || this.#items.has(EVERYTHING)) this.addEverything(error);
    else if (!isFinal(error)) this.#keep(name, invalidate);
  }

  addEverything(error: unknown): void {
    if (isFinal(error)) return;
    this.#items.clear();
    this.#keep(EVERYTHING, this.#invalidateAll);
  }

  /** Awaits a write that makes the present invalidation of `name` unnecessary. */
  async supersede<T>(name: string, write: Promise<T>): Promise<T> {
    const item = this.#items.get(name);
    const result = await write;
    if (this.#items.get(name) === item) this.#items.delete(name);
    return result;
  }

  #keep(name: string | symbol, invalidate: Invalidation): void {
    this.#items.set(name, { invalidate });
    if (!this.#isScheduled) this.#schedule(0);
  }

  #schedule(failures: number): void {
    const isBusy = this.#items.size > 0;
    if (isBusy !== this.#isScheduled) this.#onBusy(isBusy);
    this.#isScheduled = isBusy;
    if (!isBusy) return;
    const repeat = async (): Promise<void> =>
      this.#schedule((await this.#drain()) ? 0 : failures + 1);
    systemTimers.after(backoffMs(failures, MIN_DELAY_MS, MAX_DELAY_MS), repeat).unref();
  }

  /** Stops at a failure. The first batch has one item, so that a long outage costs little. */
  async #drain(): Promise<boolean> {
    for (let size = 1; this.#items.size > 0; size = BATCH_SIZE) {
      const batch: [string | symbol, Item][] = [];
      for (const entry of this.#items) if (batch.push(entry) === size) break;
      const results = await Promise.all(batch.map((entry) => this.#attempt(...entry)));
      if (results.includes(false)) return false;
    }
    return true;
  }

  async #attempt(name: string | symbol, item: Item): Promise<boolean> {
    const isDone = await item.invalidate().then(() => true, isFinal);
    if (this.#items.get(name) !== item) return isDone;
    this.#items.delete(name);
    // A failure goes to the end, so that a key without a master does not hold up the others.
    if (!isDone) this.#items.set(name, item);
    return isDone;
  }
}
