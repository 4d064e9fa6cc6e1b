/**
 * Remembers what was computed from byte strings that recur, such as a script in each request.
 * Finding one takes a comparison, where a `Map` would need a string to be created and hashed. It is
 * a direct-mapped cache, so keys that collide replace each other and cannot slow a lookup.
 */
import { copyInto, equalsRange } from './byteRanges.js';

const SLOTS = 128;
/** A longer key is compared faster by the runtime. */
const SHORT_BYTES = 64;

type Entry<Value> = { key: Buffer; words: Int32Array | undefined; value: Value };

/** A key is `bytes[at, end)`. */
export class BytesMemo<Value> {
  readonly #entries = new Array<Entry<Value> | undefined>(SLOTS).fill(undefined);
  readonly #maxKeyBytes: number;
  readonly #hashedBytes: number;

  /** Longer keys are not remembered. A key's length and first `hashedBytes` select its slot. */
  constructor(maxKeyBytes: number, hashedBytes = 24) {
    this.#maxKeyBytes = maxKeyBytes;
    this.#hashedBytes = hashedBytes;
  }

  #slotOf(bytes: Uint8Array, at: number, end: number): number {
    let hash = end - at;
    for (let n = Math.min(end, at + this.#hashedBytes) - 1; n >= at; n--)
      hash = (Math.imul(hash, 31) + (bytes[n] as number)) | 0;
    return hash & (SLOTS - 1);
  }

  clear(): void {
    this.#entries.fill(undefined);
  }

  /** With a `view` on `bytes`, a short key is compared word by word. */
  get(bytes: Uint8Array, at: number, end: number, view?: DataView): Value | undefined {
    const entry = this.#entries[this.#slotOf(bytes, at, end)];
    if (entry?.key.length !== end - at) return undefined;
    if (view === undefined || entry.words === undefined)
      return equalsRange(entry.key, bytes, at, end) ? entry.value : undefined;
    for (let n = 0; n < entry.words.length; n++)
      if (entry.words[n] !== view.getInt32(at + 4 * n, true)) return undefined;
    return entry.value;
  }

  /** Returns `value`. */
  set(bytes: Uint8Array, at: number, end: number, value: Value): Value {
    if (end - at > this.#maxKeyBytes) return value;
    const key = Buffer.alloc(end - at);
    copyInto(key, 0, bytes, at, end);
    const words =
      key.length <= SHORT_BYTES && key.length % 4 === 0 ? new Int32Array(key.buffer) : undefined;
    this.#entries[this.#slotOf(bytes, at, end)] = { key, words, value };
    return value;
  }
}
