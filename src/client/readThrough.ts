/**
 * Reading through the cache: what is not there is made, once for all who ask this client for it at
 * the same time, and stored. A cache that does not answer costs its deadline, never the value. What
 * is being made when this client changes its key may be old: nobody joins it any more, and it is
 * not stored. Each caller has a value of its own, as if it had come from the cache.
 */
import { checkOptions } from '../protocol/arguments.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { checkKey, EXPIRY_OPTIONS, setRequest } from '../protocol/requests.js';
import { readText } from '../protocol/text.js';
import { decodeValue, encodeValue, encodingOf } from '../protocol/value.js';
import type { Expiry, Key } from '../protocol/verbs.js';
import type { Batch } from './batchCall.js';
import type { CallOptions, Client } from './client.js';

/** How `getOrSet` reads, and for how long it stores. */
export type GetOrSetOptions = Expiry & CallOptions;

/** What has been in the making for so long may never end: the next who asks makes it, too. */
const AGAIN_MS = 30_000;

/** Names a key; bytes that are text are called like that. */
function nameOf(key: Key): string {
  if (typeof key === 'string') return key;
  const text = readText(key);
  // No text that is a key has half of a surrogate pair.
  return text.includes('\ufffd') ? `\ud800${key.join()}` : text;
}

/** A value on its way to all who asked for it. */
interface Run {
  readonly value: Promise<unknown>;
  /** Adds an attempt; the first that ends settles `value`. */
  readonly race: (attempt: Promise<unknown>) => void;
  /** From when on another attempt is made, on the monotonic clock. */
  againMs: number;
  /** Its key was changed since it began, or it has ended. */
  outdated: boolean;
  /** Makes copies of it for those who joined. */
  copy?: () => unknown;
}

/** Of one client; see the top of this file. */
export class ReadThrough {
  readonly #cache: Pick<Client, 'get' | 'set'>;
  readonly #monotonicMs: () => number;
  readonly #runs = new Map<string, Run>();

  /** `cache` does not tell of what is set here. */
  constructor(cache: Pick<Client, 'get' | 'set'>, monotonicMs: () => number) {
    this.#monotonicMs = monotonicMs;
    this.#cache = cache;
  }

  /** The value of a key, or else what `make` returns; rejects when that fails. */
  async read(key: Key, make: () => unknown, options: GetOrSetOptions = {}): Promise<unknown> {
    checkOptions(options, EXPIRY_OPTIONS);
    if (typeof make !== 'function') {
      throw new InvalidArgumentError('what is not there has to be made by a function');
    }
    // An expiry that makes no sense is refused before anything is made.
    setRequest(key, '', options, false);
    const name = nameOf(key);
    const begun = this.#runs.get(name);
    const run = begun ?? this.#begin(name);
    const nowMs = this.#monotonicMs();
    if (nowMs >= run.againMs) {
      run.againMs = nowMs + AGAIN_MS;
      run.race(this.#read(run, key, make, options));
    }
    if (begun === undefined) return run.value;
    const value = await run.value;
    run.copy ??= copierOf(value);
    return run.copy();
  }

  #begin(name: string): Run {
    let race: Run['race'] = () => {};
    const value = new Promise((resolve, reject) => {
      race = (attempt) => void attempt.then(resolve, reject);
    }).finally(() => {
      if (this.#runs.get(name) === run) this.#forget(name);
    });
    const run: Run = { value, race, againMs: 0, outdated: false };
    this.#runs.set(name, run);
    return run;
  }

  async #read(run: Run, key: Key, make: () => unknown, options: GetOrSetOptions): Promise<unknown> {
    const { ttl, expiresAt, ...call } = options;
    const found = await spared(this.#cache.get(key, call));
    if (found?.response !== undefined) return found.response;
    const value = await make();
    // Who could not be asked is not waited for again; whoever stored a value meanwhile keeps it.
    if (found !== undefined && value !== undefined && !run.outdated) {
      await spared(this.#cache.set(key, value, { ...call, ttl, expiresAt, ifAbsent: true }));
    }
    return value;
  }

  /** The program changes a key, or all. */
  changed(key: Key | undefined): void {
    if (this.#runs.size === 0) return;
    const names = key === undefined ? [...this.#runs.keys()] : [nameOf(key)];
    for (const name of names) this.#forget(name);
  }

  #forget(name: string): void {
    const run = this.#runs.get(name);
    if (run === undefined) return;
    run.outdated = true;
    this.#runs.delete(name);
  }

  /** The program changes many keys. Throws `InvalidArgumentError` for what is none. */
  changedMany(batch: Batch<unknown>): void {
    if (this.#runs.size === 0) return;
    for (let place = 0; place < batch.count; place++) this.changed(checkKey(batch.keyAt(place)));
  }
}

/** Gives a value as it comes back from the cache, another one each time. */
function copierOf(value: unknown): () => unknown {
  if (typeof value !== 'object' || value === null) return () => value;
  const encoding = encodingOf(value);
  const bytes = encodeValue(value, encoding) as Uint8Array;
  return () => decodeValue(bytes, 0, bytes.length, encoding);
}

/** What the cache answers, or undefined when it fails; the program's own mistakes are thrown. */
async function spared<T>(call: Promise<T>): Promise<{ response: T } | undefined> {
  try {
    return { response: await call };
  } catch (error) {
    if (error instanceof InvalidArgumentError) throw error;
    return undefined;
  }
}
