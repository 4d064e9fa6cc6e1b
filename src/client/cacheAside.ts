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
import type { Key, Meta } from '../protocol/apiTypes.js';
import type { Codec } from '../protocol/codec.js';
import { OrlopError, TimeoutError } from '../protocol/errors.js';
import type { LeaseResult } from '../protocol/leaseRequests.js';
import type { Request } from '../protocol/request.js';
import { delRequest, metaRequest, setRequest } from '../protocol/requestBuilders.js';
import { readExists } from '../protocol/results.js';
import type { TaggedEntry, TagSnapshot } from '../protocol/taggedEntry.js';
import { textBytes } from '../protocol/text.js';
import { checkValue } from '../protocol/value.js';
import { OP_SET } from '../protocol/wire.js';
import type { EventListener } from './events.js';
import type { Loader, LoadPolicy } from './getOrSetOptions.js';
import {
  awaitLease,
  HeldLease,
  type LeaseDeps,
  type LeaseRequest,
  replaceByLease,
  tryLease,
} from './leases.js';
import type { CallOptions } from './options.js';
import { entryOf, type Tags, withTags } from './tags.js';
import { type Tracer, traced } from './tracing.js';

export interface CacheAsideDeps extends LeaseDeps {
  readonly random: Random;
  readonly tracer?: Tracer | undefined;
  /** Fails fast, like `submit`. */
  readonly tags: Tags;
  readonly emit: EventListener;
  /** Fails fast, like `submit`. */
  get(key: Key, options: CallOptions, codec: Codec): Promise<Meta<unknown> | undefined>;
  /** The number of the latest call of `getOrSet`. */
  lastCall(): number;
}

export interface Load {
  readonly key: Key;
  readonly codec: Codec;
  readonly policy: LoadPolicy;
  readonly load: Loader;
}

