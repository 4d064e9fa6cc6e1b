/**
 * One key of a `LoadCall`. The concurrent calls of one client for a key share one load (as in Go's
 * singleflight), which coordinates with other clients.
 *
 * A caller takes a load's result only if the read or the loader behind it began after the call did.
 * An older one may predate a write that the caller knows to be complete, through any client. Such a
 * caller waits for the load to end or to be voided, and reads again, which is usually a hit.
 *
 * Each caller decodes the value for itself, so it gets its own copy, and the same on a miss as on a
 * hit.
 */
import type { ChurnMap } from '../base/churnMap.js';
import type { Timer } from '../base/timers.js';
import type { Key } from '../protocol/apiTypes.js';
import { TimeoutError } from '../protocol/errors.js';
import { mapKeyOf } from '../protocol/mapKey.js';
import { assert } from './assert.js';
import type { Found } from './counters.js';
import { countFound, isRefusal, type LoadDeps, rethrowRefusal } from './deps.js';
import type { Entry } from './entry.js';
import type { LoadTables } from './flights.js';
import {
  ABSENT,
  NoHit,
  noHitOf,
  OUTAGE,
  readableValue,
  readFromNode,
  staleForMs,
  usableValue,
} from './freshness.js';
import { discardLease, type LeaseAnswer, MAX_RENEWAL_PERIOD_MS } from './leases.js';
import { Load, type Outcome, RETRY, type Start, type StartedLoad, timeoutError } from './load.js';
import type { BatchKey } from './loadBatch.js';
import type { LoadCall } from './loadCall.js';
import { decodeLoaded } from './loadContext.js';
import type { LoadPolicy } from './options.js';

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

const START_MISS: Start = { kind: 'miss' };
const START_OUTAGE: Start = { kind: 'outage' };

type Limit = 'hard' | 'soft' | 'wait';

/** Whether a load or a refresh is in progress for the key with this `mapKeyOf`. */
export const hasLoad = ({ misses, refreshes }: LoadTables<Load>, id: string): boolean =>
  (misses.size > 0 && misses.has(id)) || (refreshes.size > 0 && refreshes.has(id));

/**
 * Whether a load shows that `key` is missing. If another client has written it meanwhile, the next
 * renewal sends the load's callers back to read it, so they must have the time for that.
 */
export function isKnownMiss({ misses }: LoadTables<Load>, key: Key, policy: LoadPolicy): boolean {
  if (misses.size === 0 || policy.hardMs < 2 * MAX_RENEWAL_PERIOD_MS) return false;
  return misses.get(mapKeyOf(key))?.isLeased === true;
}

/** Whether a refresh has ended for a caller without a new value. */
const leavesStale = (load: Load, { kind }: Outcome): boolean =>
  kind === 'failed' || kind === 'needless' || load.outcome?.kind === 'failed';

export class Caller {
  readonly call: LoadCall;
  readonly key: Key;
  /** The key's `mapKeyOf`. */
  readonly id: string;
  readonly batchKey: BatchKey | undefined;
  /** The request for the lease that was sent along with the first read, until it is used. */
  early: Promise<LeaseAnswer> | undefined;
  readonly #deps: LoadDeps;
  readonly #tables: LoadTables<Load>;
  readonly #index: number;
  /** The result of its first read. A caller that has waited for a load had no hit. */
  #found: Found | undefined;
  /** The load that it waits for, or that has just woken it. */
  #load: Load | undefined;
  /** What has ended its wait for a load, or for the read of another caller. */
  #event: Outcome | 'soft' | NoHit | undefined;
  /** From this monotonic time on, it waits for no other load. Undefined if there is none. */
  #waitEndMs: number | undefined;
  /** Only for a limit before the deadline. */
  #timer: Timer | undefined;
  #privateLoads = 0;
  #hasJoined = false;
  #hasEnded = false;

  constructor(
    deps: LoadDeps,
    tables: LoadTables<Load>,
    call: LoadCall,
    key: Key,
    batchKey?: BatchKey,
  ) {
    this.call = call;
    this.key = key;
    this.id = mapKeyOf(key);
    this.batchKey = batchKey;
    this.#deps = deps;
    this.#tables = tables;
    this.#index = call.add(this);
    if (call.batches.length > 0) this.#waitEndMs = this.#nowMs + BATCH_WAIT_MS;
  }

  get #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }

  get hasLoad(): boolean {
    return hasLoad(this.#tables, this.id);
  }

  get isKnownMiss(): boolean {
    return isKnownMiss(this.#tables, this.key, this.call.policy);
  }

  onReadFailed(error: unknown): void {
    if (isRefusal(error)) this.fail(error);
    else this.serve(OUTAGE);
  }

  /**
   * Goes on from a read, which gave a fresh value or a `NoHit`, or from the loader if that has been
   * called already. Never throws.
   */
  serve(read: unknown, started?: StartedLoad): void {
    try {
      if (!(read instanceof NoHit)) {
        this.#found = 'hit';
        this.batchKey?.decline();
        this.#resolve(read);
      } else if (read.kind === 'unread') this.#serveLater(this.#read());
      else if (started !== undefined) this.#await({ kind: 'started', ...started });
      else if (read.entry === undefined || !this.#serveEntry(read.entry))
        this.#await(read === OUTAGE ? START_OUTAGE : START_MISS);
    } catch (error) {
      this.fail(error);
    }
  }

  #serveLater(read: Promise<NoHit>): void {
    read.then(
      (it) => this.serve(it),
      (error) => this.fail(error),
    );
  }

  #failIfRejected(step: Promise<void>): void {
    step.catch((error) => this.fail(error));
  }

  /** Returns false if the caller cannot read the entry. */
  #serveEntry(entry: Entry): boolean {
    const value = readableValue(entry, this.call);
    if (value === undefined) return false;
    const { policy } = this.call;
    const { version } = entry;
    const { refreshes } = this.#tables;
    const staleMs = staleForMs(entry, policy, this.#deps.clock);
    this.#found ??= staleMs > 0 ? 'stale' : 'hit';
    if (staleMs > policy.revalidateMs) {
      const softEndMs = this.call.deadlineMs - policy.hardMs + policy.softMs;
      this.#wait(this.#loadFor({ kind: 'refresh', version }, refreshes), softEndMs);
      return true;
    }
    if (staleMs > 0 && !refreshes.has(this.id))
      this.#begin({ kind: 'background', version }, refreshes);
    else this.batchKey?.decline();
    this.#resolve(value);
    return true;
  }

  /** Waits for the load of the missing key. */
  #await(start: Start): void {
    this.#found ??= 'miss';
    if (start.kind !== 'started' && this.call.isOverdue) throw timeoutError(this.call.policy);
    this.#wait(this.#loadFor(start, this.#tables.misses));
  }

  #loadFor(start: Start, table: ChurnMap<string, Load>): Load {
    const load = start.kind === 'started' ? undefined : table.get(this.id);
    if (load === undefined) return this.#begin(start, table);
    const run = load.owner.batchKey?.run;
    if (run !== undefined && this.call.batches.includes(run)) this.#waitEndMs = 0;
    if (this.#waitEndMs !== undefined && this.#nowMs >= this.#waitEndMs)
      return this.#begin(start, undefined);
    this.#hasJoined = true;
    this.#discardEarlyLease();
    this.batchKey?.decline();
    return load;
  }

  #begin(start: Start, table: ChurnMap<string, Load> | undefined): Load {
    if (start.kind !== 'miss') this.#discardEarlyLease();
    const { early } = this;
    this.early = undefined;
    const load = new Load(this.#deps, this, start, this.#waitEndMs);
    load.begin(table, early);
    return load;
  }

