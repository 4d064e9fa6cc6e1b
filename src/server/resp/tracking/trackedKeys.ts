/**
 * The keys that a thread's clients may have cached. They are stored keys, as Latin-1.
 *
 * The change stream reports neither expiry nor eviction. So the first read of a key is preceded by
 * a *probe* for its version and TTL, and the keys that exist are *peeked* at in turn.
 */
import { SharedPool } from '../../../base/sharedPool.js';
import { MIB } from '../../../base/sizes.js';
import type { Timer, Timers } from '../../../base/timers.js';
import type { ResponseCallback } from '../../../pipeline/localClient.js';
import { CHANGE_SET } from '../../../protocol/changes.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { STATUS } from '../../../protocol/status.js';

export interface Change {
  readonly kind: number;
  readonly key: string;
  readonly version: bigint;
}

export interface Reader {
  /** The user of a `SharedPool`. */
  readonly user: string | null;
  /** The table maintains these two. The oldest key comes first. */
  readonly keys: Set<string>;
  keyBytes: number;
  /** The key is no longer tracked. Without a `change`, it is gone or there was no room for it. */
  onInvalid(key: string, change?: Change): void;
}

export interface TrackedKeysDeps {
  readonly timers: Timers;
  /** Asks the key's master for its metadata, without counting as an access. */
  readonly peek: (key: string, callback: ResponseCallback) => void;
  readonly maxBytes?: number;
  /** Gets the number of keys, and their number for all readers together. */
  readonly onResize?: (keys: number, items: number) => void;
}

interface Entry {
  readonly key: string;
  readonly readers: Set<Reader>;
  /** The result of the probe: `ABSENT`, or a version that no reader's copy is older than. */
  version: bigint | undefined;
  expiry: Timer | undefined;
}

const MAX_THREAD_BYTES = 64 * MIB;
const CONNECTION_SHARE = 1 / 2;
/** The approximate memory of an entry with its timer, besides the key. */
export const ENTRY_BYTES = 640;
const ABSENT = 0n;
/** Timers cannot wait much longer. An early invalidation costs only a miss. */
const MAX_EXPIRY_MS = 2 ** 30;
/** A peek can see a write before the stream reports it, and it may be a NOLOOP reader's own. */
export const STREAM_LAG_MS = 500;
/** One `sweep` peeks at this many new keys, and at as many others. */
const PEEKS_PER_SWEEP = 500;

export class TrackedKeys {
  readonly #deps: TrackedKeysDeps;
  readonly #pool: SharedPool;
  readonly #maxReaderBytes: number;
  readonly #entries = new Map<string, Entry>();
  /** The keys that were just written, and whose TTL is unknown. */
  readonly #written = new Set<Entry>();
  /** The keys that exist, in the order of their next peeks. */
  readonly #present = new Set<Entry>();
  #peeks = 0;
  #items = 0;

  constructor(deps: TrackedKeysDeps) {
    const { maxBytes = MAX_THREAD_BYTES } = deps;
    this.#deps = deps;
    this.#pool = new SharedPool(maxBytes);
    this.#maxReaderBytes = CONNECTION_SHARE * maxBytes;
  }

  /** Must precede the read. If it returns a callback, that must get the response to a probe. */
  read(reader: Reader, key: string): ResponseCallback | undefined {
    for (const oldest of reader.keys) {
      if (this.#hasRoom(reader, key)) break;
      this.remove(reader, oldest);
      reader.onInvalid(oldest);
    }
    if (!this.#hasRoom(reader, key)) {
      reader.onInvalid(key);
      return undefined;
    }
    const entry = this.#add(reader, key);
    if (entry.version !== undefined) return undefined;
    return (response) => this.#onProbe(entry, response);
  }

  /** Tracks a key from a change on. Returns false if there is no room. */
  follow(reader: Reader, { kind, key }: Change): boolean {
    if (!this.#hasRoom(reader, key)) return false;
    const entry = this.#add(reader, key);
    if (kind === CHANGE_SET && entry.version === undefined) this.#written.add(entry);
    return true;
  }

  #hasRoom({ user, keys, keyBytes }: Reader, key: string): boolean {
    const bytes = ENTRY_BYTES + key.length;
    if (keys.has(key)) return true;
    return keyBytes + bytes <= this.#maxReaderBytes && this.#pool.hasRoom(user, bytes);
  }

  #add(reader: Reader, key: string): Entry {
    let entry = this.#entries.get(key);
    if (entry === undefined) {
      entry = { key, readers: new Set(), version: undefined, expiry: undefined };
      this.#entries.set(key, entry);
    }
    if (!reader.keys.has(key)) this.#charge(reader, key, 1);
    reader.keys.add(entry.key);
    entry.readers.add(reader);
    return entry;
  }