export type Outcome = ({ readonly value: unknown } | { readonly error: unknown }) & {
  /** The latest call that had begun when the read or load behind this outcome began. */
  readonly lastCall: number;
  /** Whether the attempt's first read gave the value. */
  readonly isHit?: boolean;
};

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
  found: 'hit' | 'miss' | 'stale' = 'miss';
  readonly #deps: CacheAsideDeps;
  readonly #key: Key;
  readonly #codec: Codec;
  readonly #policy: LoadPolicy;
  readonly #load: Loader;
  readonly #onVoid: () => void;
  /** The latest call when the loader began, or until then when the attempt began. */
  #lastCall: number;

  /** `onVoid` is called if the running load cannot be stored any more. */
  constructor(deps: CacheAsideDeps, load: Load, onVoid: (lastCall: number) => void) {
    this.#deps = deps;
    this.#key = load.key;
    this.#codec = load.codec;
    this.#policy = load.policy;
    this.#load = load.load;
    this.#lastCall = deps.lastCall();
    this.#onVoid = () => onVoid(this.#lastCall);
  }

  /** Never rejects. */
  async run(): Promise<Outcome> {
    const lastCall = this.#lastCall;
    try {
      const found = await this.#get(this.#policy.call);
      if (found === undefined) return await this.#loadWithoutStoring();
      const entry = found.response;
      if (entry === undefined) return await this.#loadMissing();
      const { staleMs, revalidateMs } = this.#policy;
      const staleForMs = staleMs - (entry.ttlMs ?? Number.POSITIVE_INFINITY);
      this.found = staleForMs > 0 ? 'stale' : 'hit';
      if (staleForMs > revalidateMs) return await this.#refreshOrKeep(entry.version);
      if (staleForMs > 0) this.#refreshInBackground(entry.version).catch((e) => this.#report(e));
      return { value: entry.value, lastCall, isHit: true };
    } catch (error) {
      return { error, lastCall: this.#lastCall };
    }
  }

  /** By default from a node: a near cache may not know of another client's refresh yet. */
  #get(
    call: CallOptions = { ...this.#policy.call, nearCache: false },
  ): Promise<{ response: Meta<unknown> | undefined } | undefined> {
    const { tags } = this.#policy;
    return ignoreOutage(
      tags.length === 0
        ? this.#deps.get(this.#key, call, this.#codec)
        : this.#deps.tags.getWithMeta(this.#key, this.#codec, { ...call, tags }),
    );
  }

  /** Runs the loader. `prepare` gets its value; if that throws, the load counts as failed. */
  async #runLoader(prepare: (value: unknown) => void): Promise<Outcome> {
    const lastCall = this.#deps.lastCall();
    this.#lastCall = lastCall;
    const { hardMs } = this.#policy;
    const controller = new AbortController();
    let fail: (error: Error) => void = ignore;
    const timer = this.#deps.timers.after(hardMs, () => {
      const error = new TimeoutError(`the loader exceeded its hardTimeout of ${hardMs} ms`);
      fail(error);
      controller.abort(error);
    });
    const load = (): Promise<unknown> =>
      new Promise((resolve, reject) => {
        fail = reject;
        Promise.resolve(this.#load({ signal: controller.signal })).then(resolve, reject);
      });
    try {
      const value = await traced(this.#deps.tracer, 'load', this.#key, load);
      prepare(value);
      return { value, lastCall };
    } catch (error) {
      return { error, lastCall };
    } finally {
      timer.cancel();
    }
  }

  #loadWithoutStoring(): Promise<Outcome> {
    return this.#runLoader((value) => {
      // Whether a value is refused must not depend on the cache's health.
      if (value !== undefined) checkValue(this.#codec.encode(value));
    });
  }

  /** Like `awaitLease`, but an invalidated entry counts as missing. Undefined if it gave up. */
  async #awaitValidOrLease(
    lease: LeaseRequest<Meta<TaggedEntry>>,
  ): Promise<LeaseResult<unknown> | undefined> {
    const { tags, call } = this.#policy;
    let replaces: bigint | undefined;
    for (let replaced = 0; replaced <= MAX_REPLACED; replaced++) {
      const result = await awaitLease(this.#deps, { ...lease, replaces });
      if (result.kind !== 'value') return result;
      const { value, version } = result.entry;
      const hasAllTags = tags.every((tag) => value.tags.has(tag));
      if (hasAllTags && (await this.#deps.tags.isCurrent(value.tags, call)))
        return { kind: 'value', entry: this.#codec.decodeStored(value) };
      replaces = version;
    }
    return undefined;
  }

  /** Reads the tag tokens. Call it before the loader, so that a later invalidation counts. */
  async #snapshot(held: HeldLease | undefined): Promise<TagSnapshot | undefined> {
    const { tags, call } = this.#policy;
    const snapshot = (await ignoreOutage(this.#deps.tags.snapshot(tags, call)))?.response;
    this.#keepWhileCurrent(held, snapshot);
    return snapshot;
  }

  #keepWhileCurrent(held: HeldLease | undefined, tags: TagSnapshot | undefined): void {
    if (tags?.size) held?.keepWhile(() => this.#deps.tags.isCurrent(tags, this.#policy.call));
  }

  async #loadMissing(): Promise<Outcome> {
    const { leaseMs, call } = this.#policy;
    const lease = { key: this.#key, leaseMs, call, read: entryOf };
    const lastCall = this.#deps.lastCall();
    const result = (await ignoreOutage(this.#awaitValidOrLease(lease)))?.response;
    if (result?.kind === 'value') return { value: result.entry, lastCall };
    if (result?.kind !== 'granted') return this.#loadWithoutStoring();
    const held = new HeldLease(this.#deps, lease, result.version, this.#onVoid);
    let write: Request | undefined;
    try {
      const tags = await this.#snapshot(held);
      if (tags === undefined) return await this.#loadWithoutStoring();
      return await this.#runLoader((value) => {
        if (value !== undefined) write = this.#setRequest(value, tags);
      });
    } finally {
      await this.#awaitWrite(held.end(write));
    }
  }

  /** The caller has a value by now, so a failed write is only reported. */
  #awaitWrite(write: Promise<unknown>): Promise<boolean> {
    return this.#settlesWithin(
      write.catch((error) => this.#report(error)),
      STORE_WAIT_MS,
    );
  }

  #report(error: unknown): void {
    this.#deps.emit({ type: 'storeFailed', key: this.#key, error: error as OrlopError });
  }

  #settlesWithin(task: Promise<unknown>, limitMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const timer = this.#deps.timers.after(limitMs, () => resolve(false));
      const settle = (): void => {
        timer.cancel();
        resolve(true);
      };
      task.then(settle, settle);
    });
  }

  #setRequest(value: unknown, tags: TagSnapshot, ifVersion?: bigint): Request {
    const options = { ...this.#policy.expiry(this.#deps.random), ifVersion };
    return withTags(setRequest(this.#key, this.#codec.encode(value), options), tags);
  }

  #refreshLease(): LeaseRequest {
    const { leaseMs, call } = this.#policy;
    const key =
      typeof this.#key === 'string'
        ? this.#key + REFRESH_SUFFIX
        : Uint8Array.from([...this.#key, ...textBytes(REFRESH_SUFFIX)]);
    return { key, leaseMs, call, read: ignore };
  }

  async #refreshInBackground(version: bigint): Promise<void> {
    const result = await tryLease(this.#deps, this.#refreshLease());
    if (result.kind === 'granted') await this.#refresh(version, result.version);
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
    let write: Request | undefined;
    let failureMark: Request | undefined;
    let timer: Timer | undefined;
    let keyLease: Promise<HeldLease | undefined> | undefined;
    try {
      const readMs = this.#deps.clock.monotonicMs();
      const stale = (await this.#get())?.response;
      if (stale?.version !== version) return undefined;
      const tags = await this.#snapshot(held);
      if (tags === undefined) return undefined;
      timer = this.#beforeExpiry(readMs + (stale.ttlMs ?? Number.POSITIVE_INFINITY), () => {
        keyLease = this.#leaseKey(version, tags);
      });
      held?.keepWhile(async () => (await keyLease) !== undefined || this.#hasVersion(version));
      const outcome = await this.#runLoader((value) => {
        write =
          value === undefined
            ? delRequest(this.#key, { ifVersion: version })
            : this.#setRequest(value, tags, version);
      });
      if ('error' in outcome && retryMs > 0)
        failureMark = setRequest(lease.key, '', { ttl: retryMs });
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
    write: Request | undefined,
    keyLease: Promise<HeldLease | undefined> | undefined,
  ): Promise<void> {
    const held = keyLease && (await keyLease);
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

/** Resolves to undefined if the call fails, but rethrows a refusal. */
async function ignoreOutage<T>(call: Promise<T>): Promise<{ response: T } | undefined> {
  try {
    return { response: await call };
  } catch (error) {
    if (error instanceof OrlopError && REFUSALS.has(error.code)) throw error;
    return undefined;
  }
}
