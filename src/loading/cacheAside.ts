/**
 * One attempt of `getOrSet`: reads the key, and runs the loader if no other client does. An outage
 * of the cache never fails it, but a refusal does.
 *
 * A missing key is loaded under its lease. A stale value must stay readable while it is refreshed,
 * so that lease is on a companion key, and the new value is written if the version is unchanged.
 * If the value is about to expire meanwhile, the refresh replaces it with a lease of the key.
 * A failed refresh fills the companion key for `retryDelay`, so that no client gets its lease.
 */

import { ignore } from '../base/ignore.js';
import type { Random } from '../base/random.js';
import type { Timer } from '../base/timers.js';
import type { CallOptions, Key, Meta } from '../protocol/apiTypes.js';
import type { Codec } from '../protocol/codec.js';
import { OrlopError, TimeoutError } from '../protocol/errors.js';
import type { LeaseResult } from '../protocol/leaseRequests.js';
import type { Request } from '../protocol/request.js';
import { delRequest, getRequest, metaRequest, setRequest } from '../protocol/requestBuilders.js';
import { readExists } from '../protocol/results.js';
import type { TaggedEntry, TagSnapshot } from '../protocol/taggedEntry.js';
import { textBytes } from '../protocol/text.js';
import type { StoredValue } from '../protocol/typedValue.js';
import { encodeValue, encodingOf, PackedValue } from '../protocol/value.js';
import { OP_SET } from '../protocol/wire.js';
import type { Counters, Found } from './counters.js';
import { entryOf, NO_TAGS, readEntry, withTags } from './entry.js';
import {
  awaitLease,
  discardLease,
  HeldLease,
  type LeaseDeps,
  type LeaseRequest,
  replaceByLease,
  tryLease,
  waitForHolder,
} from './leases.js';
import { type Loader, LoaderRun } from './loadContext.js';
import type { MissPredictor } from './missPredictor.js';
import { expiryOf, type LoadPolicy } from './options.js';

/** The tags of a cache. Its requests fail fast, like those of `LeaseDeps.submit`. */
export interface TagStore {
  /** Reads an entry, unless it lacks one of `tags` or one of its own has been invalidated. */
  lookUp(
    key: Key,
    tags: readonly string[],
    options: CallOptions,
  ): Promise<Meta<TaggedEntry> | undefined>;
  /** Whether none of the tags has been invalidated since the snapshot. */
  isCurrent(tags: TagSnapshot, options: CallOptions): Promise<boolean>;
  snapshotBeforeLoad(tags: readonly string[], options: CallOptions): Promise<TagSnapshot>;
  /** Like a snapshot that was taken at the monotonic time `sinceMs`. */
  snapshotAt(sinceMs: number, tags: readonly string[], options: CallOptions): Promise<TagSnapshot>;
}

export interface CacheAsideDeps extends LeaseDeps {
  readonly random: Random;
  readonly counters: Counters;
  /** Without it, tags are refused, and so is a tagged entry. */
  readonly tags?: TagStore | undefined;
  /** Runs a loader in a span. That of a batch has no key. */
  readonly trace?: (<T>(key: Key | undefined, load: () => Promise<T>) => Promise<T>) | undefined;
  /** A caller has got a value that could not be stored or refreshed. */
  onStoreFailed(key: Key, error: OrlopError): void;
  /** The number of the latest call of `getOrSet`. */
  lastCall(): number;
  readonly misses: MissPredictor;
  /** Whether a needless lease would cost only its request. Without it, none is sent early. */
  readonly mayLeaseEarly?: (() => boolean) | undefined;
}

export interface Load {
  readonly key: Key;
  readonly codec: Codec;
  readonly policy: LoadPolicy;
  readonly load: Loader;
  /**
   * Only for a key of a batch, which counts and traces its loader by itself. Called, possibly more
   * than once, when the attempt has ended or waits for another caller.
   */
  readonly onNoLoad?: (() => void) | undefined;
}

