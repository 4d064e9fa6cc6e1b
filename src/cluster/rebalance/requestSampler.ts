/**
 * Samples client requests to find hot ranges. The buffer is shared: each thread writes to its own
 * region, and the main thread reads all of them.
 *
 *   region  0 request count u32 | 4 entries written u32 (both wrap) | 64 ring of entries
 *   entry   0 stamp i32: 0 during a write, else sequence << 8 | length | 4 key prefix
 *
 * Looking up the range of every request would cost as much as routing it. Instead about one frame
 * in eight is parsed, and the key of every fourth request in those frames is recorded. Frames are
 * chosen at random so that periodic traffic does not bias the sample. A slow reader sees only the
 * newest keys, weighted to represent all requests.
 */

import type { Random } from '../../base/random.js';
import { copyBytes, u16At, u32At } from '../../protocol/bytes.js';
import { isRouted } from '../../protocol/commands.js';
import { valueOffsetOf } from '../../protocol/requestReader.js';
import {
  REQUEST_HEADER_BYTES,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_OPCODE_AT,
  SIZE_AT,
} from '../../protocol/wire.js';
import type { WeightedKey } from './splitPoint.js';

const COUNTED = 0;
const WRITTEN = 1;
const HEADER_BYTES = 64;
const ENTRY_BYTES = 64;
/** Longer keys are truncated. */
const KEY_BYTES = ENTRY_BYTES - 4;
const ENTRIES = 512;
const REGION_BYTES = HEADER_BYTES + ENTRIES * ENTRY_BYTES;
const SEQUENCE_MASK = 0x7f_ffff;
const LENGTH_MASK = 0xff;

/** On average, one frame in this many is parsed. */
const FRAME_INTERVAL = 8;
/** One request in this many of a parsed frame has its key recorded. */
const KEY_INTERVAL = 4;

/** Allocates the shared buffer for `lanes` threads. */
export function createSampleBuffer(lanes: number): SharedArrayBuffer {
  return new SharedArrayBuffer(lanes * REGION_BYTES);
}

/** Records the requests of one thread. */
export class RequestSampler {
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #bytes: Uint8Array<SharedArrayBuffer>;
  readonly #random: Random;
  #skip = 0;
  #sinceLastKey = 0;

  /** `random` is on the hot path and need not be cryptographically secure. */
  constructor(buffer: SharedArrayBuffer, lane: number, random: Random) {
    this.#words = new Int32Array(buffer, lane * REGION_BYTES, REGION_BYTES / 4);
    this.#bytes = new Uint8Array(buffer, lane * REGION_BYTES, REGION_BYTES);
    this.#random = random;
  }

  /** Call for every client frame; most are skipped. */
  sample(frame: Uint8Array): void {
    if (this.#skip > 0) {
      this.#skip--;
      return;
    }
    this.#skip = this.#random.below(2 * FRAME_INTERVAL - 1);
    const last = frame.length - REQUEST_HEADER_BYTES;
    let counted = 0;
    for (let at = 0; at <= last; ) {
      const size = u32At(frame, at + SIZE_AT);
      if (size < REQUEST_HEADER_BYTES || at + size > frame.length) break;
      if (isRouted(frame[at + REQUEST_OPCODE_AT] as number)) {
        counted++;
        this.#sinceLastKey = (this.#sinceLastKey + 1) % KEY_INTERVAL;
        if (this.#sinceLastKey === 0) this.#recordKey(frame, at, at + size);
      }
      at += size;
    }
    if (counted > 0) Atomics.add(this.#words, COUNTED, counted * FRAME_INTERVAL);
  }

  #recordKey(frame: Uint8Array, at: number, end: number): void {
    const length = u16At(frame, at + REQUEST_KEY_LENGTH_AT);
    const keyAt = valueOffsetOf(frame, at) - length;
    if (length === 0 || keyAt + length > end) return;
    const written = Atomics.load(this.#words, WRITTEN) >>> 0;
    const entryAt = HEADER_BYTES + (written % ENTRIES) * ENTRY_BYTES;
    const prefixLength = Math.min(length, KEY_BYTES);
    Atomics.store(this.#words, entryAt / 4, 0);
    this.#bytes.set(frame.subarray(keyAt, keyAt + prefixLength), entryAt + 4);
    Atomics.store(this.#words, entryAt / 4, stampOf(written, prefixLength));
    Atomics.store(this.#words, WRITTEN, written + 1);
  }
}

/** Never 0, because recorded keys are not empty. */
function stampOf(written: number, length: number): number {
  return ((written & SEQUENCE_MASK) << 8) | length;
}

/** Collects the samples of all threads on the main thread. */
export class RequestSampleReader {
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #bytes: Uint8Array<SharedArrayBuffer>;
  readonly #lanes: { counted: number; written: number }[];

  constructor(buffer: SharedArrayBuffer) {
    this.#words = new Int32Array(buffer);
    this.#bytes = new Uint8Array(buffer);
    const lanes = buffer.byteLength / REGION_BYTES;
    this.#lanes = Array.from({ length: lanes }, () => ({ counted: 0, written: 0 }));
  }

  /** Returns the samples recorded since the previous call. */
  take(): WeightedKey[] {
    return this.#lanes.flatMap((_, lane) => this.#takeFrom(lane));
  }

  #takeFrom(lane: number): WeightedKey[] {
    const before = this.#lanes[lane];
    const base = lane * REGION_BYTES;
    const counted = Atomics.load(this.#words, base / 4 + COUNTED) >>> 0;
    const written = Atomics.load(this.#words, base / 4 + WRITTEN) >>> 0;
    if (before === undefined || written === before.written) return [];
    const fresh = Math.min(ENTRIES, (written - before.written) >>> 0);
    const requests = (counted - before.counted) >>> 0;
    this.#lanes[lane] = { counted, written };
    const keys: Uint8Array[] = [];
    for (let back = fresh; back > 0; back--) {
      const key = this.#entry(base, (written - back) >>> 0);
      if (key !== undefined) keys.push(key);
    }
    return keys.map((key) => ({ key, weight: requests / keys.length }));
  }

  /** Returns undefined if the entry was overwritten concurrently. */
  #entry(base: number, sequence: number): Uint8Array | undefined {
    const at = base + HEADER_BYTES + (sequence % ENTRIES) * ENTRY_BYTES;
    const stamp = Atomics.load(this.#words, at / 4);
    const length = stamp & LENGTH_MASK;
    if (stamp !== stampOf(sequence, length) || length === 0) return undefined;
    const key = copyBytes(this.#bytes, at + 4, at + 4 + length);
    return Atomics.load(this.#words, at / 4) === stamp ? key : undefined;
  }
}
