/**
 * Argument and result types shared by the client and the embedded cache. The client returns
 * promises of the results that the embedded cache returns synchronously.
 */
import type { ConsistencyLevel } from './consistencyLevel.js';

declare global {
  /** Lets the client's types compile in a project that has neither the DOM's nor Node's. */
  interface AbortSignal {
    readonly aborted: boolean;
  }
}

/** A key of 1 to 65,535 bytes. A string is encoded as UTF-8. */
export type Key = string | Uint8Array;

/**
 * A time to live: milliseconds, or a string such as `'250ms'`, `'10s'`, `'5m'`, `'2h'` or `'7d'`.
 * It is rounded up to a millisecond and may be at most 34 years. `'never'` and `Infinity` mean no
 * expiry.
 */
export type Ttl = number | string;

/** A value with its metadata. */
export interface Meta<T> {
  readonly value: T;
  /** Increases with every write to the key. Pass it as `ifVersion` for compare-and-set. */
  readonly version: bigint;
  /** Remaining TTL in milliseconds; undefined if the item does not expire. */
  readonly ttlMs: number | undefined;
}

/** The concurrent values of a key. */
export interface Siblings<T> {
  /** In no meaningful order; empty if the key is absent or all its siblings are deletes. */
  readonly values: T[];
  /** Opaque and URL-safe. Pass it to `putSibling` for the same key to replace these values. */
  readonly context: string;
}

/** Expiry options; at most one may be given. By default an item does not expire. */
export interface Expiry {
  /** Time to live, counted from now. */
  readonly ttl?: Ttl | undefined;
  /** Absolute expiry time: a `Date` or Unix milliseconds. */
  readonly expiresAt?: Date | number | undefined;
}

/** Options of `set`. */
export interface SetOptions extends Expiry {
  /** Keep the expiry of an existing item. Excludes `ttl` and `expiresAt`. */
  readonly keepTtl?: boolean | undefined;
  /** Write only if the key is absent. Excludes `ifPresent` and `ifVersion`. */
  readonly ifAbsent?: boolean | undefined;
  /** Write only if the key exists. */
  readonly ifPresent?: boolean | undefined;
  /** Apply only if the item has this version (compare-and-set). */
  readonly ifVersion?: bigint | undefined;
}

/** Options of `setWithMeta`. */
export interface SetWithMetaOptions extends SetOptions {
  /** Return the previous value as `old`. */
  readonly returnOld?: boolean | undefined;
}

/** Why a write was not applied: the key `exists`, is `absent`, or has another `version`. */
export type FailedCondition = 'exists' | 'absent' | 'version';

/** The result of `setWithMeta`. */
export interface SetResult<T> {
  readonly stored: boolean;
  /** Why the value was not stored; undefined if it was. */
  readonly reason: FailedCondition | undefined;
  /** The version of the new item, or of the unchanged one; undefined if there is no item. */
  readonly version: bigint | undefined;
  /** Remaining TTL of that item in milliseconds; undefined if it does not expire. */
  readonly ttlMs: number | undefined;
  /** The previous value, if `returnOld` was set and the key existed. */
  readonly old: T | undefined;
}

/** Options of `del`. */
export interface DelOptions {
  /** Apply only if the item has this version (compare-and-set). */
  readonly ifVersion?: bigint | undefined;
}

/** Options of `delWithMeta`. */
export interface DelWithMetaOptions extends DelOptions {
  /** Return the previous value as `old`. */
  readonly returnOld?: boolean | undefined;
}

/** The result of `delWithMeta`. */
export interface DelResult<T> {
  readonly deleted: boolean;
  /** Why the key was not deleted; undefined if it was. */
  readonly reason: Exclude<FailedCondition, 'exists'> | undefined;
  /** The version of the deleted item, or of the unchanged one. */
  readonly version: bigint | undefined;
  /** The previous value, if `returnOld` was set and the key existed. */
  readonly old: T | undefined;
}

