/** What `getOrSet` needs from a client or an in-process cache. */
import type { Random } from '../base/random.js';
import type { CallOptions, Key } from '../protocol/apiTypes.js';
import { OrlopError } from '../protocol/errors.js';
import type { TagSnapshot } from '../protocol/taggedEntry.js';
import type { BatchScope } from './batchScope.js';
import type { Counters, Found } from './counters.js';
import type { Entry } from './entry.js';
import type { Flights } from './flights.js';
import type { LeaseDeps } from './leases.js';
import type { MissPredictor } from './missPredictor.js';

/** The tags of a cache. Its requests fail fast, like those of `LeaseDeps.submit`. */
export interface TagStore {
  /** Reads an entry, unless it lacks one of `tags` or one of its own has been invalidated. */
  find(key: Key, tags: readonly string[], options: CallOptions): Promise<Entry | undefined>;
  /** Whether none of the tags has been invalidated since the snapshot. */
  isCurrent(tags: TagSnapshot, options: CallOptions): Promise<boolean>;
  /** The tags then outlast an entry with `ttlMs`. */
  snapshotBeforeLoad(
    tags: readonly string[],
    ttlMs: number,
    options: CallOptions,
  ): Promise<TagSnapshot>;
  /** Like a snapshot that was taken at the monotonic time `sinceMs`. */
  snapshotAt(
    sinceMs: number,
    tags: readonly string[],
    ttlMs: number,
    options: CallOptions,
  ): Promise<TagSnapshot>;
  /** Makes the tags outlast an entry with `ttlMs`. Undefined if they are known to. */
  keep(tags: TagSnapshot, ttlMs: number, options: CallOptions): Promise<unknown> | undefined;
}

export interface LoadDeps extends LeaseDeps {
  readonly random: Random;
  readonly counters: Counters;
  readonly flights: Flights;
  readonly batchScope: BatchScope;
  readonly misses: MissPredictor;
  /** Without it, tags are refused. */
  readonly tags?: TagStore | undefined;
  /** Runs a loader in a span. That of a batch has no key. */
  readonly trace?: (<T>(key: Key | undefined, load: () => Promise<T>) => Promise<T>) | undefined;
  /** A caller has got a value that could not be stored or refreshed. */
  onStoreFailed(key: Key, error: OrlopError): void;
}

/** Gets the result of a call's first read, for its span. */
export type Trace = { found?: Found } | undefined;

export function countFound({ misses, counters }: LoadDeps, found: Found, trace: Trace): void {
  if (found !== 'miss') misses.recordHit();
  if (trace !== undefined) trace.found = found;
  counters.countFound(found);
}

/** The codes of errors that do not pass by themselves. Hidden, they would disable the cache. */
const REFUSALS = new Set([
  ...['INVALID_ARGUMENT', 'BAD_VALUE', 'WRONG_TYPE', 'TOO_LARGE'],
  ...['UNAUTHENTICATED', 'FORBIDDEN', 'BAD_NAMESPACE', 'BAD_REQUEST'],
  ...['UNSUPPORTED', 'UNSUPPORTED_VERSION'],
]);

/** An outage of the cache never fails a `getOrSet`, but a refusal does. */
export const isRefusal = (error: unknown): boolean =>
  error instanceof OrlopError && REFUSALS.has(error.code);

export function rethrowRefusal(error: unknown): undefined {
  if (isRefusal(error)) throw error;
  return undefined;
}
