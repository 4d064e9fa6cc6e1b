import { maxTextBytes, writeText } from './text.js';

const TWO_32 = 2 ** 32;
const INITIAL_CAPACITY = 4096;

/**
 * A reusable, growable buffer for encoding requests and responses. Only its own methods advance the
 * write offset, and each makes room first. Growing replaces `bytes` and `view`, so do not hold on
 * to them across a write.
 */
export class FrameWriter {
  bytes: Uint8Array<ArrayBuffer>;
  view: DataView<ArrayBuffer>;
  #at = 0;

  /** Takes the initial capacity, or the bytes to write into. */
  constructor(room: number | Uint8Array<ArrayBuffer> = INITIAL_CAPACITY) {
    this.bytes = typeof room === 'number' ? new Uint8Array(room) : room;
    this.view = new DataView(this.bytes.buffer, this.bytes.byteOffset, this.bytes.length);
  }

  /** The write offset, which is also the number of bytes written. */
  get at(): number {
    return this.#at;
  }

  /** A view of the bytes written, valid until the next write. */
  frame(): Uint8Array<ArrayBuffer> {
    return this.bytes.subarray(0, this.#at);
  }

  /** Discards the contents, and shrinks the buffer to `keepBytes` if it is larger. */
  clear(keepBytes = Number.POSITIVE_INFINITY): void {
    this.#at = 0;
    if (this.bytes.length <= keepBytes) return;
    this.#resize(keepBytes);
  }

  /** Discards the bytes from `length` on. */
  truncate(length: number): void {
    if (length < this.#at) this.#at = length;
  }

  /** Grows once for `extra` bytes that will take several writes. No write depends on it. */
  reserve(extra: number): void {
    const needed = this.#at + extra;
    if (needed > this.bytes.length) this.#resize(Math.max(needed, this.bytes.length * 2));
  }

  #resize(capacity: number): void {
    const bytes = new Uint8Array(capacity);
    bytes.set(this.bytes.subarray(0, this.#at));
    // No call comes between the two assignments, where a stack overflow could separate them.
    this.view = new DataView(bytes.buffer);
    this.bytes = bytes;
  }

  /** Appends `length` bytes, and returns their offset. The caller must then fill in all of them. */
  extend(length: number): number {
    const at = this.#at;
    if (at + length > this.bytes.length) this.reserve(length);
    this.#at = at + length;
    return at;
  }

  u8(value: number): void {
    const at = this.extend(1);
    this.bytes[at] = value;
  }

  u16(value: number): void {
    const at = this.extend(2);
    this.view.setUint16(at, value, true);
  }

  /** Also appends an i32. */
  u32(value: number): void {
    const at = this.extend(4);
    this.view.setInt32(at, value, true);
  }

  /** Appends an integer of up to 2^53 as a u64. */
  u64(value: number): void {
    const at = this.extend(8);
    this.view.setUint32(at, value % TWO_32, true);
    this.view.setUint32(at + 4, Math.floor(value / TWO_32), true);
  }

  bigU64(value: bigint): void {
    const at = this.extend(8);
    this.view.setBigUint64(at, value, true);
  }

  bigI64(value: bigint): void {
    const at = this.extend(8);
    this.view.setBigInt64(at, value, true);
  }

  /** Appends bytes, or a string as UTF-8. Throws `InvalidArgumentError` for lone surrogates. */
  data(data: string | Uint8Array): void {
    if (typeof data === 'string') {
      this.reserve(maxTextBytes(data));
      this.#at = writeText(this.bytes, this.#at, data);
      return;
    }
    const at = this.extend(data.length);
    this.bytes.set(data, at);
  }
}
