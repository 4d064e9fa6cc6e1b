/** The client API of the strong keyspace, whose operations are linearizable. */
import { flattenPages } from '../base/flattenPages.js';
import { rejectOnThrow } from '../base/promises.js';
import type {
  Absent,
  Counter,
  DelOptions,
  IncrOptions,
  Key,
  Meta,
  SetResult,
  SetWithMetaOptions,
  TouchOptions,
  Ttl,
} from '../protocol/apiTypes.js';
import { checkOptions, optionNames } from '../protocol/arguments.js';
import type { Codec } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import {
  delRequest,
  getRequest,
  incrRequest,
  setRequest,
  touchRequest,
} from '../protocol/requestBuilders.js';
import { readApplied, readBigCounter, readCounter } from '../protocol/results.js';
import {
  type HeldLock,
  heldLockOf,
  readStrongPage,
  type StrongEntry,
  type StrongScanOptions,
  strongScanRequest,
} from '../protocol/strongScan.js';
import { readText } from '../protocol/text.js';
import {
  readTransaction,
  type Transaction,
  type TransactionResult,
  transactionRequest,
} from '../protocol/transactionBuilder.js';
import { FLAG_EXPIRY, NAMESPACE_STRONG } from '../protocol/wire.js';
import type { ReadResult } from './calls/singleCall.js';
import type { CallOptions } from './options.js';

/** Options of every strong call. There is no level, and a write is never sent twice. */
export type StrongCallOptions = Pick<CallOptions, 'timeoutMs' | 'signal'>;
export type StrongSetOptions = Omit<SetWithMetaOptions, 'expiresAt'> & StrongCallOptions;

/** Submits a request. `isIdempotent` allows sending it again although it may have run. */
export type SubmitCall = <T>(
  request: Request,
  read: ReadResult<T>,
  options: StrongCallOptions | undefined,
  isIdempotent: boolean,
) => Promise<T>;

const TXN_OPTIONS = optionNames<StrongCallOptions>({ timeoutMs: true, signal: true });

/**
 * A second keyspace, separate from the cache and replicated with Raft. Its keys are never evicted.
 * Every call takes effect at one instant between its start and its end, on whichever node it runs.
 * Calls that overlap in time may take effect in any order, also within one client.
 *
 * The methods work like those of `Client`. A request has at most 256 KiB. Without a majority they
 * reject with `UnavailableError` (not applied), or with an error whose `outcome` is `unknown`.
 * Writes that would exceed `--strong-memory` reject with `NoSpaceError`.
 */
export class StrongClient<V = unknown> {
  readonly #submit: SubmitCall;
  readonly #codec: Codec;

  constructor(submit: SubmitCall, codec: Codec) {
    this.#codec = codec;
    this.#submit = submit;
  }

  /** Resolves to the value of `key`, or undefined if it does not exist. */
  get<T extends V = V>(key: Key, options?: StrongCallOptions): Promise<T | undefined> {
    return this.#call(() => getRequest(key, false, options), this.#codec.readGet<T>, options, true);
  }

  /** Resolves to `{ value, version, ttlMs }`, or undefined. `ttlMs` may be a second too high. */
  getWithMeta<T extends V = V>(
    key: Key,
    options?: StrongCallOptions,
  ): Promise<Meta<T> | undefined> {
    const read = this.#codec.readGetWithMeta<T>;
    return this.#call(() => getRequest(key, true, options), read, options, true);
  }

