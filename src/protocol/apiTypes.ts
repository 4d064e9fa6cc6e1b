/**
 * Argument and result types shared by the client and the embedded cache. The client returns
 * promises of the results that the embedded cache returns synchronously.
 */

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

/** Options of `clear`. */
export interface ClearOptions {
  /** Deletes the keys of all databases, which needs the `admin` permission. Default: false. */
  readonly all?: boolean | undefined;
}
