import { maxTextBytes, writeText } from './text.js';

const TWO_32 = 2 ** 32;
const INITIAL_CAPACITY = 4096;

/**
 * A reusable, growable buffer for encoding requests and responses. Growing replaces `bytes` and
 * `view`, so do not hold on to them across a write.
 */
export class FrameWriter {
  bytes: Uint8Array<ArrayBuffer>;
  view: DataView<ArrayBuffer>;
  /** The write offset, which is also the number of bytes written. */
  at = 0;

  constructor(capacity = INITIAL_CAPACITY) {
    this.bytes = new Uint8Array(capacity);
    this.view = new DataView(this.bytes.buffer);
  }

  /** A view of the bytes written, valid until the next write. */
  frame(): Uint8Array<ArrayBuffer> {
    return this.bytes.subarray(0, this.at);
  }

  /** Discards the contents, and shrinks the buffer to `keepBytes` if it is larger. */
  clear(keepBytes = Number.POSITIVE_INFINITY): void {
    this.at = 0;
    if (this.bytes.length <= keepBytes) return;
    this.#resize(keepBytes);
  }

  /** Ensures capacity for `extra` more bytes. */
  reserve(extra: number): void {
    const needed = this.at + extra;
    if (needed > this.bytes.length) this.#resize(Math.max(needed, this.bytes.length * 2));
  }

  #resize(capacity: number): void {
    const bytes = new Uint8Array(capacity);
    bytes.set(this.bytes.subarray(0, this.at));
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer);
  }

  /** Appends a u16. */
  u16(value: number): void {
    this.reserve(2);
    this.view.setUint16(this.at, value, true);
    this.at += 2;
  }

  /** Appends an integer of up to 2^53 as a u64. The caller must reserve the space. */
  u64(value: number): void {
    this.view.setUint32(this.at, value % TWO_32, true);
    this.view.setUint32(this.at + 4, Math.floor(value / TWO_32), true);
    this.at += 8;
  }

  /** Appends a u64. The caller must reserve the space. */
  bigU64(value: bigint): void {
    this.view.setBigUint64(this.at, value, true);
    this.at += 8;
  }

  /** Appends an i64. The caller must reserve the space. */
  bigI64(value: bigint): void {
    this.view.setBigInt64(this.at, value, true);
    this.at += 8;
  }

  /** Appends bytes, or a string as UTF-8. Throws `InvalidArgumentError` for lone surrogates. */
  data(data: string | Uint8Array): void {
    if (typeof data === 'string') {
      this.reserve(maxTextBytes(data));
      this.at = writeText(this.bytes, this.at, data);
      return;
    }
    this.reserve(data.length);
    this.bytes.set(data, this.at);
    this.at += data.length;
  }
}
