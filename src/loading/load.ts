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
import type { Timer } from '../base/timers.js';
import type { Key } from '../protocol/apiTypes.js';
import type { Codec } from '../protocol/codec.js';
import { type OrlopError, TimeoutError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import { delRequest, metaRequest, setRequest } from '../protocol/requestBuilders.js';
import { readExists } from '../protocol/results.js';
import type { TagSnapshot } from '../protocol/taggedEntry.js';
import { ttlOfWrite } from '../protocol/tagKeys.js';
import { textBytes } from '../protocol/text.js';
import { type LoadDeps, rethrowRefusal } from './deps.js';
import { type Entry, NO_TAGS, withTags } from './entry.js';
import { readFromNode, usableValue } from './freshness.js';
import {
  awaitLease,
  HeldLease,
  type LeaseAnswer,
  type LeaseRequest,
  replaceByLease,
} from './leases.js';
import type { BatchKey } from './loadBatch.js';
import { type Loaded, type Loader, LoaderRun } from './loadContext.js';
import type { LoadPolicy } from './options.js';
import type { PendingWork } from './pendingWork.js';

/** One call, for one key. */
export interface LoadCall {
  readonly key: Key;
  readonly codec: Codec;
  readonly policy: LoadPolicy;
  /** A key of a batch has no loader of its own. */
  readonly loader: Loader | undefined;
  readonly batchKey: BatchKey | undefined;
  /** Its number among the calls of the client. */
  readonly number: number;
  /** When its `hardTimeout` ends, on the monotonic clock. */
  readonly deadlineMs: number;
  /** The count that `close` waits for. */
  readonly work: PendingWork;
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

export interface Waiter {
  readonly number: number;
  wake(outcome: Outcome): void;
}

/** A loader that the in-process cache has called already, under the lease `version`. */
export interface StartedLoad {
  readonly version: bigint | undefined;
  readonly run: LoaderRun;
  readonly value: PromiseLike<unknown>;
}

/** How a load begins. */
export type Start =
  /** `early` is the request for the lease that was sent along with the read. */
  | { readonly kind: 'miss'; readonly early: Promise<LeaseAnswer> | undefined }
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

/** Like `invariant`, which browsers cannot load. It throws, and so fails only this load. */
function assert(condition: boolean, message: string): void {
  if (!condition) throw new Error(`invariant violated: ${message}`);
}

export const timeoutError = ({ hardMs }: LoadPolicy): TimeoutError =>
  new TimeoutError(`the value was not loaded within the hardTimeout of ${hardMs} ms`);

export class Load {
  readonly owner: LoadCall;
  /** The latest call that had begun when the read or the loader behind the outcome began. */
  lastCall: number;
  /** Whether it has waited for another client. */
  hasWaited = false;
  /** Known from the state `storing` on. */
  outcome: Outcome | undefined;
  #state: State = 'leasing';
  readonly #deps: LoadDeps;
  readonly #start: Start;
  /** From this monotonic time on, it loads without a lease rather than wait for one. */
  readonly #ownerWaitEndMs: number;
  #table: ChurnMap<string, Load> | undefined;
  #id = '';
  /** Undefined once they have the outcome. */
  #waiters: Waiter[] | undefined = [];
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
  #failLoader: (error: unknown) => void = ignore;
  #timeout: TimeoutError | undefined;
  #isQueued = false;

  constructor(deps: LoadDeps, owner: LoadCall, start: Start, ownerWaitEndMs: number) {
    this.#deps = deps;
    this.owner = owner;
    this.#start = start;
    this.#ownerWaitEndMs = ownerWaitEndMs;
    this.lastCall = deps.flights.lastCall;
  }

  /** Later callers find it in `table`, for as long as it is worth waiting for. */
  begin(table: ChurnMap<string, Load> | undefined, id: string): void {
    this.#table = table;
    this.#id = id;
    table?.set(id, this);
    this.owner.work.begin();
    void this.#runToEnd();
  }

  /** Wakes `waiter` with the outcome, or earlier if that cannot be for it. */
  join(waiter: Waiter): void {
    if (this.#waiters === undefined) waiter.wake(this.outcome as Outcome);
    else this.#waiters.push(waiter);
  }

  /** Fails the loader and aborts its signal, if it is running. Returns the error. */
  timeOut(): TimeoutError {
    this.#timeout ??= timeoutError(this.owner.policy);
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

  async #runToEnd(): Promise<void> {
    const start = this.#start;
    let outcome: Outcome | undefined;
    try {
      if (start.kind === 'miss') outcome = await this.#leaseMissing(start.early);
      else if (start.kind === 'started') this.#adopt(start.version);
      else if (start.kind !== 'outage') outcome = await this.#leaseRefresh(start.version);
      outcome ??= await this.#load();
    } catch (error) {
      if (start.kind === 'background') this.#report(error);
      outcome = start.kind === 'background' ? RETRY : { kind: 'refused', error };
    }
    this.#enter('storing');
    this.outcome = outcome;
    this.owner.batchKey?.decline();
    const timer = this.#publishIfStalled();
    try {
      await this.#store(outcome);
    } catch (error) {
      this.#report(error);
    }
    timer.cancel();
    this.#enter('ended');
    this.#publish();
    this.owner.work.end();
  }

  #leaseOf(key: Key, replaces?: bigint): LeaseRequest {
    return { key, policy: this.owner.policy, replaces, onWait: this.#onWait };
  }

  readonly #onWait = (): void => {
    this.#enter('waiting');
    this.hasWaited = true;
    this.owner.batchKey?.decline();
  };

  get #waitEndMs(): number {
    return Math.min(this.#ownerWaitEndMs, this.owner.deadlineMs);
  }

  /** Resolves to an outcome if no loader is needed. An unusable entry counts as missing. */
  async #leaseMissing(early: Promise<LeaseAnswer> | undefined): Promise<Outcome | undefined> {
    let replaces: bigint | undefined;
    try {
      for (let replaced = 0; replaced <= MAX_REPLACED; replaced++) {
        const lease = this.#leaseOf(this.owner.key, replaces);
        const sent = replaced === 0 ? early : undefined;
        const answer = await awaitLease(this.#deps, lease, this.#waitEndMs, sent);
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
    const answer = isBackground
      ? await awaitLease(this.#deps, lease, 0)
      : await awaitLease(this.#deps, lease, this.#waitEndMs).catch(rethrowRefusal);
    if (answer?.kind === 'value') return NEEDLESS;
    if (answer?.kind === 'held') {
      if (isBackground || clock.monotonicMs() >= this.owner.deadlineMs) return RETRY;
      if (clock.monotonicMs() < this.#ownerWaitEndMs) return NEEDLESS;
    }
    if (answer?.kind === 'granted') this.#refreshLease = this.#keep(answer.lease);
    this.#enter('preparing');
    const readMs = clock.monotonicMs();
    const stale = await readFromNode(this.#deps, this.owner).catch(rethrowRefusal);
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
    const { staleMs, hardMs } = this.owner.policy;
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
      this.owner.policy.call,
    );
  }

  #keep(lease: HeldLease): HeldLease {
    lease.onVoid = this.#onVoid;
    return lease;
  }

  /** The value cannot be stored any more, so those who could only read it need not wait. */
  readonly #onVoid = (): void => {
    this.#unlist();
    for (const waiter of this.#waiters ?? []) if (waiter.number > this.lastCall) waiter.wake(RETRY);
  };

  async #isUsable(entry: Entry): Promise<boolean> {
    const isReadable = usableValue(entry, this.owner, this.#deps.clock) !== undefined;
    return isReadable && this.#isCurrent(entry.value.tags);
  }

  async #isCurrent(tags: TagSnapshot): Promise<boolean> {
    const { call } = this.owner.policy;
    return tags.size === 0 || (await this.#deps.tags?.isCurrent(tags, call)) === true;
  }

  get #needsTokens(): boolean {
    return this.owner.policy.tags.length + this.#formerTags.size > 0;
  }

  /** They are read before the loader runs, so that a later invalidation counts. */
  async #readTokens(lease: HeldLease | undefined): Promise<TagSnapshot | undefined> {
    const { tags, call, hardMs, ttlMs = 0, staleMs } = this.owner.policy;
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
    const { tags } = this.owner.policy;
    if (tags.length > 0) lease?.keepWhile(() => this.#isCurrent(tokensOf(tags, tokens)));
  }

  /** A value that cannot be encoded fails the load, whether or not it would have been stored. */
  async #load(): Promise<Outcome> {
    const { clock, timers, counters, flights, tags, trace } = this.#deps;
    const { key, codec, policy, loader, batchKey, deadlineMs } = this.owner;
    const started = this.#start.kind === 'started' ? this.#start : undefined;
    const run = started?.run ?? new LoaderRun(clock, tags && policy.tags);
    // The owner has given up, so the next caller runs its own loader.
    if (started === undefined && run.startMs >= deadlineMs) return RETRY;
    this.#enter('loading');
    this.lastCall = flights.lastCall;
    this.#run = run;
    const timer = timers.after(policy.hardMs, () => this.timeOut());
    const call = (): Promise<unknown> =>
      new Promise((resolve, reject) => {
        this.#failLoader = reject;
        if (batchKey !== undefined) batchKey.load(run, resolve, reject);
        else Promise.resolve(started?.value ?? loader?.(run)).then(resolve, reject);
      });
    let outcome: Outcome;
    try {
      // A batch counts and traces its loader by itself.
      const value = await (batchKey === undefined && trace ? trace(key, call) : call());
      outcome = { kind: 'loaded', loaded: run.finish(value, codec), isPrivate: run.isSkipped };
    } catch (error) {
      outcome = { kind: 'failed', error, isPrivate: run.isSkipped };
    }
    timer.cancel();
    if (batchKey === undefined)
      counters.countLoad(clock.monotonicMs() - run.startMs, outcome.kind === 'failed');
    return outcome;
  }

  /** Writes the outcome, if it is to be written, and ends every lease. */
  async #store(outcome: Outcome): Promise<void> {
    const { key, policy } = this.owner;
    const start = this.#start;
    const isRefresh = start.kind === 'refresh' || start.kind === 'background';
    const ifVersion = isRefresh ? start.version : undefined;
    this.#takeoverTimer?.cancel();
    try {
      let set = outcome.kind === 'loaded' ? this.#setRequest(outcome, ifVersion) : undefined;
      if (set instanceof Promise) set = await set;
      if (this.#takeover !== undefined) await this.#takeover;
      if (set !== undefined) await this.#write(set);
      else if (this.#keyLease !== undefined) await this.#keyLease.release();
      else if (isRefresh && outcome.kind === 'loaded')
        await this.#deps.store(delRequest(key, { ifVersion }), policy.writeCall);
    } finally {
      const lease = this.#refreshLease;
      if (lease !== undefined && outcome.kind === 'failed' && policy.retryMs > 0)
        await lease.fill(setRequest(companionOf(key), '', { ttl: policy.retryMs }));
      else if (lease !== undefined) await lease.release();
    }
  }

  /** Undefined if the value is not to be stored. A promise only if it needs tokens. Never fails. */
  #setRequest(
    { loaded, isPrivate }: Outcome & { kind: 'loaded' },
    ifVersion: bigint | undefined,
  ): Request | undefined | Promise<Request | undefined> {
    const { key, policy } = this.owner;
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
    const { writeCall } = this.owner.policy;
    const ttlMs = ttlOfWrite(set, clock.nowMs());
    let tokens = tokensOf(tags, known);
    const late = tags.filter((tag) => !known.has(tag));
    if (late.length > 0 && store !== undefined)
      tokens = new Map([...tokens, ...(await store.snapshotAt(startMs, late, ttlMs, writeCall))]);
    const keeping = store?.keep(tokens, ttlMs, writeCall);
    if (keeping !== undefined) await keeping;
    return tokens;
  }

  async #write(set: Request): Promise<void> {
    assert(this.#keyLease !== undefined || set.version !== undefined, 'no write is unconditional');
    const { writes } = this.#deps.flights;
    const bytes = set.value?.length ?? 0;
    const turn = writes.enter(bytes);
    this.#isQueued = turn !== undefined;
    if (turn !== undefined) await turn;
    this.#isQueued = false;
    try {
      await (this.#keyLease?.fill(set) ?? this.#deps.store(set, this.owner.policy.writeCall));
    } finally {
      writes.leave(bytes);
    }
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
    this.#unlist();
    for (const waiter of waiters) waiter.wake(this.outcome as Outcome);
  }

  #unlist(): void {
    if (this.#table?.get(this.#id) === this) this.#table.delete(this.#id);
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
