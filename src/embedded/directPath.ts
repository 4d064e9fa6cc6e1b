/**
 * The direct path of `get` and `set`: keys and values are written straight into the lane's memory
 * and the core is called as a function, without frames or responses. `assembly/exec/directCalls.ts`
 * describes the calls. A call that may wait or fail is left to the `SyncExecutor`, so that each
 * error has one source.
 */

import type { Clock } from '../base/clock.js';
import { prefixLength } from '../base/databases.js';
import type { Key } from '../protocol/apiTypes.js';
import { taggedValueAt } from '../protocol/taggedEntry.js';
import { readAscii } from '../protocol/text.js';
import { type Decode, decodeValue } from '../protocol/value.js';
import { ENCODING_UTF8, MAX_KEY_BYTES, TYPE_TAGGED } from '../protocol/wire.js';
import type { Lane } from '../store/lane.js';
import type { Store } from '../store/store.js';
import { InboxWriter } from './inboxWriter.js';

/** Results of `DirectPath.find` that are no length. */
export const MISS = -1;
export const USE_EXECUTOR = -2;

/** The time to pass until the core asks for the real one. */
const NO_CLOCK = 0;

/** UTF-8 takes at most this many bytes per UTF-16 code unit. */
const MAX_BYTES_PER_UNIT = 3;

/** The offset in the outbox of the byte that marks a value as ASCII. */
const IS_ASCII_AT = 4;

/** Runs reads and unconditional writes on the lane of a store with one arena. */
export class DirectPath {
  readonly #lane: Lane;
  readonly #clock: Clock;
  readonly #inbox: Uint8Array;
  readonly #writer: InboxWriter;
  readonly #outbox: Uint8Array;
  /** The longest string or byte array that is certain to fit in the inbox after any key. */
  readonly #maxValueLength: number;
  readonly #valueAt: number;
  readonly #stored: number;
  readonly #miss: number;
  readonly #needsClock: number;

  constructor(store: Store, lane: Lane, clock: Clock) {
    this.#lane = lane;
    this.#clock = clock;
    this.#inbox = lane.inbox();
    this.#writer = new InboxWriter(this.#inbox);
    this.#outbox = lane.outbox();
    this.#maxValueLength = Math.floor(this.#inbox.length / MAX_BYTES_PER_UNIT) - MAX_KEY_BYTES;
    this.#valueAt = store.constant('DIRECT_VALUE_AT');
    this.#stored = store.constant('DIRECT_STORED');
    this.#miss = store.constant('DIRECT_MISS');
    this.#needsClock = store.constant('DIRECT_NEEDS_CLOCK');
  }

  /** Returns the value's length, `MISS` or `USE_EXECUTOR`. `key` has passed `checkKey`. */
  find(key: Key): number {
    const keyBytes = this.#writer.writeKey(key);
    if (!this.#isStoredAsIs(keyBytes)) return USE_EXECUTOR;
    let length = this.#lane.getDirect(keyBytes, NO_CLOCK);
    if (length === this.#needsClock) length = this.#lane.getDirect(keyBytes, this.#clock.nowMs());
    if (length >= 0) return length;
    return length === this.#miss ? MISS : USE_EXECUTOR;
  }

  /** Whether `find` has just found a tagged entry, which here records only a stale period. */
  get hasStalePeriod(): boolean {
    return this.#outbox[0] === TYPE_TAGGED;
  }

  /** Decodes the value that `find` has just found. */
  value(length: number, decode: Decode): unknown {
    const outbox = this.#outbox;
    const at = this.#valueAt;
    const encoding = outbox[0] as number;
    if (encoding === ENCODING_UTF8 && outbox[IS_ASCII_AT] === 1 && decode === decodeValue)
      return readAscii(outbox, at, at + length);
    if (encoding !== TYPE_TAGGED) return decode(outbox, at, at + length, encoding);
    const innerAt = at + taggedValueAt(outbox.subarray(at));
    return decode(outbox, innerAt, at + length, outbox[innerAt - 1] as number);
  }

  /** A `ttlMs` of 0 means no expiry. Returns false, having stored nothing, if it cannot. */
  set(key: Key, value: string | Uint8Array, encoding: number, ttlMs: number): boolean {
    if (value.length > this.#maxValueLength) return false;
    const keyBytes = this.#writer.writeKey(key);
    if (!this.#isStoredAsIs(keyBytes)) return false;
    const length = this.#writer.write(keyBytes, value) - keyBytes;
    if (ttlMs === 0) {
      const result = this.#lane.setDirect(keyBytes, length, encoding, 0, NO_CLOCK);
      if (result !== this.#needsClock) return result === this.#stored;
    }
    const nowMs = this.#clock.nowMs();
    // A fake clock can start at 0, and the core would then count the TTL from an earlier reading.
    if (nowMs === NO_CLOCK) return false;
    return this.#lane.setDirect(keyBytes, length, encoding, ttlMs, nowMs) === this.#stored;
  }

  /** The executor refuses a key that is too long, and escapes one that looks like a database's. */
  #isStoredAsIs(keyBytes: number): boolean {
    return keyBytes <= MAX_KEY_BYTES && prefixLength(this.#inbox, 0, keyBytes) === 0;
  }
}
