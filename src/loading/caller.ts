/**
 * A call of `getOrSet` that had no hit. The concurrent calls of one client for a key share one load
 * (as in Go's singleflight), which coordinates with other clients.
 *
 * A caller takes a load's result only if the read or the loader behind it began after the call did.
 * An older one may predate a write that the caller knows to be complete, through any client. Such a
 * caller waits for the load to end or to be voided, and reads again, which is usually a hit.
 *
 * Each caller decodes the value for itself, so it gets its own copy, and the same on a miss as on a
 * hit.
 */
import type { ChurnMap } from '../base/churnMap.js';
import { withResolvers } from '../base/promises.js';
import type { Timer } from '../base/timers.js';
import { mapKeyOf } from '../protocol/mapKey.js';
import type { BatchRun } from './batchScope.js';
import type { Found } from './counters.js';
import { type LoadDeps, rethrowRefusal } from './deps.js';
import type { Entry } from './entry.js';
import type { LoadTables } from './flights.js';
import {
  ABSENT,
  type NoHit,
  noHitOf,
  OUTAGE,
  readableValue,
  readFromNode,
  staleForMs,
  usableValue,
} from './freshness.js';
import { discardLease, type LeaseAnswer } from './leases.js';
import {
  Load,
  type LoadCall,
  type Outcome,
  RETRY,
  type Start,
  type StartedLoad,
  timeoutError,
} from './load.js';
import { decodeLoaded } from './loadContext.js';

/**
 * A caller waits for this many loads whose results are private, and then loads by itself. If all
 * loaders skip, the callers would otherwise run them one after another.
 */
const MAX_PRIVATE_LOADS = 2;
/**
 * The loader of a batch waits this long for another load. That may be part of a batch whose loader
 * waits for this one, in any process.
 */
const BATCH_WAIT_MS = 2000;
/** A read gets this long even at the end of the `hardTimeout`, when a stale value may be due. */
const MIN_READ_MS = 250;
const NEVER = Number.POSITIVE_INFINITY;

/** The value of a call, in a box because it may be undefined. */
type Result = { readonly value: unknown };

type Limit = 'hard' | 'soft' | 'wait';

export class Caller {
  /** The result of its first read. A caller that has waited for a load had no hit. */
  found: Found | undefined;
  readonly #deps: LoadDeps;
  readonly #call: LoadCall;
  readonly #tables: LoadTables<Load>;
  readonly #id: string;
  readonly #batches: readonly BatchRun[];
  /** From this monotonic time on, it waits for no other load. */
  #waitEndMs: number;
  #early: Promise<LeaseAnswer> | undefined;
  #timer: Timer | undefined;
  #privateLoads = 0;
  #hasJoined = false;

  constructor(
    deps: LoadDeps,
    call: LoadCall,
    tables: LoadTables<Load>,
    early?: Promise<LeaseAnswer>,
  ) {
    this.#deps = deps;
    this.#call = call;
    this.#tables = tables;
    this.#id = mapKeyOf(call.key);
    this.#early = early;
    this.#batches = deps.batchScope.enclosing();
    this.#waitEndMs = this.#batches.length > 0 ? this.#nowMs + BATCH_WAIT_MS : NEVER;
  }

  get #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }

  /** Goes on from the call's first read, or from its loader if that has been called already. */
  async serve(first: NoHit, started?: StartedLoad): Promise<unknown> {
    const { policy, deadlineMs } = this.#call;
    let read = first.kind === 'unread' ? await this.#read() : first;
    let start: Start | undefined = started && { kind: 'started', ...started };
    while (true) {
      const { entry } = read;
      const value = entry && readableValue(entry, this.#call);
      if (entry !== undefined && value !== undefined) {
        const staleMs = staleForMs(entry, policy, this.#deps.clock);
        this.found ??= staleMs > 0 ? 'stale' : 'hit';
        if (staleMs <= policy.revalidateMs) return this.#serveAtOnce(value, entry, staleMs);
        start = { kind: 'refresh', version: entry.version };
      }
      this.found ??= 'miss';
      const nowMs = this.#nowMs;
      if (start === undefined && nowMs >= deadlineMs) throw timeoutError(policy);
      start ??= read === OUTAGE ? { kind: 'outage' } : { kind: 'miss', early: this.#early };
      const load = this.#loadFor(start, nowMs);
      const next =
        start.kind === 'refresh'
          ? await this.#awaitRefresh(load)
          : this.#resultOf(this.#outcomeFor(load, await this.#wait(load, NEVER)));
      if (next !== undefined && 'value' in next) return next.value;
      read = next ?? (await this.#read());
      start = undefined;
    }
  }

  #serveAtOnce(value: unknown, { version }: Entry, staleMs: number): unknown {
    const { refreshes } = this.#tables;
    if (staleMs > 0 && !refreshes.has(this.#id))
      this.#begin({ kind: 'background', version }, refreshes);
    else this.#call.batchKey?.decline();
    return value;
  }

  /** Releases the lease that was sent along with the first read, unless a load has taken it. */
  discardEarlyLease(): void {
    if (this.#early !== undefined) discardLease(this.#early);
    this.#early = undefined;
  }

  #loadFor(start: Start, nowMs: number): Load {
    const table = start.kind === 'refresh' ? this.#tables.refreshes : this.#tables.misses;
    const load = start.kind === 'started' ? undefined : table.get(this.#id);
    if (load === undefined) return this.#begin(start, table);
    const run = load.owner.batchKey?.run;
    if (run !== undefined && this.#batches.includes(run)) this.#waitEndMs = 0;
    if (nowMs >= this.#waitEndMs) return this.#begin(start, undefined);
    this.#hasJoined = true;
    this.discardEarlyLease();
    this.#call.batchKey?.decline();
    return load;
  }

  #begin(start: Start, table: ChurnMap<string, Load> | undefined): Load {
    if (start.kind === 'miss') this.#early = undefined;
    this.discardEarlyLease();
    const load = new Load(this.#deps, this.#call, start, this.#waitEndMs);
    load.begin(table, this.#id);
    return load;
  }

  /** If the refresh fails or is slow, the result is the old value, if that still exists. */
  async #awaitRefresh(load: Load): Promise<Result | NoHit | undefined> {
    const { policy, deadlineMs } = this.#call;
    const softEndMs = deadlineMs - policy.hardMs + policy.softMs;
    let outcome = this.#outcomeFor(load, await this.#wait(load, softEndMs));
    if (outcome === undefined) {
      const kept = await this.#readKept();
      if (kept !== undefined) return kept;
      outcome = this.#outcomeFor(load, await this.#wait(load, NEVER));
    }
    const hasFailed = outcome?.kind === 'failed' || load.outcome?.kind === 'failed';
    if (!hasFailed && outcome?.kind !== 'needless') return this.#resultOf(outcome);
    const kept = await this.#readKept();
    if (kept === undefined && outcome?.kind === 'failed') throw outcome.error;
    return kept ?? ABSENT;
  }

  /** Undefined if the key must be read again. */
  #resultOf(outcome: Outcome | undefined): Result | undefined {
    if (outcome?.kind === 'refused' || outcome?.kind === 'failed') throw outcome.error;
    if (outcome?.kind === 'loaded')
      return { value: decodeLoaded(outcome.loaded, this.#call.codec) };
    return outcome?.kind === 'found' ? this.#resultOfEntry(outcome.entry) : undefined;
  }

  #resultOfEntry(entry: Entry | undefined): Result | undefined {
    const value = entry && usableValue(entry, this.#call, this.#deps.clock);
    return value === undefined ? undefined : { value };
  }

  /** Waits for `load`, at most until one of the caller's limits. `softEndMs` is monotonic. */
  #wait(load: Load, softEndMs: number): Promise<Outcome | Limit> {
    const { number, deadlineMs } = this.#call;
    const waitEndMs = load.owner === this.#call ? NEVER : this.#waitEndMs;
    const endMs = Math.min(deadlineMs, softEndMs, waitEndMs);
    const limit = endMs === deadlineMs ? 'hard' : endMs === softEndMs ? 'soft' : 'wait';
    const { promise, resolve } = withResolvers<Outcome | Limit>();
    const delayMs = Math.max(0, Math.ceil(endMs - this.#nowMs));
    this.#timer = this.#deps.timers.after(delayMs, () => resolve(load.outcome ?? limit));
    load.join({ number, wake: resolve });
    return promise;
  }

  /** This caller's result at the end of a wait. Undefined at its `softTimeout`. */
  #outcomeFor(load: Load, end: Outcome | Limit): Outcome | undefined {
    this.#timer?.cancel();
    if (typeof end === 'object') return this.#mayTake(load, end) ? end : RETRY;
    if (end !== 'hard') return end === 'soft' ? undefined : RETRY;
    // A loader that began late gets its own time, or under steady traffic none might ever finish.
    const endsLoad = load.owner === this.#call && !this.#hasJoined && !load.hasWaited;
    const error = endsLoad ? load.timeOut() : timeoutError(this.#call.policy);
    return { kind: 'failed', error, isPrivate: false };
  }

  #mayTake({ owner, lastCall }: Load, outcome: Outcome): boolean {
    const batch = this.#call.batchKey?.batch;
    if (owner === this.#call || (batch !== undefined && owner.batchKey?.batch === batch))
      return true;
    if (!('isPrivate' in outcome && outcome.isPrivate))
      return this.#call.number <= lastCall || outcome.kind === 'needless';
    if (++this.#privateLoads >= MAX_PRIVATE_LOADS) this.#waitEndMs = 0;
    return false;
  }

  /** A stale value is read again before it is served, since it may have been deleted meanwhile. */
  async #readKept(): Promise<Result | undefined> {
    return this.#resultOfEntry((await this.#read()).entry);
  }

  async #read(): Promise<NoHit> {
    const { policy, deadlineMs } = this.#call;
    const leftMs = Math.max(MIN_READ_MS, Math.ceil(deadlineMs - this.#nowMs));
    const timeoutMs = leftMs < policy.timeoutMs ? leftMs : policy.call.timeoutMs;
    try {
      return noHitOf(await readFromNode(this.#deps, this.#call, timeoutMs));
    } catch (error) {
      return rethrowRefusal(error) ?? OUTAGE;
    }
  }
}
