/**
 * One attempt of `getOrSet`: reads the key, and runs the loader if no other client does. A cache
 * failure never fails it.
 *
 * A missing key is loaded under its lease. A stale value must stay readable while it is refreshed,
 * so that lease is on a companion key, and the new value is written if the version is unchanged.
 */

import { ignore } from '../base/ignore.js';
import type { Random } from '../base/random.js';
import type { Key, Meta } from '../protocol/apiTypes.js';
import type { Codec } from '../protocol/codec.js';
import { InvalidArgumentError, SerializerMismatchError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import { delRequest, setRequest } from '../protocol/requestBuilders.js';
import type { TaggedEntry, TagSnapshot } from '../protocol/taggedEntry.js';
import { textBytes } from '../protocol/text.js';
import { checkValue } from '../protocol/value.js';
import type { LoadPolicy } from './getOrSetOptions.js';
import {
  awaitLease,
  fillRequest,
  type LeaseDeps,
  type LeaseRequest,
  type LeaseResult,
  releaseLease,
  tryLease,
} from './leases.js';
import type { CallOptions } from './options.js';
import { decodeEntry, entryOf, type Tags, withTags } from './tags.js';

export interface CacheAsideDeps extends LeaseDeps {
  readonly random: Random;
  /** Fails fast, like `submit`. */
  readonly tags: Tags;
  /** Fails fast, like `submit`. */
  get(key: Key, options: CallOptions, codec: Codec): Promise<Meta<unknown> | undefined>;
}

export interface Load {
  readonly key: Key;
  readonly codec: Codec;
  readonly policy: LoadPolicy;
  readonly load: () => unknown;
}

/** A suffix keeps the companion key under the prefixes that the client's roles allow. */
const REFRESH_SUFFIX = ':orlop-refresh';
/** How many invalidated entries an attempt tries to replace, before it loads without storing. */
const MAX_REPLACED = 4;
/** How long a caller waits for the write of its value, which then continues in the background. */
const STORE_WAIT_MS = 250;

export class CacheAside {
  readonly #deps: CacheAsideDeps;
  readonly #key: Key;
  readonly #codec: Codec;
  readonly #policy: LoadPolicy;
  readonly #load: () => unknown;
  readonly #onLoad: () => void;

  /** `onLoad` is called when the result starts to depend on this attempt's loader. */
  constructor(deps: CacheAsideDeps, { key, codec, policy, load }: Load, onLoad: () => void) {
    this.#deps = deps;
    this.#key = key;
    this.#codec = codec;
    this.#policy = policy;
    this.#load = load;
    this.#onLoad = onLoad;
  }

  async run(): Promise<unknown> {
    const found = await this.#get(this.#policy.call);
    if (found === undefined) return this.#loadWithoutStoring();
    const entry = found.response;
    if (entry === undefined) return this.#loadMissing();
    const { staleMs, revalidateMs } = this.#policy;
    const staleForMs = staleMs - (entry.ttlMs ?? Number.POSITIVE_INFINITY);
    if (staleForMs > revalidateMs) return this.#refreshOrKeep(entry.version);
    if (staleForMs > 0) this.#refreshInBackground(entry.version).catch(ignore);
    return entry.value;
  }

  /** By default from a node: a near cache may not know of another client's refresh yet. */
  #get(
    call: CallOptions = { ...this.#policy.call, nearCache: false },
  ): Promise<{ response: Meta<unknown> | undefined } | undefined> {
    const { tags } = this.#policy;
    return ignoreCacheFailure(
      tags.length === 0
        ? this.#deps.get(this.#key, call, this.#codec)
        : this.#deps.tags.getWithMeta(this.#key, this.#codec, { ...call, tags }),
    );
  }

  async #loadWithoutStoring(): Promise<unknown> {
    this.#onLoad();
    const value = await this.#load();
    // Whether a value is refused must not depend on the cache's health.
    if (value !== undefined) checkValue(this.#codec.encode(value));
    return value;
  }

  /** Like `awaitLease`, but an invalidated entry counts as missing. Undefined if it gave up. */
  async #awaitValidOrLease(lease: LeaseRequest): Promise<LeaseResult | undefined> {
    const { tags, call } = this.#policy;
    let replaces: bigint | undefined;
    for (let replaced = 0; replaced <= MAX_REPLACED; replaced++) {
      const result = await awaitLease(this.#deps, { ...lease, replaces });
      if (result.kind !== 'value') return result;
      const entry = result.entry as Meta<TaggedEntry>;
      if (await this.#deps.tags.isValid(entry.value, tags, call))
        return { kind: 'value', entry: { ...entry, value: decodeEntry(entry.value, this.#codec) } };
      replaces = entry.version;
    }
    return undefined;
  }

  /** Reads the tag tokens. Call it before the loader, so that a later invalidation counts. */
  async #snapshot(): Promise<TagSnapshot | undefined> {
    const { tags, call } = this.#policy;
    return (await ignoreCacheFailure(this.#deps.tags.snapshot(tags, call)))?.response;
  }

  async #loadMissing(): Promise<unknown> {
    const { leaseMs, call } = this.#policy;
    const lease = { key: this.#key, leaseMs, call, read: entryOf };
    const result = (await ignoreCacheFailure(this.#awaitValidOrLease(lease)))?.response;
    if (result?.kind === 'value') return result.entry?.value;
    if (result?.kind !== 'granted') return this.#loadWithoutStoring();
    let fill: Request | undefined;
    try {
      const tags = await this.#snapshot();
      if (tags === undefined) return await this.#loadWithoutStoring();
      this.#onLoad();
      const value = await this.#load();
      if (value !== undefined) fill = fillRequest(this.#setRequest(value, tags), result.version);
      return value;
    } finally {
      await this.#awaitBriefly(this.#fillOrRelease(lease, result.version, fill));
    }
  }

  async #fillOrRelease(lease: LeaseRequest, version: bigint, fill?: Request): Promise<void> {
    let isSettled = false;
    try {
      isSettled = fill !== undefined && (await this.#store(fill));
    } finally {
      if (!isSettled) await releaseLease(this.#deps, lease, version);
    }
  }

  #awaitBriefly(write: Promise<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const timer = this.#deps.timers.after(STORE_WAIT_MS, () => resolve(undefined));
      write.finally(() => timer.cancel()).then(resolve, reject);
    });
  }

  #setRequest(value: unknown, tags: TagSnapshot, ifVersion?: bigint): Request {
    const options = { ...this.#policy.expiry(this.#deps.random), ifVersion };
    return withTags(setRequest(this.#key, this.#codec.encode(value), options, false), tags);
  }

  /** Resolves to whether the node executed the write, even if its condition failed. */
  async #store(request: Request): Promise<boolean> {
    return (await ignoreCacheFailure(this.#deps.store(request, this.#policy.call))) !== undefined;
  }

  #refreshLease(): LeaseRequest {
    const { leaseMs, call } = this.#policy;
    const key =
      typeof this.#key === 'string'
        ? this.#key + REFRESH_SUFFIX
        : Uint8Array.from([...this.#key, ...textBytes(REFRESH_SUFFIX)]);
    return { key, leaseMs, call, read: ignore };
  }

  /** If the loader fails the lease is kept, so that the source is asked once per lease time. */
  async #refreshInBackground(version: bigint): Promise<void> {
    const lease = this.#refreshLease();
    const result = await tryLease(this.#deps, lease);
    if (result.kind !== 'granted') return;
    await this.#refresh(version);
    await releaseLease(this.#deps, lease, result.version);
  }

  /** Waits for a refresh. If it fails, resolves to the old value, provided that still exists. */
  async #refreshOrKeep(version: bigint): Promise<unknown> {
    const lease = this.#refreshLease();
    const result = await awaitLease(this.#deps, lease).catch(ignore);
    let failure: { error: unknown } | undefined;
    try {
      const refreshed =
        result?.kind === 'held' ? undefined : await this.#refresh(version, this.#onLoad);
      if (refreshed !== undefined) return refreshed.value;
    } catch (error) {
      failure = { error };
    } finally {
      if (result?.kind === 'granted')
        await this.#awaitBriefly(releaseLease(this.#deps, lease, result.version));
    }
    const entry = (await this.#get())?.response;
    if (entry !== undefined) return entry.value;
    if (failure !== undefined) throw failure.error;
    return this.#loadMissing();
  }

  /** Replaces the value of `version`. Resolves to undefined if another client was first. */
  async #refresh(version: bigint, onLoad?: () => void): Promise<{ value: unknown } | undefined> {
    if ((await this.#get())?.response?.version !== version) return undefined;
    const tags = await this.#snapshot();
    if (tags === undefined) return undefined;
    onLoad?.();
    const value = await this.#load();
    const write =
      value === undefined
        ? delRequest(this.#key, { ifVersion: version }, false)
        : this.#setRequest(value, tags, version);
    await this.#awaitBriefly(this.#store(write));
    return { value };
  }
}

/** Resolves to undefined if the call fails, but rethrows errors in the caller's arguments. */
async function ignoreCacheFailure<T>(call: Promise<T>): Promise<{ response: T } | undefined> {
  try {
    return { response: await call };
  } catch (error) {
    if (error instanceof InvalidArgumentError || error instanceof SerializerMismatchError)
      throw error;
    return undefined;
  }
}