/** A value in the form in which it is stored. A string needs no encoding yet. */
type Encoded = string | StoredValue;

export type Outcome = ({ readonly value: Encoded | undefined } | { readonly error: unknown }) & {
  /** The latest call that had begun when the read or load behind this outcome began. */
  readonly lastCall: number;
  /** Whether the attempt's first read gave the value. */
  readonly isHit?: boolean;
  /** The run of the loader that gave the value. */
  readonly run?: LoaderRun;
};

/** Is told how an attempt goes. */
export interface AttemptListener {
  /** The running load cannot be stored any more. `lastCall` is like that of an outcome. */
  onVoid(lastCall: number): void;
  /** Called once, and never before `start` has returned. */
  onOutcome(outcome: Outcome): void;
}

type Entry = Meta<TaggedEntry>;
/** The write of a loaded value, if there is one. It is a promise only if it needs tokens. */
type Write = Request | undefined | Promise<Request | undefined>;

/** A suffix keeps the companion key under the prefixes that the client's roles allow. */
const REFRESH_SUFFIX = ':orlop-refresh';
/** How many invalidated entries an attempt tries to replace, before it loads without storing. */
const MAX_REPLACED = 4;
/** How long a caller waits for the write of its value, which then continues in the background. */
const STORE_WAIT_MS = 250;
/** How long before its expiry a stale value makes way for the lease of its refresh, at most. */
const EXPIRY_MARGIN_MS = 250;
/** The codes of errors that do not pass by themselves. Hidden, they would disable the cache. */
const REFUSALS = new Set([
  ...['INVALID_ARGUMENT', 'SERIALIZER_MISMATCH', 'BAD_VALUE', 'WRONG_TYPE', 'TOO_LARGE'],
  ...['UNAUTHENTICATED', 'FORBIDDEN', 'BAD_NAMESPACE', 'BAD_REQUEST'],
  ...['UNSUPPORTED', 'UNSUPPORTED_VERSION'],
]);

export class CacheAside {
  /** The result of the first read. */
  found: Found = 'miss';
  readonly #deps: CacheAsideDeps;
  readonly #key: Key;
  readonly #policy: LoadPolicy;
  readonly #load: Load;
  readonly #listener: AttemptListener;
  /** The latest call when the loader began, or until then when the attempt began. */
  #lastCall: number;
  /** The tags of the entry that is being replaced. The loader is likely to add them again. */
  #formerTags = NO_TAGS;
  /** The request for the lease that was sent along with the first read, until it is used. */
  #earlyLease: Promise<LeaseResult<Entry>> | undefined;

  constructor(deps: CacheAsideDeps, load: Load, listener: AttemptListener) {
    this.#deps = deps;
    this.#key = load.key;
    this.#policy = load.policy;
    this.#load = load;
    this.#lastCall = deps.lastCall();
    this.#listener = listener;
  }

  /** The least `lastCall` of its outcome. */
  get lastCall(): number {
    return this.#lastCall;
  }

