/**
 * Calls that wait for an element, such as a pop of an empty list. The node holds no request for
 * them: the client watches the keys, and tries the call again after each change. So a waiter needs
 * no connection of its own, delays no other call, and follows its key through a failover.
 *
 * Equal calls form a queue, of which only the first is tried. A change thus costs each client one
 * request, however many of its callers wait.
 *
 * A try removes an element, which is lost with its response. So tries follow the rules of BLPOP on
 * the Redis port. A waiter is tried again only after a node has reported on its keys: the timer
 * merely reads them, so an idle waiter has no write in flight when its node fails. And a try that
 * has been sent is never given up while its connection lasts.
 */
import { onAbort } from '../base/abort.js';
import { withResolvers } from '../base/promises.js';
import type { Runtime } from '../base/runtime.js';
import { MAX_TIMER_MS, type Timer } from '../base/timers.js';
import type { Key } from '../protocol/apiTypes.js';
import { OrlopError } from '../protocol/errors.js';
import type { ChangeStreams } from './watch/changeStreams.js';

/** The change streams of a client, for the keys of one database. */
export type KeyChanges = Pick<ChangeStreams, 'onUpdate' | 'watchKey'>;

export interface Wait<T> {
  /** Equal for calls of which none can succeed unless the first does. */
  readonly id: string;
  readonly keys: readonly Key[];
  /** May be Infinity. */
  readonly waitMs: number;
  readonly signal: AbortSignal | undefined;
  /** Resolves to undefined if there is nothing yet. */
  attempt(): Promise<T | undefined>;
  /** Resolves to the version of one of `keys`, or to undefined if it is absent. */
  versionOf(key: Key): Promise<bigint | undefined>;
}

/** A watch may be refused or lost, so the keys are also read at this interval. */
const POLL_MS = 1000;
/** The codes of errors that a waiter outlasts, provided that its try has had no effect. */
const OUTAGES = new Set([
  ...['DISCONNECTED', 'TIMEOUT', 'QUEUE_FULL'],
  ...['NO_MASTER', 'UNAVAILABLE', 'BUSY', 'SHUTTING_DOWN'],
]);

const isOutage = (error: unknown): error is OrlopError =>
  error instanceof OrlopError && OUTAGES.has(error.code);

/** It ends only between tries, so that it never drops an element that the node has removed. */
class Waiter<T> {
  readonly result = withResolvers<T | undefined>();
  isDone = false;
  /** Why the last try failed, unless a node has responded since. */
  outage: OrlopError | undefined;
  readonly #wait: Wait<T>;
  #isTrying = false;
  #isOver = false;
  #cleanUp: (() => void) | undefined;

  constructor(wait: Wait<T>) {
    this.#wait = wait;
  }

  /** Never rejects. */
  async try(): Promise<void> {
    this.#isTrying = true;
    this.outage = undefined;
    try {
      const value = await this.#wait.attempt();
      if (value !== undefined) this.#finish().resolve(value);
    } catch (error) {
      if (isOutage(error) && error.outcome === 'none') this.outage = error;
      else this.#finish().reject(error);
    }
    this.#isTrying = false;
    if (this.#isOver || this.#wait.signal?.aborted) this.#giveUp();
  }

  /** Starts the timeout, and calls `onDone` in the end. */
  block({ timers }: Runtime, leftMs: number, onDone: () => void): void {
    const { signal } = this.#wait;
    const giveUp = (): void => this.#giveUp();
    const timer = leftMs > MAX_TIMER_MS ? undefined : timers.after(Math.max(0, leftMs), giveUp);
    const stop = signal?.aborted === false ? onAbort(signal, giveUp) : undefined;
    this.#cleanUp = () => {
      timer?.cancel();
      stop?.();
      onDone();
    };
    if (signal?.aborted) giveUp();
  }

  #giveUp(): void {
    this.#isOver = true;
    if (this.#isTrying || this.isDone) return;
    const { signal } = this.#wait;
    if (signal?.aborted) this.#finish().reject(signal.reason);
    else if (this.outage !== undefined) this.#finish().reject(this.outage);
    else this.#finish().resolve(undefined);
  }

