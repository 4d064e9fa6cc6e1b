/**
 * Remembers what was computed from byte strings that recur, such as a script in each request.
 * Finding one takes a comparison, where a `Map` would need a string to be created and hashed. It is
 * a direct-mapped cache, so keys that collide replace each other and cannot slow a lookup.
 */
import { copyInto, equalsRange } from './byteRanges.js';

const SLOTS = 128;
/** The length of a key and this many of its first bytes select its slot. */
const HASHED_BYTES = 24;

function slotOf(bytes: Uint8Array, at: number, end: number): number {
  let hash = end - at;
  for (let n = Math.min(end, at + HASHED_BYTES) - 1; n >= at; n--)
    hash = (Math.imul(hash, 31) + (bytes[n] as number)) | 0;
  return hash & (SLOTS - 1);
}

/** A key is `bytes[at, end)`. */
export class BytesMemo<Value> {
  readonly #entries = new Array<{ key: Buffer; value: Value } | undefined>(SLOTS).fill(undefined);
  readonly #maxKeyBytes: number;

  /** Longer keys are not remembered. */
  constructor(maxKeyBytes: number) {
    this.#maxKeyBytes = maxKeyBytes;
  }

  get(bytes: Uint8Array, at: number, end: number): Value | undefined {
    const entry = this.#entries[slotOf(bytes, at, end)];
    return entry !== undefined && equalsRange(entry.key, bytes, at, end) ? entry.value : undefined;
  }

  /** Returns `value`. */
  set(bytes: Uint8Array, at: number, end: number, value: Value): Value {
    if (end - at > this.#maxKeyBytes) return value;
    const key = Buffer.alloc(end - at);
    copyInto(key, 0, bytes, at, end);
    this.#entries[slotOf(bytes, at, end)] = { key, value };
    return value;
  }
}