  /** Resolves to false if `ifAbsent`, `ifPresent` or `ifVersion` was not met. */
  set(key: Key, value: V, options?: Omit<StrongSetOptions, 'returnOld'>): Promise<boolean> {
    const build = (): Request => setRequest(key, this.#codec.encode(value), options);
    return this.#call(build, readApplied, options);
  }

  /** Like `set`, but resolves to `{ stored, reason, version, ttlMs, old }`. */
  setWithMeta<T extends V = V>(
    key: Key,
    value: V,
    options?: StrongSetOptions,
  ): Promise<SetResult<T>> {
    const build = (): Request => setRequest(key, this.#codec.encode(value), options, true);
    return this.#call(build, this.#codec.readSetWithMeta<T>, options);
  }

  /** Resolves to false if the key was absent or `ifVersion` did not match. */
  del(key: Key, options?: DelOptions & StrongCallOptions): Promise<boolean> {
    return this.#call(() => delRequest(key, options), readApplied, options);
  }

  /** Sets the TTL, or removes it with `'never'`. Resolves to false like `del`. */
  touch(key: Key, ttl: Ttl, options?: TouchOptions & StrongCallOptions): Promise<boolean> {
    return this.#call(() => touchRequest(key, ttl, options), readApplied, options);
  }

  /** Adds `delta` (default 1) to a 64-bit counter, and resolves to the new value. */
  incr<D extends number | bigint = number, P extends boolean = false>(
    key: Key,
    delta?: D,
    options?: Omit<IncrOptions<P>, 'expiresAt'> & StrongCallOptions,
  ): Promise<Counter<D> | Absent<P>> {
    const read = typeof delta === 'bigint' ? readBigCounter : readCounter;
    const build = (): Request => incrRequest(key, delta ?? 1, options);
    return this.#call(build, read as ReadResult<Counter<D> | Absent<P>>, options);
  }

  /**
   * Atomically evaluates `compare`, and runs `onSuccess` if all comparisons hold, otherwise
   * `onFailure`. All keys must be in one slot, as those with the same `{tag}` are, or it rejects
   * with `CrossSlotError`. If an `incr` fails, or the results have more than 4 MiB of values
   * (`TooLargeError`), the call rejects and nothing is changed.
   */
  txn(transaction: Transaction<V>, options?: StrongCallOptions): Promise<TransactionResult<V>> {
    const build = (): Request => {
      checkOptions(options, TXN_OPTIONS);
      return transactionRequest(transaction, this.#codec);
    };
    const read: ReadResult<TransactionResult> = (response) =>
      readTransaction(response, this.#codec);
    return this.#call(build, read as ReadResult<TransactionResult<V>>, options);
  }

  /**
   * Iterates over the keys, without locks, in no particular order. A key that exists throughout the
   * scan is returned exactly once. `timeoutMs` applies to each page. Invalid UTF-8 becomes U+FFFD.
   */
  scan(options?: StrongScanOptions & StrongCallOptions): AsyncGenerator<string, void, undefined> {
    return flattenPages(this.#pages('keys', options, ({ key }) => readText(key)));
  }

  /** Like `scan`, but yields keys as bytes. */
  scanBytes(
    options?: StrongScanOptions & StrongCallOptions,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    return flattenPages(this.#pages('keys', options, ({ key }) => key));
  }

  /** Like `scan`, but yields the locks that are held, with their holders and waiters. */
  locks(
    options?: StrongScanOptions & StrongCallOptions,
  ): AsyncGenerator<HeldLock, void, undefined> {
    return flattenPages(this.#pages('locks', options, heldLockOf));
  }

  async *#pages<T>(
    kind: 'keys' | 'locks',
    options: (StrongScanOptions & StrongCallOptions) | undefined,
    convert: (entry: StrongEntry) => T,
  ): AsyncGenerator<T[], void, undefined> {
    let cursor = 0n;
    do {
      const build = (): Request => strongScanRequest(kind, options ?? {}, cursor);
      const page = await this.#call(build, readStrongPage, options, true);
      cursor = page.cursor;
      yield page.entries.map(convert);
    } while (cursor !== 0n);
  }

  #call<T>(
    build: () => Request,
    read: ReadResult<T>,
    options: StrongCallOptions | undefined,
    isIdempotent = false,
  ): Promise<T> {
    return rejectOnThrow(() => {
      const request = build();
      const { level, retryWrites } = (options ?? {}) as CallOptions;
      if (level !== undefined || retryWrites !== undefined)
        throw new InvalidArgumentError('level and retryWrites do not apply to strong keys');
      if ((request.flags ?? 0) & FLAG_EXPIRY)
        throw new InvalidArgumentError(
          'strong keys do not depend on clocks: give a ttl, not a date',
        );
      request.namespace = NAMESPACE_STRONG;
      return this.#submit(request, read, options, isIdempotent);
    });
  }
}