  get #onVoid(): () => void {
    return () => this.#listener.onVoid(this.#lastCall);
  }

  /** It is no async function, so that a hit needs no promise besides that of its read. */
  start(): void {
    let reading: Promise<Entry | undefined>;
    try {
      reading = this.#lookUp(this.#policy.call);
      this.#leaseEarly();
    } catch (error) {
      void Promise.resolve().then(() => this.#fail(error));
      return;
    }
    reading.then(
      (entry) => (entry === undefined ? this.#endWith(this.#loadMissing()) : this.#onFound(entry)),
      (error) => {
        this.#discardEarlyLease();
        if (isRefusal(error)) this.#fail(error);
        else this.#endWith(this.#runLoader());
      },
    );
  }

  #onFound({ value, version, ttlMs }: Entry): void {
    this.#discardEarlyLease();
    this.#deps.misses.recordHit();
    const { staleMs, revalidateMs } = this.#policy;
    const staleForMs = staleMs - (ttlMs ?? Number.POSITIVE_INFINITY);
    this.found = staleForMs > 0 ? 'stale' : 'hit';
    const hit = { value, lastCall: this.#lastCall, isHit: true };
    if (staleForMs > revalidateMs) this.#endWith(this.#refreshOrKeep(version));
    else if (staleForMs <= 0) this.#end(hit);
    else {
      void this.#refreshInBackground(version);
      this.#listener.onOutcome(hit);
    }
  }

  #endWith(outcome: Promise<Outcome>): void {
    outcome.then(
      (it) => this.#end(it),
      (error) => this.#fail(error),
    );
  }

  #fail(error: unknown): void {
    this.#discardEarlyLease();
    this.#end({ error, lastCall: this.#lastCall });
  }

  #end(outcome: Outcome): void {
    this.#load.onNoLoad?.();
    this.#listener.onOutcome(outcome);
  }

  #leaseEarly(): void {
    const deps = this.#deps;
    if (!deps.misses.expectsMiss || deps.mayLeaseEarly?.() !== true) return;
    this.#earlyLease = tryLease(deps, this.#lease());
    // It may fail before the read has a response.
    this.#earlyLease.catch(ignore);
  }

  #discardEarlyLease(): void {
    if (this.#earlyLease !== undefined) discardLease(this.#deps, this.#lease(), this.#earlyLease);
    this.#earlyLease = undefined;
  }

  /** The lease of the key itself. */
  #lease(replaces?: bigint): LeaseRequest<Entry> {
    const { leaseMs, call } = this.#policy;
    return { key: this.#key, leaseMs, call, read: entryOf, replaces, onWait: this.#load.onNoLoad };
  }

  #lookUp(call: CallOptions): Promise<Entry | undefined> {
    const deps = this.#deps;
    return (
      deps.tags?.lookUp(this.#key, this.#policy.tags, call) ??
      deps.submit(getRequest(this.#key, true), readEntry, call)
    );
  }

  /** Reads from a node, because a near cache may not know of another client's refresh yet. */
  #get(): Promise<{ response: Entry | undefined } | undefined> {
    return ignoreOutage(this.#lookUp({ ...this.#policy.call, nearCache: false }));
  }

  /** A value that cannot be encoded fails the load, whether or not it would have been stored. */
  async #runLoader(): Promise<Outcome> {
    const { clock, timers, counters, tags, trace } = this.#deps;
    const lastCall = this.#deps.lastCall();
    this.#lastCall = lastCall;
    const { hardMs } = this.#policy;
    const run = new LoaderRun(clock, tags && this.#policy.tags);
    const isAlone = this.#load.onNoLoad === undefined;
    let fail: (error: Error) => void = ignore;
    const timer = timers.after(hardMs, () => {
      const error = new TimeoutError(`the loader exceeded its hardTimeout of ${hardMs} ms`);
      fail(error);
      run.abort(error);
    });
    const load = (): Promise<unknown> =>
      new Promise((resolve, reject) => {
        fail = reject;
        Promise.resolve(this.#load.load(run)).then(resolve, reject);
      });
    let outcome: Outcome;
    try {
      const value = await (isAlone && trace ? trace(this.#key, load) : load());
      outcome = { value: encode(value, this.#load.codec), lastCall, run };
    } catch (error) {
      outcome = { error, lastCall };
    }
    timer.cancel();
    if (isAlone) counters.countLoad(clock.monotonicMs() - run.startMs, 'error' in outcome);
    return outcome;
  }

  /** Like `awaitLease`, but an invalidated entry counts as missing. Undefined if it gave up. */
  async #awaitValidOrLease(): Promise<LeaseResult<Entry> | undefined> {
    let replaces: bigint | undefined;
    for (let replaced = 0; replaced <= MAX_REPLACED; replaced++) {
      const lease = this.#lease(replaces);
      const early = this.#earlyLease;
      this.#earlyLease = undefined;
      let result = early && (await early);
      // An early request may have passed a delete that the read has waited for.
      if (result === undefined || result.kind === 'value')
        result = await tryLease(this.#deps, lease);
      if (result.kind === 'held') result = await waitForHolder(this.#deps, lease, result);
      if (result.kind !== 'value') return result;
      const { tags } = result.entry.value;
      const hasAllTags = this.#policy.tags.every((tag) => tags.has(tag));
      if (hasAllTags && (await this.#isCurrent(tags))) return result;
      this.#formerTags = tags;
      replaces = result.entry.version;
    }
    return undefined;
  }

  async #isCurrent(tags: TagSnapshot): Promise<boolean> {
    return tags.size === 0 || (await this.#deps.tags?.isCurrent(tags, this.#policy.call)) === true;
  }

  get #needsTokens(): boolean {
    return this.#policy.tags.length + this.#formerTags.size > 0;
  }

  /** Reads the tag tokens. Call it before the loader, so that a later invalidation counts. */
  async #snapshot(held: HeldLease | undefined): Promise<TagSnapshot | undefined> {
    const { tags, call } = this.#policy;
    const store = this.#deps.tags;
    if (store === undefined || !this.#needsTokens) return NO_TAGS;
    const all = [...new Set([...tags, ...this.#formerTags.keys()])];
    const tokens = (await ignoreOutage(store.snapshotBeforeLoad(all, call)))?.response;
    if (tokens === undefined) return undefined;
    this.#keepWhileCurrent(held, tokens);
    return tokens;
  }

  /** Only the call's own tags count, because the loader may drop a former one. */
  #keepWhileCurrent(held: HeldLease | undefined, tokens: TagSnapshot): void {
    const { tags } = this.#policy;
    if (tags.length > 0) held?.keepWhile(() => this.#isCurrent(tokensOf(tags, tokens)));
  }

  async #loadMissing(): Promise<Outcome> {
    const lastCall = this.#deps.lastCall();
    let result: LeaseResult<Entry> | undefined;
    try {
      result = await this.#awaitValidOrLease();
    } catch (error) {
      rethrowRefusal(error);
    }
    if (result?.kind === 'value') return { value: result.entry.value, lastCall };
    if (result?.kind !== 'granted') return this.#runLoader();
    this.#deps.misses.recordLoad();
    const held = new HeldLease(this.#deps, this.#lease(), result.version, this.#onVoid);
    let write: Write;
    try {
      const tags = this.#needsTokens ? await this.#snapshot(held) : NO_TAGS;
      const outcome = await this.#runLoader();
      if (tags !== undefined) write = this.#setRequest(outcome, tags);
      return outcome;
    } finally {
      const ending =
        write instanceof Promise ? write.then((set) => held.end(set)) : held.end(write);
      await this.#awaitWrite(ending);
    }
  }

  /** The caller has a value by now, so a failed write is only reported. */
  #awaitWrite(write: Promise<unknown>): Promise<boolean> {
    return this.#settlesWithin(write, STORE_WAIT_MS, (error) => this.#report(error));
  }

  #report(error: unknown): undefined {
    this.#deps.onStoreFailed(this.#key, error as OrlopError);
  }

  #settlesWithin(
    task: Promise<unknown>,
    limitMs: number,
    onError: (error: unknown) => void = ignore,
  ): Promise<boolean> {
    return new Promise((resolve) => {
      const timer = this.#deps.timers.after(limitMs, () => resolve(false));
      const settle = (): void => {
        timer.cancel();
        resolve(true);
      };
      task.then(settle, (error) => {
        onError(error);
        settle();
      });
    });
  }

  /**
   * The write of a loaded value, if it is to be stored. `known` are the tokens from before the
   * load. Never throws or rejects.
   */
  #setRequest(outcome: Outcome, known: TagSnapshot, ifVersion?: bigint): Write {
    if ('error' in outcome) return undefined;
    const { value, run } = outcome;
    if (value === undefined || run === undefined || run.isSkipped) return undefined;
    try {
      const { ttl, expiresAt } = expiryOf(this.#policy, this.#deps.random, run.ttlMs);
      const packed =
        typeof value === 'string' ? value : new PackedValue(value.value, value.encoding);
      const set = setRequest(this.#key, packed, { ttl, expiresAt, ifVersion });
      if (!run.tags?.length) return set;
      return this.#snapshotOfRun(run.tags, run, known)
        .then((tokens) => withTags(set, tokens))
        .catch((error) => this.#report(error));
    } catch (error) {
      return this.#report(error);
    }
  }

  async #snapshotOfRun(tags: readonly string[], run: LoaderRun, known: TagSnapshot) {
    const tokens = tokensOf(tags, known);
    const late = tags.filter((tag) => !known.has(tag));
    if (late.length === 0) return tokens;
    const added = await this.#deps.tags?.snapshotAt(run.startMs, late, this.#policy.call);
    return new Map([...tokens, ...(added ?? [])]);
  }

  #refreshLease(): LeaseRequest {
    const { leaseMs, call } = this.#policy;
    const key =
      typeof this.#key === 'string'
        ? this.#key + REFRESH_SUFFIX
        : Uint8Array.from([...this.#key, ...textBytes(REFRESH_SUFFIX)]);
    return { key, leaseMs, call, read: ignore, onWait: this.#load.onNoLoad };
  }

  async #refreshInBackground(version: bigint): Promise<void> {
    try {
      const result = await tryLease(this.#deps, this.#refreshLease());
      if (result.kind === 'granted') await this.#refresh(version, result.version);
    } catch (error) {
      this.#report(error);
    } finally {
      this.#load.onNoLoad?.();
    }
  }

  /** Waits for a refresh. If it fails or is slow, gives the old value if that still exists. */
  async #refreshOrKeep(version: bigint): Promise<Outcome> {
    const { clock } = this.#deps;
    const softEndMs = clock.monotonicMs() + this.#policy.softMs;
    const lease = await ignoreOutage(awaitLease(this.#deps, this.#refreshLease(), softEndMs));
    let refresh: Promise<Outcome | undefined> | undefined;
    // Without a lease there is no soft limit, or each call would leave another load running.
    if (lease === undefined) refresh = this.#refresh(version, undefined);
    else if (lease.response.kind === 'granted') {
      refresh = this.#refresh(version, lease.response.version);
      const leftMs = Math.max(0, Math.ceil(softEndMs - clock.monotonicMs()));
      const isSlow = Number.isFinite(leftMs) && !(await this.#settlesWithin(refresh, leftMs));
      const kept = isSlow ? await this.#readAgain() : undefined;
      if (kept !== undefined) {
        refresh.catch((error) => this.#report(error));
        return kept;
      }
    }
    const refreshed = await refresh;
    if (refreshed !== undefined && 'value' in refreshed) return refreshed;
    return (await this.#readAgain()) ?? refreshed ?? this.#loadMissing();
  }

  /** A stale value is read again before it is served, since it may have been deleted meanwhile. */
  async #readAgain(): Promise<Outcome | undefined> {
    const lastCall = this.#deps.lastCall();
    const entry = (await this.#get())?.response;
    return entry && { value: entry.value, lastCall };
  }

  /** Replaces the value of `version`. Resolves to undefined if another client was first. */
  async #refresh(version: bigint, leaseVersion: bigint | undefined): Promise<Outcome | undefined> {
    const { retryMs } = this.#policy;
    const lease = this.#refreshLease();
    const held =
      leaseVersion === undefined
        ? undefined
        : new HeldLease(this.#deps, lease, leaseVersion, this.#onVoid);
    let write: Promise<Request | undefined> | undefined;
    let failureMark: Request | undefined;
    let timer: Timer | undefined;
    let keyLease: Promise<HeldLease | undefined> | undefined;
    try {
      const readMs = this.#deps.clock.monotonicMs();
      const stale = (await this.#get())?.response;
      if (stale?.version !== version) return undefined;
      this.#formerTags = stale.value.tags;
      const tags = await this.#snapshot(held);
      if (tags === undefined) return undefined;
      timer = this.#beforeExpiry(readMs + (stale.ttlMs ?? Number.POSITIVE_INFINITY), () => {
        keyLease = this.#leaseKey(version, tags);
      });
      held?.keepWhile(async () => (await keyLease) !== undefined || this.#hasVersion(version));
      const outcome = await this.#runLoader();
      if ('value' in outcome) {
        const remove = delRequest(this.#key, { ifVersion: version });
        const prepared = this.#setRequest(outcome, tags, version);
        write = Promise.resolve(prepared).then((set) => set ?? remove);
      } else if (retryMs > 0) failureMark = setRequest(lease.key, '', { ttl: retryMs });
      return outcome;
    } finally {
      timer?.cancel();
      const stored = this.#storeRefresh(write, keyLease);
      await this.#awaitWrite(stored.finally(() => held?.end(failureMark)));
    }
  }

  /** Runs `task` shortly before the monotonic time `expiryMs`, if a load can last that long. */
  #beforeExpiry(expiryMs: number, task: () => void): Timer | undefined {
    const { clock, timers } = this.#deps;
    const { staleMs, hardMs } = this.#policy;
    const delayMs = expiryMs - Math.min(EXPIRY_MARGIN_MS, staleMs / 10) - clock.monotonicMs();
    return delayMs < hardMs ? timers.after(Math.max(0, Math.floor(delayMs)), task) : undefined;
  }

  /** Once the value has expired, only a lease can tell whether the key was deleted too. */
  async #leaseKey(version: bigint, tags: TagSnapshot): Promise<HeldLease | undefined> {
    const lease = { ...this.#refreshLease(), key: this.#key };
    const held = await replaceByLease(this.#deps, lease, version, this.#onVoid);
    this.#keepWhileCurrent(held, tags);
    return held;
  }

  async #storeRefresh(
    prepared: Promise<Request | undefined> | undefined,
    keyLease: Promise<HeldLease | undefined> | undefined,
  ): Promise<void> {
    const [write, held] = await Promise.all([prepared, keyLease]);
    if (held !== undefined) await held.end(write?.opcode === OP_SET ? write : undefined);
    else if (write !== undefined) await this.#deps.store(write, this.#policy.call);
  }

  #hasVersion(version: bigint): Promise<boolean> {
    return this.#deps.submit(
      metaRequest(this.#key),
      (response) => readExists(response) && response.version() === version,
      this.#policy.call,
    );
  }
}

const tokensOf = (tags: readonly string[], tokens: TagSnapshot): TagSnapshot =>
  new Map([...tokens].filter(([tag]) => tags.includes(tag)));

/** Throws `InvalidArgumentError` for a value that the codec refuses. */
function encode(value: unknown, codec: Codec): Encoded | undefined {
  if (value === undefined) return undefined;
  const prepared = codec.encode(value);
  const encoding = encodingOf(prepared);
  const encoded = encodeValue(prepared, encoding);
  return typeof encoded === 'string' ? encoded : { value: encoded, encoding };
}

/** Resolves to undefined if the call fails, but rethrows a refusal. */
function ignoreOutage<T>(call: Promise<T>): Promise<{ response: T } | undefined> {
  return call.then(asResponse, rethrowRefusal);
}

const asResponse = <T>(response: T): { response: T } => ({ response });

const isRefusal = (error: unknown): boolean =>
  error instanceof OrlopError && REFUSALS.has(error.code);

function rethrowRefusal(error: unknown): undefined {
  if (isRefusal(error)) throw error;
  return undefined;
}