  #charge(reader: Reader, key: string, sign: 1 | -1): void {
    const bytes = sign * (ENTRY_BYTES + key.length);
    reader.keyBytes += bytes;
    this.#pool.add(reader.user, bytes);
    this.#items += sign;
    this.#deps.onResize?.(this.#entries.size, this.#items);
  }

  /** Returns false if the reader did not have the key. */
  remove(reader: Reader, key: string): boolean {
    if (!reader.keys.delete(key)) return false;
    const entry = this.#entries.get(key) as Entry;
    entry.readers.delete(reader);
    if (entry.readers.size === 0) {
      entry.expiry?.cancel();
      this.#entries.delete(key);
      this.#written.delete(entry);
      this.#present.delete(entry);
    }
    this.#charge(reader, key, -1);
    return true;
  }

  removeAll(reader: Reader): void {
    for (const key of reader.keys) this.remove(reader, key);
  }

  onChange(change: Change): void {
    const entry = this.#entries.get(change.key);
    if (entry === undefined) return;
    // The stream lags, and each owner reports the write that the readers have already seen.
    const isKnown = change.kind === CHANGE_SET && change.version <= (entry.version ?? ABSENT);
    if (!isKnown) this.#invalidate(entry, change);
  }

  #invalidate({ key, readers }: Entry, change?: Change): void {
    const all = [...readers];
    for (const reader of all) this.remove(reader, key);
    for (const reader of all) reader.onInvalid(key, change);
  }

  #onProbe(entry: Entry, response: ResponseReader | undefined): void {
    if (entry.readers.size === 0) return;
    const version = response?.status === STATUS.NOT_FOUND ? ABSENT : versionIn(response);
    entry.version ??= version;
    // Concurrent probes can differ, and the change between them may have been taken as known.
    if (version === undefined || version !== entry.version) this.#invalidate(entry);
    else if (version !== ABSENT) this.#onPresent(entry, response?.ttlMs());
  }

  #onPresent(entry: Entry, ttlMs: number | undefined): void {
    this.#present.add(entry);
    if (ttlMs === undefined || entry.expiry !== undefined) return;
    const delayMs = Math.min(ttlMs + 1, MAX_EXPIRY_MS);
    entry.expiry = this.#deps.timers.after(delayMs, () => this.#invalidate(entry)).unref();
  }

  /** Peeks at some keys, unless a slow node still owes many responses. */
  sweep(): void {
    if (this.#peeks > 2 * PEEKS_PER_SWEEP) return;
    for (const queue of [this.#written, this.#present]) {
      let count = Math.min(queue.size, PEEKS_PER_SWEEP);
      for (const entry of queue) {
        if (count-- === 0) break;
        queue.delete(entry);
        this.#peek(entry);
      }
    }
  }

  #peek(entry: Entry): void {
    this.#peeks++;
    this.#deps.peek(entry.key, (response) => {
      this.#peeks--;
      if (entry.readers.size === 0) return;
      const version = versionIn(response);
      if (version !== undefined && version === (entry.version ?? version))
        this.#onPresent(entry, response?.ttlMs());
      else this.#deps.timers.after(STREAM_LAG_MS, () => this.#invalidate(entry)).unref();
    });
  }
}

function versionIn(response: ResponseReader | undefined): bigint | undefined {
  return response?.status === STATUS.OK ? response.version() : undefined;
}
