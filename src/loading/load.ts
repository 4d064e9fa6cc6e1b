/**
 * The load of one key: it runs the loader of its first caller, the *owner*, unless another client
 * is loading the key, and stores the value. Single keys, batches and the in-process cache all use
 * this state machine.
 *
 *   leasing ──▶ preparing ──▶ loading ──▶ storing ──▶ ended
 *     │ ▲                                   ▲
 *     ▼ │                                   │ from any earlier state, if no loader is needed
 *   waiting
 *
 * A missing key is loaded under its lease. A stale value must stay readable while it is refreshed,
 * so that lease is on a companion key, and the new value is written if the version is unchanged.
 * If the value is about to expire meanwhile, the refresh replaces it with a lease of the key.
 * A failed refresh fills the companion key for `retryDelay`, so that no client gets its lease.
 */

import type { ChurnMap } from '../base/churnMap.js';
import { ignore } from '../base/ignore.js';
import { withResolvers } from '../base/promises.js';
import type { Timer } from '../base/timers.js';
import type { Key } from '../protocol/apiTypes.js';
import { type OrlopError, TimeoutError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import { delRequest, metaRequest, setRequest } from '../protocol/requestBuilders.js';
import { readExists } from '../protocol/results.js';
import type { TagSnapshot } from '../protocol/taggedEntry.js';
import { ttlOfWrite } from '../protocol/tagKeys.js';
import { textBytes } from '../protocol/text.js';
import { assert } from './assert.js';
import { type LoadDeps, rethrowRefusal } from './deps.js';
import { type Entry, NO_TAGS, withTags } from './entry.js';
import { type NoHit, readFromNode, usableValue } from './freshness.js';
import {
  HeldLease,
  type LeaseAnswer,
  type LeaseRequest,
  replaceByLease,
  tryLease,
  waitForHolder,
} from './leases.js';
import type { BatchKey } from './loadBatch.js';
import type { LoadCall } from './loadCall.js';
import { type Loaded, LoaderRun } from './loadContext.js';
import type { LoadPolicy } from './options.js';

/** One key of a call. */
export interface Waiter {
  readonly call: LoadCall;
  readonly key: Key;
  /** The key's `mapKeyOf`. */
  readonly id: string;
  /** A key of a batch has no loader of its own. */
  readonly batchKey: BatchKey | undefined;
  wake(load: Load, outcome: Outcome): void;
}

export type Outcome =
  /** A private result is one that the loader has skipped. It is only for the owner. */
  | { readonly kind: 'loaded'; readonly loaded: Loaded | undefined; readonly isPrivate: boolean }
  | { readonly kind: 'failed'; readonly error: unknown; readonly isPrivate: boolean }
  | { readonly kind: 'refused'; readonly error: unknown }
  /** Another client has stored this entry. */
  | { readonly kind: 'found'; readonly entry: Entry }
  /** Another client has refreshed the value, or has failed to. */
  | { readonly kind: 'needless' }
  /** The load has nothing for this caller, which must start again. */
  | { readonly kind: 'retry' };

/** A loader that the in-process cache has called already, under the lease `version`. */
export interface StartedLoad {
  readonly version: bigint | undefined;
  readonly run: LoaderRun;
  readonly value: PromiseLike<unknown>;
}

/** How a load begins. */
export type Start =
  | { readonly kind: 'miss' }
  | { readonly kind: 'refresh' | 'background'; readonly version: bigint }
  /** The cache cannot be reached, so nothing is stored. */
  | { readonly kind: 'outage' }
  | ({ readonly kind: 'started' } & StartedLoad);

type State = 'leasing' | 'waiting' | 'preparing' | 'loading' | 'storing' | 'ended';

const NEXT_STATES: Readonly<Record<State, readonly State[]>> = {
  leasing: ['waiting', 'preparing', 'loading', 'storing'],
  waiting: ['waiting', 'leasing', 'preparing', 'loading', 'storing'],
  preparing: ['loading', 'storing'],
  loading: ['storing'],
  storing: ['ended'],
  ended: [],
};

export const RETRY: Outcome = { kind: 'retry' };
const NEEDLESS: Outcome = { kind: 'needless' };
/** A suffix keeps the companion key under the prefixes that the client's roles allow. */
const REFRESH_SUFFIX = ':orlop-refresh';
/** How many unusable entries a load tries to replace, before it goes on without storing. */
const MAX_REPLACED = 4;
/** How long callers wait for a write that makes no progress. It continues in the background. */
const STORE_WAIT_MS = 250;
/** How long before its expiry a stale value makes way for the lease of its refresh, at most. */
const EXPIRY_MARGIN_MS = 250;

export const timeoutError = ({ hardMs }: LoadPolicy): TimeoutError =>
  new TimeoutError(`the value was not loaded within the hardTimeout of ${hardMs} ms`);

export class Load {
  readonly owner: Waiter;
  /** The latest call that had begun when the read or the loader behind the outcome began. */
  lastCall: number;
  /** Whether it has waited for another client. */
  hasWaited = false;
  /** Known from the state `storing` on. */
  outcome: Outcome | undefined;
  /** The read of the callers that it has sent back, and the latest call when that began. */
  nextRead: { policy: LoadPolicy; lastCall: number; result: Promise<NoHit> } | undefined;
  #state: State = 'leasing';
  readonly #deps: LoadDeps;
  readonly #policy: LoadPolicy;
  readonly #start: Start;
  /** From this monotonic time on, it loads without a lease rather than wait for one. */
  readonly #ownerWaitEndMs: number | undefined;
  #table: ChurnMap<string, Load> | undefined;
  #waiters: Waiter[] | undefined;
  #isPublished = false;
  #keyLease: HeldLease | undefined;
  #refreshLease: HeldLease | undefined;
  /** A refresh's request for the key's lease, and the timer that sends it. */
  #takeover: Promise<void> | undefined;
  #takeoverTimer: Timer | undefined;
  /** The tags of the entry that is being replaced. The loader is likely to add them again. */
  #formerTags = NO_TAGS;
  /** The tokens from before the loader. Without them, nothing is stored. */
  #tokens: TagSnapshot | undefined;
  #run: LoaderRun | undefined;
  #loaderTimer: Timer | undefined;
  #failLoader: (error: unknown) => void = ignore;
  #timeout: TimeoutError | undefined;
  #writeBytes: number | undefined;
  #isQueued = false;

  constructor(deps: LoadDeps, owner: Waiter, start: Start, ownerWaitEndMs: number | undefined) {
    this.#deps = deps;
    this.owner = owner;
    this.#policy = owner.call.policy;
    this.#start = start;
    this.#ownerWaitEndMs = ownerWaitEndMs;
    this.lastCall = deps.flights.lastCall;
  }

  get isRefresh(): boolean {
    return this.#start.kind === 'refresh' || this.#start.kind === 'background';
  }

  /** Whether it asks for the lease or holds it, and so would learn of another client's write. */
  get isLeased(): boolean {
    if (this.#state === 'leasing' || this.#state === 'waiting') return true;
    return this.#keyLease !== undefined && this.outcome === undefined;
  }

  /**
   * Later callers find it in `table`, for as long as it is worth waiting for. `early` is the
   * request for the lease that was sent along with the read.
   */
  begin(table: ChurnMap<string, Load> | undefined, early?: Promise<LeaseAnswer>): void {
    this.#table = table;
    table?.set(this.owner.id, this);
    this.owner.call.work.begin();
    void this.#runToEnd(early);
  }

  /** Wakes `waiter` with the outcome, or earlier if that cannot be for it. */
  join(waiter: Waiter): void {
    if (this.#isPublished) waiter.wake(this, this.outcome as Outcome);
    else if (this.#waiters === undefined) this.#waiters = [waiter];
    else this.#waiters.push(waiter);
  }

  /** Fails the loader and aborts its signal, if it is running. Returns the error. */
  timeOut(): TimeoutError {
    this.#timeout ??= timeoutError(this.#policy);
    if (this.#state === 'loading') {
      this.#failLoader(this.#timeout);
      this.#run?.abort(this.#timeout);
    }
    return this.#timeout;
  }

  #enter(state: State): void {
    assert(NEXT_STATES[this.#state].includes(state), 'a load follows its transitions');
    this.#state = state;
  }

  async #runToEnd(early: Promise<LeaseAnswer> | undefined): Promise<void> {
    const start = this.#start;
    let outcome: Outcome | undefined;
    try {
      if (start.kind === 'miss') outcome = await this.#leaseMissing(early);
      else if (start.kind === 'started') this.#adopt(start.version);
      else if (start.kind !== 'outage') outcome = await this.#leaseRefresh(start.version);
      outcome ??= this.#prepareLoader();
    } catch (error) {
      if (start.kind === 'background') this.#report(error);
      outcome = start.kind === 'background' ? RETRY : { kind: 'refused', error };
    }
    try {
      outcome ??= this.#loaded(await this.#callLoader());
    } catch (error) {
      outcome = { kind: 'failed', error, isPrivate: this.#run?.isSkipped === true };
    }
    this.#endLoader(outcome);
    const timer = this.#publishIfStalled();
    try {
      await this.#store(outcome);
    } catch (error) {
      this.#report(error);
    }
    if (this.#writeBytes !== undefined) this.#deps.flights.writes.leave(this.#writeBytes);
    if (this.#refreshLease !== undefined) await this.#endRefresh(this.#refreshLease, outcome);
    timer.cancel();
    this.#enter('ended');
    this.#publish();
    this.owner.call.work.end();
  }

  #leaseOf(key: Key, replaces?: bigint): LeaseRequest {
    return { key, policy: this.#policy, replaces };
  }

  get #waitEndMs(): number {
    return Math.min(this.#ownerWaitEndMs ?? Number.POSITIVE_INFINITY, this.owner.call.deadlineMs);
  }

  #waitForHolder(lease: LeaseRequest, held: LeaseAnswer & { kind: 'held' }): Promise<LeaseAnswer> {
    return waitForHolder(this.#deps, lease, held, this.#waitEndMs, () => {
      this.#enter('waiting');
      this.hasWaited = true;
      this.owner.batchKey?.decline();
    });
  }

  /** Resolves to an outcome if no loader is needed. An unusable entry counts as missing. */
  async #leaseMissing(early: Promise<LeaseAnswer> | undefined): Promise<Outcome | undefined> {
    let replaces: bigint | undefined;
    try {
      for (let replaced = 0; replaced <= MAX_REPLACED; replaced++) {
        const lease = this.#leaseOf(this.owner.key, replaces);
        let answer = replaced === 0 && early !== undefined ? await early : undefined;
        // An early request may have passed a delete that the read has waited for.
        if (answer === undefined || answer.kind === 'value')
          answer = await tryLease(this.#deps, lease);
        if (answer.kind === 'held') answer = await this.#waitForHolder(lease, answer);
        if (answer.kind === 'held') break;
        if (answer.kind === 'granted') {
          this.#deps.misses.recordLoad();
          this.#keyLease = this.#keep(answer.lease);
          this.#enter('preparing');
          this.#tokens = this.#needsTokens ? await this.#readTokens(answer.lease) : NO_TAGS;
          break;
        }
        const { entry } = answer;
        if (entry !== undefined && (await this.#isUsable(entry))) return { kind: 'found', entry };
        if (this.#state === 'waiting') this.#enter('leasing');
        this.#formerTags = entry?.value.tags ?? NO_TAGS;
        replaces = answer.version;
      }
    } catch (error) {
      rethrowRefusal(error);
    }
    return undefined;
  }

  #adopt(version: bigint | undefined): void {
    if (version === undefined) return;
    this.#keyLease = this.#keep(new HeldLease(this.#deps, this.#leaseOf(this.owner.key), version));
    this.#tokens = NO_TAGS;
  }

  /** Resolves to an outcome if no loader is needed to replace the value `version`. */
  async #leaseRefresh(version: bigint): Promise<Outcome | undefined> {
    const { clock } = this.#deps;
    const lease = this.#leaseOf(companionOf(this.owner.key));
    const isBackground = this.#start.kind === 'background';
    const asking = tryLease(this.#deps, lease);
    let answer = await (isBackground ? asking : asking.catch(rethrowRefusal));
    if (answer?.kind === 'held' && !isBackground)
      answer = await this.#waitForHolder(lease, answer).catch(rethrowRefusal);
    if (answer?.kind === 'value') return NEEDLESS;
    if (answer?.kind === 'held') {
      if (isBackground || clock.monotonicMs() >= this.owner.call.deadlineMs) return RETRY;
      if (clock.monotonicMs() < (this.#ownerWaitEndMs ?? Number.POSITIVE_INFINITY)) return NEEDLESS;
    }
    if (answer?.kind === 'granted') this.#refreshLease = this.#keep(answer.lease);
    this.#enter('preparing');
    const readMs = clock.monotonicMs();
    const stale = await readFromNode(this.#deps, this.owner.key, this.#policy).catch(
      rethrowRefusal,
    );
    if (stale?.version !== version) return NEEDLESS;
    this.#formerTags = stale.value.tags;
    this.#tokens = this.#needsTokens ? await this.#readTokens(this.#refreshLease) : NO_TAGS;
    if (this.#tokens === undefined) return NEEDLESS;
    this.#takeOverBefore(readMs + (stale.ttlMs ?? Number.POSITIVE_INFINITY), version);
    this.#refreshLease?.keepWhile(async () => {
      await this.#takeover;
      return this.#keyLease !== undefined || this.#hasVersion(version);
    });
    return undefined;
  }

  /** Once the value has expired, only a lease can tell whether the key was deleted too. */
  #takeOverBefore(expiryMs: number, version: bigint): void {
    const { clock, timers } = this.#deps;
    const { staleMs, hardMs } = this.#policy;
    const marginMs = Math.min(EXPIRY_MARGIN_MS, (staleMs || Number.POSITIVE_INFINITY) / 10);
    const delayMs = expiryMs - marginMs - clock.monotonicMs();
    if (delayMs >= hardMs) return;
    const takeOver = async (): Promise<void> => {
      const lease = await replaceByLease(this.#deps, this.#leaseOf(this.owner.key), version);
      this.#keyLease = lease && this.#keep(lease);
      this.#keepWhileCurrent(lease, this.#tokens ?? NO_TAGS);
    };
    this.#takeoverTimer = timers.after(Math.max(0, Math.floor(delayMs)), () => {
      this.#takeover = takeOver();
    });
  }

  #hasVersion(version: bigint): Promise<boolean> {
    return this.#deps.submit(
      metaRequest(this.owner.key),
      (response) => readExists(response) && response.version() === version,
      this.#policy.call,
    );
  }

  #keep(lease: HeldLease): HeldLease {
    lease.holder = this;
    return lease;
  }

  /** The value cannot be stored any more, so those who could only read it need not wait. */
  onVoid(): void {
    this.#unlist();
    for (const waiter of this.#waiters ?? [])
      if (waiter.call.number > this.lastCall) waiter.wake(this, RETRY);
  }

  async #isUsable(entry: Entry): Promise<boolean> {
    const isReadable = usableValue(entry, this.owner.call, this.#deps.clock) !== undefined;
    return isReadable && this.#isCurrent(entry.value.tags);
  }

  async #isCurrent(tags: TagSnapshot): Promise<boolean> {
    const { call } = this.#policy;
    return tags.size === 0 || (await this.#deps.tags?.isCurrent(tags, call)) === true;
  }

  get #needsTokens(): boolean {
    return this.#policy.tags.length + this.#formerTags.size > 0;
  }

  /** They are read before the loader runs, so that a later invalidation counts. */
  async #readTokens(lease: HeldLease | undefined): Promise<TagSnapshot | undefined> {
    const { tags, call, hardMs, ttlMs = 0, staleMs } = this.#policy;
    const all = [...new Set([...tags, ...this.#formerTags.keys()])];
    const lifeMs = hardMs + ttlMs + staleMs;
    const tokens = await this.#deps.tags
      ?.snapshotBeforeLoad(all, lifeMs, call)
      .catch(rethrowRefusal);
    if (tokens !== undefined) this.#keepWhileCurrent(lease, tokens);
    return tokens;
  }

  /** Only the call's own tags count, because the loader may drop a former one. */
  #keepWhileCurrent(lease: HeldLease | undefined, tokens: TagSnapshot): void {
    const { tags } = this.#policy;
    if (tags.length > 0) lease?.keepWhile(() => this.#isCurrent(tokensOf(tags, tokens)));
  }

  /** Returns an outcome if the owner has given up, so that the next caller runs its own loader. */
  #prepareLoader(): Outcome | undefined {
    const { clock, flights, tags } = this.#deps;
    const started = this.#start.kind === 'started' ? this.#start : undefined;
    const run = started?.run ?? new LoaderRun(clock, tags && this.#policy.tags);
    if (started === undefined && run.startMs >= this.owner.call.deadlineMs) return RETRY;
    this.#enter('loading');
    this.lastCall = flights.lastCall;
    this.#run = run;
    return undefined;
  }

  /** A batch times, counts and traces its loader by itself. */
  #callLoader(): Promise<unknown> {
    const { timers, trace } = this.#deps;
    const { key, batchKey } = this.owner;
    if (batchKey !== undefined) return this.#runLoader();
    this.#loaderTimer = timers.after(this.#policy.hardMs, () => this.timeOut());
    return trace ? trace(key, () => this.#runLoader()) : this.#runLoader();
  }

  #runLoader(): Promise<unknown> {
    const { call, batchKey } = this.owner;
    const run = this.#run as LoaderRun;
    const start = this.#start;
    const { promise, resolve, reject } = withResolvers<unknown>();
    this.#failLoader = reject;
    try {
      if (batchKey !== undefined) batchKey.load(this, run, resolve, reject);
      else {
        const value = start.kind === 'started' ? start.value : call.loader?.(run);
        Promise.resolve(value).then(resolve, reject);
      }
    } catch (error) {
      reject(error);
    }
    return promise;
  }

  /** A value that cannot be encoded fails the load, whether or not it would have been stored. */
  #loaded(value: unknown): Outcome {
    const run = this.#run as LoaderRun;
    const loaded = run.finish(value, this.owner.call.codec);
    return { kind: 'loaded', loaded, isPrivate: run.isSkipped };
  }

  #endLoader(outcome: Outcome): void {
    const { clock, counters } = this.#deps;
    const { batchKey } = this.owner;
    this.#enter('storing');
    this.outcome = outcome;
    this.#loaderTimer?.cancel();
    this.#takeoverTimer?.cancel();
    if (batchKey !== undefined) batchKey.decline();
    else if (this.#run !== undefined)
      counters.countLoad(clock.monotonicMs() - this.#run.startMs, outcome.kind === 'failed');
  }

  /** Writes the outcome, if it is to be written, and ends the lease of the key. */
  #store(outcome: Outcome): Promise<unknown> | undefined {
    const start = this.#start;
    const isRefresh = start.kind === 'refresh' || start.kind === 'background';
    const ifVersion = isRefresh && outcome.kind === 'loaded' ? start.version : undefined;
    const set = outcome.kind === 'loaded' ? this.#setRequest(outcome, ifVersion) : undefined;
    if (!(set instanceof Promise) && this.#takeover === undefined)
      return this.#send(set, ifVersion);
    return Promise.all([set, this.#takeover]).then(([it]) => this.#send(it, ifVersion));
  }

  /** Without a `set`, the stale value `ifVersion` is deleted. */
  #send(set: Request | undefined, ifVersion: bigint | undefined): Promise<unknown> | undefined {
    if (set !== undefined) return this.#write(set);
    if (this.#keyLease !== undefined) return this.#keyLease.release();
    if (ifVersion === undefined) return undefined;
    return this.#deps.store(delRequest(this.owner.key, { ifVersion }), this.#policy.writeCall);
  }

  async #endRefresh(lease: HeldLease, outcome: Outcome): Promise<void> {
    const { retryMs } = this.#policy;
    try {
      if (outcome.kind !== 'failed' || retryMs === 0) await lease.release();
      else await lease.fill(setRequest(companionOf(this.owner.key), '', { ttl: retryMs }));
    } catch (error) {
      this.#report(error);
    }
  }

  /** Undefined if the value is not to be stored. A promise only if it needs tokens. Never fails. */
  #setRequest(
    { loaded, isPrivate }: Outcome & { kind: 'loaded' },
    ifVersion: bigint | undefined,
  ): Request | undefined | Promise<Request | undefined> {
    const { key } = this.owner;
    const policy = this.#policy;
    const run = this.#run as LoaderRun;
    const known = this.#tokens;
    if (loaded === undefined || isPrivate || known === undefined) return undefined;
    try {
      const set = run.setRequest(key, loaded, policy, this.#deps.random, ifVersion);
      const staleMs = run.staleMs(policy);
      if (!run.tags?.length) return withTags(set, NO_TAGS, staleMs);
      return this.#tokensOfRun(run.tags, run.startMs, known, set)
        .then((tokens) => withTags(set, tokens, staleMs))
        .catch((error) => this.#report(error));
    } catch (error) {
      return this.#report(error);
    }
  }

  async #tokensOfRun(tags: readonly string[], startMs: number, known: TagSnapshot, set: Request) {
    const { tags: store, clock } = this.#deps;
    const { writeCall } = this.#policy;
    const ttlMs = ttlOfWrite(set, clock.nowMs());
    let tokens = tokensOf(tags, known);
    const late = tags.filter((tag) => !known.has(tag));
    if (late.length > 0 && store !== undefined)
      tokens = new Map([...tokens, ...(await store.snapshotAt(startMs, late, ttlMs, writeCall))]);
    const keeping = store?.keep(tokens, ttlMs, writeCall);
    if (keeping !== undefined) await keeping;
    return tokens;
  }

  /** It has its place in the write window until `#runToEnd` gives that back. */
  #write(set: Request): Promise<unknown> {
    assert(this.#keyLease !== undefined || set.version !== undefined, 'no write is unconditional');
    this.#writeBytes = set.value?.length ?? 0;
    const turn = this.#deps.flights.writes.enter(this.#writeBytes);
    this.#isQueued = turn !== undefined;
    return turn === undefined ? this.#writeNow(set) : turn.then(() => this.#writeNow(set));
  }

  #writeNow(set: Request): Promise<unknown> {
    this.#isQueued = false;
    return this.#keyLease?.fill(set) ?? this.#deps.store(set, this.#policy.writeCall);
  }

  /** While the writes before its own keep ending, callers wait, which holds back further loads. */
  #publishIfStalled(): Timer {
    const { timers, flights } = this.#deps;
    let ended = flights.writes.ended;
    const timer = timers.every(STORE_WAIT_MS, () => {
      const isAdvancing = this.#isQueued && flights.writes.ended > ended;
      ended = flights.writes.ended;
      if (isAdvancing) return;
      timer.cancel();
      this.#publish();
    });
    return timer;
  }

  #publish(): void {
    assert(this.outcome !== undefined, 'a load publishes only its outcome');
    const waiters = this.#waiters ?? [];
    this.#waiters = undefined;
    this.#isPublished = true;
    this.#unlist();
    for (const waiter of waiters) waiter.wake(this, this.outcome);
  }

  #unlist(): void {
    const { id } = this.owner;
    if (this.#table?.get(id) === this) this.#table.delete(id);
  }

  /** The callers have a value by now, so a failure is only reported. */
  #report(error: unknown): undefined {
    this.#deps.onStoreFailed(this.owner.key, error as OrlopError);
  }
}

const companionOf = (key: Key): Key =>
  typeof key === 'string'
    ? key + REFRESH_SUFFIX
    : Uint8Array.from([...key, ...textBytes(REFRESH_SUFFIX)]);

const tokensOf = (tags: readonly string[], tokens: TagSnapshot): TagSnapshot =>
  new Map([...tokens].filter(([tag]) => tags.includes(tag)));