  #discardEarlyLease(): void {
    if (this.early !== undefined) discardLease(this.early);
    this.early = undefined;
  }

  /** Waits for `load`, at most until one of the caller's limits. `softEndMs` is monotonic. */
  #wait(load: Load, softEndMs = NEVER): void {
    const { call } = this;
    const endMs = Math.min(softEndMs, load.owner === this ? NEVER : (this.#waitEndMs ?? NEVER));
    this.#load = load;
    call.suspend();
    if (endMs < call.deadlineMs) this.#stopAt(endMs, endMs === softEndMs ? 'soft' : 'wait');
    else call.watchDeadline();
    load.join(this);
  }

  #stopAt(endMs: number, limit: Limit): void {
    const delayMs = Math.max(0, Math.ceil(endMs - this.#nowMs));
    this.#timer = this.#deps.timers.after(delayMs, () => this.#stop(limit));
  }

  onDeadline(): void {
    this.#stop('hard');
  }

  #stop(limit: Limit): void {
    if (this.#load !== undefined) this.wake(this.#load, this.#load.outcome ?? limit);
  }

  /** Does nothing if it no longer waits for `load`. Only a loaded value needs no further step. */
  wake(load: Load, end: Outcome | Limit): void {
    if (load !== this.#load || this.#event !== undefined) return;
    this.#timer?.cancel();
    this.#timer = undefined;
    const outcome = this.#outcomeFor(load, end);
    this.#event = outcome;
    if (outcome === 'soft' || outcome.kind !== 'loaded') {
      this.call.wake(this);
      return;
    }
    this.call.stopWaiting();
    this.resume();
  }

  /** Waits for the read of another caller, who will also load the key if that is needed. */
  follow(): void {
    this.call.suspend();
    this.batchKey?.decline();
  }

  /** Ends `follow`, after `leader` has gone on from `read`. Both then wait for one load, if any. */
  share(read: NoHit, leader: Caller): void {
    const load = leader.#load;
    if (load === undefined || load.isRefresh || this.#waitEndMs !== undefined) {
      this.#event = read;
      this.call.wake(this);
      return;
    }
    this.#found = 'miss';
    this.#hasJoined = true;
    this.#load = load;
    this.call.watchDeadline();
    load.join(this);
  }

  resume(): void {
    const load = this.#load;
    const event = this.#event;
    this.#load = undefined;
    this.#event = undefined;
    try {
      assert(event !== undefined && !this.#hasEnded, 'only a caller that was woken goes on');
      if (event instanceof NoHit) this.serve(event);
      else this.#afterWait(load as Load, event);
    } catch (error) {
      this.fail(error);
    }
  }

  #afterWait(load: Load, outcome: Outcome | 'soft'): void {
    if (outcome === 'soft' || (load.isRefresh && leavesStale(load, outcome)))
      this.#failIfRejected(this.#keepStale(load, outcome));
    else this.#take(load, outcome);
  }

  /** This caller's result at the end of a wait. */
  #outcomeFor(load: Load, end: Outcome | Limit): Outcome | 'soft' {
    // A load runs no loader after its owner's deadline. Further loads would end likewise, and if
    // their requests need no I/O, the timer of the deadline would never get its turn.
    if (end === RETRY && this.#nowMs >= this.call.deadlineMs) return this.#outcomeFor(load, 'hard');
    if (typeof end === 'object') return this.#mayTake(load, end) ? end : RETRY;
    if (end !== 'hard') return end === 'soft' ? end : RETRY;
    // A loader that began late gets its own time, or under steady traffic none might ever finish.
    const endsLoad = load.owner === this && !this.#hasJoined && !load.hasWaited;
    const error = endsLoad ? load.timeOut() : timeoutError(this.call.policy);
    return { kind: 'failed', error, isPrivate: false };
  }

  #mayTake({ owner, lastCall }: Load, outcome: Outcome): boolean {
    if (owner.call === this.call) return true;
    if ('isPrivate' in outcome && outcome.isPrivate) {
      if (++this.#privateLoads >= MAX_PRIVATE_LOADS) this.#waitEndMs = 0;
      return false;
    }
    // The owner's timeout does not end a call that allows more time.
    const isTimeout = outcome.kind === 'failed' && outcome.error instanceof TimeoutError;
    if (isTimeout && this.call.policy.hardMs > owner.call.policy.hardMs) return false;
    return this.call.number <= lastCall || outcome.kind === 'needless';
  }

  /** Ends with the outcome's value or error, or else reads the key again. */
  #take(load: Load, outcome: Outcome): void {
    if (outcome.kind === 'loaded') this.#resolve(decodeLoaded(outcome.loaded, this.call.codec));
    else if (outcome.kind === 'refused' || outcome.kind === 'failed') this.fail(outcome.error);
    else if (outcome.kind !== 'found' || !this.#takeEntry(outcome.entry))
      this.#serveLater(this.#readAfter(load));
  }

  /** Ends with the entry's value, and returns true, if that is usable. */
  #takeEntry(entry: Entry | undefined): boolean {
    const value = entry && usableValue(entry, this.call, this.#deps.clock);
    if (value !== undefined) this.#resolve(value);
    return value !== undefined;
  }

  /** If the refresh has failed or is slow, the result is the old value, if that still exists. */
  async #keepStale(load: Load, outcome: Outcome | 'soft'): Promise<void> {
    // The old value is read again, since it may have been deleted meanwhile.
    if (this.#takeEntry((await this.#read()).entry)) return;
    if (outcome === 'soft') this.#wait(load);
    else if (outcome.kind === 'failed') this.fail(outcome.error);
    else this.serve(ABSENT);
  }

  /** The callers that `load` has sent back share a read, if that began after their calls did. */
  #readAfter(load: Load): Promise<NoHit> {
    const { policy, number } = this.call;
    const timeoutMs = this.#readTimeoutMs;
    if (timeoutMs !== policy.call.timeoutMs) return this.#read();
    const { nextRead } = load;
    if (nextRead?.policy === policy && number <= nextRead.lastCall) return nextRead.result;
    const { lastCall } = this.#deps.flights;
    const result = this.#read();
    load.nextRead = { policy, lastCall, result };
    const forget = (): void => {
      load.nextRead = undefined;
    };
    result.then(forget, forget);
    return result;
  }

  get #readTimeoutMs(): number | undefined {
    const { policy, deadlineMs } = this.call;
    const leftMs = Math.max(MIN_READ_MS, Math.ceil(deadlineMs - this.#nowMs));
    return leftMs < policy.timeoutMs ? leftMs : policy.call.timeoutMs;
  }

  async #read(): Promise<NoHit> {
    const { policy } = this.call;
    try {
      return noHitOf(await readFromNode(this.#deps, this.key, policy, this.#readTimeoutMs));
    } catch (error) {
      return rethrowRefusal(error) ?? OUTAGE;
    }
  }

  #resolve(value: unknown): void {
    this.#end();
    this.call.resolve(this.#index, value);
  }

  fail(error: unknown): void {
    this.batchKey?.decline();
    this.#end();
    this.call.reject(this.#index, error);
  }

  #end(): void {
    assert(!this.#hasEnded, 'a caller ends once');
    this.#hasEnded = true;
    this.#discardEarlyLease();
    countFound(this.#deps, this.#found ?? 'miss', this.call.trace);
  }
}
