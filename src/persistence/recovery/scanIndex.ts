/**
 * Index of the scans that clients have ended since the resident set was saved. Such a scan has not
 * listed the keys that were evicted in between, and nothing tells which ones those are. So recovery
 * leaves out all older values with its prefix (`assembly/commands/unlistedKeys.ts`).
 *
 * Loaders fill it concurrently, in the pass of the purges. Prefixes that share a slot share the
 * higher version, which only leaves out more.
 *
 *   0 mask of the prefixes' lengths u32 | 4 mask of their databases u32 | 8 highest version u64
 *   16 for each slot, a version u64
 */
import { databaseOf } from '../../base/databases.js';
import { lengthBitOf, prefixWordOf, somePrefix } from '../../base/scannedPrefix.js';
import type { RecordCursor } from '../format/record.js';

const SLOTS = 65_521;
const LENGTHS = 0;
const DATABASES = 1;
const HIGHEST = 1;
const slotOf = (word: number): number => 2 + (word % SLOTS);

/** Each thread constructs its own view over the shared buffer. */
export class ScanIndex {
  readonly buffer: SharedArrayBuffer;
  readonly #masks: Int32Array;
  readonly #versions: BigUint64Array;

  constructor(buffer = new SharedArrayBuffer(8 * (2 + SLOTS))) {
    this.buffer = buffer;
    this.#masks = new Int32Array(buffer, 0, 2);
    this.#versions = new BigUint64Array(buffer);
  }

  /** The mask of the scanned databases. */
  get databases(): number {
    return this.#masks[DATABASES] as number;
  }

  get highestVersion(): bigint {
    return this.#versions[HIGHEST] as bigint;
  }

  /** Adds the cursor's current record, which must be the purge of a prefix. */
  add(bytes: Uint8Array, cursor: RecordCursor): void {
    const word = prefixWordOf(bytes, cursor.keyAt, cursor.valueAt);
    Atomics.or(this.#masks, LENGTHS, lengthBitOf(word));
    Atomics.or(this.#masks, DATABASES, 1 << databaseOf(bytes, cursor.keyAt, cursor.valueAt));
    const version = cursor.version();
    for (const at of [HIGHEST, slotOf(word)])
      for (let seen = 0n; seen < version; )
        seen = Atomics.compareExchange(this.#versions, at, seen, version);
  }

  /** Whether a later scan has asked for the key of the cursor's current record. */
  covers(bytes: Uint8Array, cursor: RecordCursor): boolean {
    const isLater = (word: number) => (this.#versions[slotOf(word)] as bigint) > cursor.version();
    return somePrefix(bytes, cursor.keyAt, cursor.valueAt, this.#masks[LENGTHS] as number, isLater);
  }
}