  #finish(): Waiter<T>['result'] {
    this.isDone = true;
    this.#cleanUp?.();
    return this.result;
  }
}

type QueuedWaiter = Pick<Waiter<unknown>, 'try' | 'isDone' | 'outage'>;
type WaitedKeys = Pick<Wait<unknown>, 'keys' | 'versionOf'>;

class WaitQueue {
  /** In the order of their arrival. */
  readonly waiters = new Set<QueuedWaiter>();
  readonly #timer: Timer;
  readonly #stopUpdates: () => void;
  readonly #waited: WaitedKeys;
  #unwatch: (() => void)[] = [];
  #isServing = false;
  #isPolling = false;
  #mayHaveElement = false;
  /** The versions at which a poll last led to a try. A stream exists also without new entries. */
  #triedVersions: string | undefined;

  constructor({ timers }: Runtime, changes: KeyChanges, waited: WaitedKeys) {
    this.#waited = waited;
    const poll = (): void => void this.#poll();
    const watch = (isRenewal: boolean): void => {
      const previous = this.#unwatch;
      this.#unwatch = waited.keys.map((key) => {
        // The client confirms a renewed watch by itself, which shows nothing about the node.
        let isFromNode = !isRenewal;
        return changes.watchKey(key, () => {
          void (isFromNode ? this.#serve() : this.#poll());
          isFromNode = true;
        });
      });
      for (const unwatch of previous) unwatch();
    };
    watch(false);
    this.#timer = timers.every(POLL_MS, poll);
    // The keys may have another master now. After `close`, the tries fail.
    this.#stopUpdates = changes.onUpdate(() => {
      watch(true);
      poll();
    });
  }

  async #poll(): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    const { keys, versionOf } = this.#waited;
    try {
      const versions = (await Promise.all(keys.map(versionOf))).map((it) => it ?? '');
      const [first] = this.waiters;
      if (first !== undefined) first.outage = undefined;
      if (versions.every((it) => it === '') || versions.join() === this.#triedVersions) return;
      this.#triedVersions = versions.join();
      void this.#serve();
    } catch (error) {
      // A try meets the same error, and ends its waiter with it.
      if (!isOutage(error)) void this.#serve();
    } finally {
      this.#isPolling = false;
    }
  }

  async #serve(): Promise<void> {
    this.#mayHaveElement = true;
    if (this.#isServing) return;
    this.#isServing = true;
    while (this.#mayHaveElement) {
      this.#mayHaveElement = false;
      const [first] = this.waiters;
      await first?.try();
      if (first?.isDone) this.#mayHaveElement = true;
      if (first?.outage !== undefined) this.#triedVersions = undefined;
    }
    this.#isServing = false;
  }

  close(): void {
    this.#timer.cancel();
    this.#stopUpdates();
    for (const unwatch of this.#unwatch) unwatch();
  }
}

export class KeyWaiters {
  readonly #runtime: Runtime;
  readonly #changes: KeyChanges;
  readonly #queues = new Map<string, WaitQueue>();

  constructor(runtime: Runtime, changes: KeyChanges) {
    this.#runtime = runtime;
    this.#changes = changes;
  }

  /** Resolves to undefined after `waitMs`, or rejects if the last try met an outage. */
  async wait<T>(wait: Wait<T>): Promise<T | undefined> {
    const { clock } = this.#runtime;
    const deadlineMs = clock.monotonicMs() + wait.waitMs;
    const waiter = new Waiter(wait);
    if (!this.#queues.has(wait.id)) await waiter.try();
    if (!waiter.isDone) this.#enqueue(wait, waiter, Math.ceil(deadlineMs - clock.monotonicMs()));
    return waiter.result.promise;
  }

  #enqueue<T>({ id, keys, versionOf }: Wait<T>, waiter: Waiter<T>, leftMs: number): void {
    const queue =
      this.#queues.get(id) ?? new WaitQueue(this.#runtime, this.#changes, { keys, versionOf });
    this.#queues.set(id, queue);
    queue.waiters.add(waiter);
    waiter.block(this.#runtime, leftMs, () => {
      queue.waiters.delete(waiter);
      if (queue.waiters.size > 0) return;
      queue.close();
      this.#queues.delete(id);
    });
  }
}
