/**
 * The keys that a thread's clients may have cached. They are stored keys, as Latin-1.
 *
 * A key is tracked after its read, so a change may have passed in between. And the change stream
 * reports neither expiry nor eviction. So the first read of a version is followed by a *peek* at
 * the key's version and TTL, and the keys that exist are peeked at in turn.
 */
import { coalesce } from '../../../base/coalesce.js';
import { SharedPool } from '../../../base/sharedPool.js';
import type { Timer, Timers } from '../../../base/timers.js';
import { MAX_TABLE_BYTES } from '../../../config/processBudget.js';
import type { ResponseCallback } from '../../../pipeline/sessions/localClient.js';
import { CHANGE_DELETE, CHANGE_SET } from '../../../protocol/changes.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { STATUS } from '../../../protocol/status.js';

export interface Change {
  readonly kind: number;
  readonly key: string;
  readonly version: bigint;
  /** The change was inferred from a peek. A delete then has the last version known before. */
  readonly isInferred?: boolean;
}

export interface Reader {
  /** The user of a `SharedPool`. */
  readonly user: string | null;
  /**
   * The table maintains these two. Each key has the version of the copy, and the oldest is first.
   */
  readonly keys: Map<string, bigint>;
  keyBytes: number;
  /** For any change of a tracked key, also one that the reader has seen. */
  onChange(change: Change): void;
  /** The key is no longer tracked: there was no room for it, or it could not be checked. */
  onDropped(key: string): void;
}

export interface TrackedKeysDeps {
  readonly timers: Timers;
  /** Asks the key's master for its metadata, without counting as an access. */
  readonly peek: (key: string, callback: ResponseCallback) => void;
  readonly maxBytes?: number | undefined;
  /** Gets the number of keys, and their number for all readers together. */
  readonly onResize?: (keys: number, items: number) => void;
}

interface Entry {
  readonly key: string;
  readonly readers: Set<Reader>;
  /** The highest version that is known to have been stored. */
  newest: bigint;
  /** A version that needs no further peek when it is read, because no change has followed it. */
  checked: bigint | undefined;
  expiry: Timer | undefined;
}

const CONNECTION_SHARE = 1 / 2;
/** The approximate memory of an entry with its timer, besides the key. */
export const ENTRY_BYTES = 1024;
export const ABSENT = 0n;
/** Lower than any real version, so that every change invalidates the copy. */
const OUTDATED = 1n;
/** Timers cannot wait much longer. An early invalidation costs only a miss. */
const MAX_EXPIRY_MS = 2 ** 30;
/** One `sweep` peeks at this many new keys, and at as many others. */
const PEEKS_PER_SWEEP = 500;

/** Whether a copy with this version already reflects the change. The stream lags behind reads. */
export function hasSeen(copy: bigint, { kind, version }: Change): boolean {
  return kind === CHANGE_SET ? version <= copy : copy === ABSENT || version < copy;
}

export class TrackedKeys {
  readonly #deps: TrackedKeysDeps;
  readonly #pool: SharedPool;
  readonly #maxReaderBytes: number;
  readonly #entries = new Map<string, Entry>();
  /** The keys that were just read, and may have changed since. */
  readonly #read = new Set<Entry>();
  /** The keys that were just written, and whose TTL is unknown. */
  readonly #written = new Set<Entry>();
  /** The keys that exist, in the order of their next peeks. */
  readonly #present = new Set<Entry>();
  readonly #peekSoon: () => void;
  #peeks = 0;
  #items = 0;

