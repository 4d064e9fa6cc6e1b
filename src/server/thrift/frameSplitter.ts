/**
 * Thrift's framed transport: a 32-bit big-endian size, then one message. The library's receiver
 * cannot be paused between frames, has one fixed limit, and keeps an object for every packet.
 */
import { ProtocolError } from '../../protocol/errors.js';

export const SIZE_BYTES = 4;
/** The first byte of a message in each protocol. */
export const BINARY_ID = 0x80;
export const COMPACT_ID = 0x82;

/** Enough of an oversized frame to read the name and the sequence id of its call. */
const HEAD_BYTES = 512;
const EMPTY = Buffer.alloc(0);

export interface Frame {
  /** Never overwritten. */
  readonly bytes: Buffer;
  /** `bytes` is only the beginning of the message. The rest is discarded as it arrives. */
  readonly isOversized: boolean;
}

export class FrameSplitter {
  #buffer: Buffer = EMPTY;
  #start = 0;
  #end = 0;
  #discardBytes = 0;

  /** True if there are bytes that `take` has not returned, or bytes still to be discarded. */
  get hasInput(): boolean {
    return this.#end > this.#start || this.#discardBytes > 0;
  }

  get memoryBytes(): number {
    return this.#buffer.length;
  }

  /** Memory grows with the bytes that arrive, not with the size that a frame declares. */
  push(chunk: Buffer): void {
    const unreadBytes = this.#end - this.#start;
    if (unreadBytes === 0) {
      this.#buffer = chunk;
      this.#start = 0;
      this.#end = chunk.length;
      this.#consume(this.#discardBytes);
      return;
    }
    if (this.#end + chunk.length > this.#buffer.length) {
      const grown = Buffer.allocUnsafe(2 * unreadBytes + chunk.length);
      this.#end = this.#buffer.copy(grown, 0, this.#start, this.#end);
      this.#start = 0;
      this.#buffer = grown;
    }
    this.#end += chunk.copy(this.#buffer, this.#end);
  }

  /**
   * The size of the next message, or undefined until its first byte has arrived. Throws
   * `ProtocolError` for other traffic, such as HTTP or Thrift without frames.
   */
  nextSize(): number | undefined {
    const unreadBytes = this.#end - this.#start;
    if (unreadBytes < SIZE_BYTES) return undefined;
    const size = this.#buffer.readInt32BE(this.#start);
    if (size > 0 && unreadBytes === SIZE_BYTES) return undefined;
    const id = this.#buffer[this.#start + SIZE_BYTES];
    if (size > 0 && (id === BINARY_ID || id === COMPACT_ID)) return size;
    throw new ProtocolError('not a framed Thrift message in the binary or compact protocol');
  }

  /** Removes the frame whose size `nextSize` returned. Undefined if too little has arrived. */
  take(size: number, maxBytes: number): Frame | undefined {
    const isOversized = size > maxBytes;
    const at = this.#start + SIZE_BYTES;
    const end = at + (isOversized ? Math.min(size, HEAD_BYTES) : size);
    if (end > this.#end) return undefined;
    const bytes = this.#buffer.subarray(at, end);
    this.#consume(SIZE_BYTES + size);
    return { bytes, isOversized };
  }

  #consume(bytes: number): void {
    const presentBytes = Math.min(bytes, this.#end - this.#start);
    this.#discardBytes = bytes - presentBytes;
    this.#start += presentBytes;
    if (this.#start < this.#end) return;
    this.#buffer = EMPTY;
    this.#start = 0;
    this.#end = 0;
  }
}