/** Options of `touch`. */
export interface TouchOptions {
  /** Apply only if the item has this version (compare-and-set). */
  readonly ifVersion?: bigint | undefined;
}

/** Options of `incr` and `decr`. The expiry applies only when the counter is created. */
export interface IncrOptions<P extends boolean = boolean> extends Expiry {
  /** The starting value of an absent counter, before the delta is added. Default: 0. */
  readonly initial?: number | bigint | undefined;
  /** Do not create an absent counter; the result is then undefined. */
  readonly ifPresent?: P | undefined;
}

/** The result type for a delta of type `D`: bigint for a bigint, otherwise number. */
export type Counter<D extends number | bigint> = D extends bigint ? bigint : number;

/** Adds `undefined` to a counter result if `ifPresent` may be true. */
export type Absent<P extends boolean> = true extends P ? undefined : never;

/** Options of `scan` and `scanBytes`. */
export interface ScanOptions {
  /** List only keys with this prefix. */
  readonly prefix?: Key | undefined;
  /** Approximate number of keys fetched per request, 1 to 10,000. Default: 100. */
  readonly pageSize?: number | undefined;
}

/** The options that a client's `scan` has besides. */
export interface MatchOptions {
  /** List only keys that match this glob pattern: `*`, `?`, `[a-z]`, and `\` to escape. */
  readonly match?: string | undefined;
  /**
   * Lists a key once for each node that has it. Set it to delete what is listed, because a replica
   * may still have a key that its master has evicted. Default: false.
   */
  readonly everyCopy?: boolean | undefined;
}

/** Options of `clear`. */
export interface ClearOptions {
  /** Deletes the keys of all databases, which needs the `admin` permission. Default: false. */
  readonly all?: boolean | undefined;
}

/** Options accepted by every call. A client option of the same name is the default. */
export interface CallOptions {
  /** Timeout of this call in milliseconds, including time spent queued. */
  readonly timeoutMs?: number | undefined;
  /** The consistency level: how many owners of the key must respond. */
  readonly level?: ConsistencyLevel | undefined;
  /** Whether a write may be resent, to any node, even if it may already have been applied. */
  readonly retryWrites?: boolean | undefined;
  /** With false, a read goes to a node even if the near cache has the key. */
  readonly nearCache?: boolean | undefined;
  /** Ends the wait: the call rejects with the signal's reason. A write may still be applied. */
  readonly signal?: AbortSignal | undefined;
}

type Unchanged = Date | RegExp | ArrayBuffer | ArrayBufferView;

type Converted<T> = T extends Unchanged
  ? T
  : T extends { toJSON(): infer Json }
    ? Json
    : T extends ReadonlyMap<infer K, infer V>
      ? Map<Stored<K>, Stored<V>>
      : T extends ReadonlySet<infer V>
        ? Set<Stored<V>>
        : { [Name in keyof T]: Stored<T[Name]> };

/** Whether a `toJSON` method occurs within the first levels of `T`. A type may contain itself. */
type HasToJson<T, Depth extends unknown[] = []> = Depth['length'] extends 6
  ? false
  : T extends Unchanged
    ? false
    : T extends { toJSON(): unknown }
      ? true
      : T extends ReadonlyMap<infer K, infer V>
        ? HasToJson<K | V, [...Depth, 0]>
        : T extends ReadonlySet<infer V> | readonly (infer V)[]
          ? HasToJson<V, [...Depth, 0]>
          : T extends object
            ? HasToJson<T[keyof T], [...Depth, 0]>
            : false;

/** The type that a stored `T` is read back as: an object with `toJSON` becomes its result. */
export type Stored<T> = 0 extends 1 & T ? T : true extends HasToJson<T> ? Converted<T> : T;

/** `Stored<T>`, unless the cache has the type `V` of a serializer or a namespace. */
export type ReadBack<V, T> = unknown extends V ? Stored<T> : T;