  constructor(deps: TrackedKeysDeps) {
    const { maxBytes = MAX_TABLE_BYTES } = deps;
    this.#deps = deps;
    this.#pool = new SharedPool(maxBytes);
    this.#maxReaderBytes = CONNECTION_SHARE * maxBytes;
    this.#peekSoon = coalesce(deps.timers, () =>
      this.#peekAt(this.#read, PEEKS_PER_SWEEP - this.#peeks),
    );
  }

  /** Tracks a key whose read has found `version`. */
  read(reader: Reader, key: string, version: bigint): void {
    for (const oldest of reader.keys.keys()) {
      if (this.#hasRoom(reader, key)) break;
      this.remove(reader, oldest);
      reader.onDropped(oldest);
    }
    if (!this.#hasRoom(reader, key)) {
      reader.onDropped(key);
      return;
    }
    // The client may keep the results of both reads, such as two fields of a hash.
    const earlier = reader.keys.get(key) ?? version;
    const oldest = earlier < version ? earlier : version;
    const entry = this.#add(reader, key, earlier === version ? version : oldest || OUTDATED);
    if (entry.checked === version) return;
    this.#recheck(entry, version, this.#read);
    entry.checked = version;
    this.#peekSoon();
  }

  /** Keeps a key tracked through a change, or starts to, if there is room. */
  follow(reader: Reader, change: Change): void {
    const { kind, key } = change;
    if (!this.#hasRoom(reader, key)) return;
    const copy = kind === CHANGE_SET ? reader.keys.get(key) || OUTDATED : ABSENT;
    this.#note(this.#add(reader, key, copy), change);
  }

  #hasRoom({ user, keys, keyBytes }: Reader, key: string): boolean {
    const bytes = ENTRY_BYTES + key.length;
    if (keys.has(key)) return true;
    return keyBytes + bytes <= this.#maxReaderBytes && this.#pool.hasRoom(user, bytes);
  }

  #add(reader: Reader, key: string, copy: bigint): Entry {
    let entry = this.#entries.get(key);
    if (entry === undefined) {
      entry = { key, readers: new Set(), newest: ABSENT, checked: undefined, expiry: undefined };
      this.#entries.set(key, entry);
    }
    if (!reader.keys.has(key)) this.#charge(reader, key, 1);
    reader.keys.set(entry.key, copy);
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

  remove(reader: Reader, key: string): void {
    if (!reader.keys.delete(key)) return;
    const entry = this.#entries.get(key) as Entry;
    entry.readers.delete(reader);
    if (entry.readers.size === 0) {
      entry.expiry?.cancel();
      this.#entries.delete(key);
      for (const queue of [this.#read, this.#written, this.#present]) queue.delete(entry);
    }
    this.#charge(reader, key, -1);
  }

  removeAll(reader: Reader): void {
    for (const key of reader.keys.keys()) this.remove(reader, key);
  }

  onChange(change: Change): void {
    const entry = this.#entries.get(change.key);
    if (entry === undefined) return;
    this.#note(entry, change);
    for (const reader of entry.readers) reader.onChange(change);
  }

  #note(entry: Entry, change: Change): void {
    if (entry.checked !== undefined && hasSeen(entry.checked, change)) return;
    entry.checked = undefined;
    if (change.kind === CHANGE_SET) this.#recheck(entry, change.version, this.#written);
  }

  #recheck(entry: Entry, version: bigint, queue: Set<Entry>): void {
    if (version > entry.newest) entry.newest = version;
    entry.expiry?.cancel();
    queue.add(entry);
  }

  /** Peeks at some keys, unless a slow node still owes many responses. */
  sweep(): void {
    if (this.#peeks > 2 * PEEKS_PER_SWEEP) return;
    for (const queue of [this.#written, this.#present]) this.#peekAt(queue, PEEKS_PER_SWEEP);
  }

  #peekAt(queue: Set<Entry>, limit: number): void {
    let count = Math.min(queue.size, limit);
    for (const entry of queue) {
      if (count-- <= 0) break;
      const { newest } = entry;
      queue.delete(entry);
      this.#peeks++;
      this.#deps.peek(entry.key, (response) => {
        this.#peeks--;
        if (this.#read.size > 0) this.#peekSoon();
        if (entry.readers.size > 0) this.#onPeek(entry, newest, response);
      });
    }
  }

  #onPeek(entry: Entry, newest: bigint, response: ResponseReader | undefined): void {
    const { key } = entry;
    const infer = (kind: number, version: bigint): void =>
      this.onChange({ kind, key, version, isInferred: true });
    if (response?.status === STATUS.NOT_FOUND) infer(CHANGE_DELETE, newest);
    else if (response?.status === STATUS.OK) {
      const version = response.version() as bigint;
      const ttlMs = response.ttlMs();
      infer(CHANGE_SET, version);
      if (entry.readers.size === 0) return;
      // The peek has been overtaken by a write, whose TTL may differ.
      if (version < entry.newest) return void this.#written.add(entry);
      this.#written.delete(entry);
      this.#present.add(entry);
      entry.expiry?.cancel();
      if (ttlMs === undefined) return;
      const delayMs = Math.min(ttlMs + 1, MAX_EXPIRY_MS);
      entry.expiry = this.#deps.timers.after(delayMs, () => infer(CHANGE_DELETE, version)).unref();
    } else {
      for (const reader of entry.readers) {
        this.remove(reader, key);
        reader.onDropped(key);
      }
    }
  }
}
