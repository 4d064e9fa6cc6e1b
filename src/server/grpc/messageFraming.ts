/**
 * Follows the message boundaries in the request of a call, without keeping its bytes:
 *
 *   compressed u8 | length u32, big-endian | message
 */

import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';

const HEADER_BYTES = 5;
/** An estimate of the objects that hold a received chunk or a message, however short it is. */
export const OVERHEAD_BYTES = 256;

export class MessageFraming {
  /** The memory of each complete message, the oldest first. The caller removes the entries. */
  readonly completeBytes: number[] = [];
  readonly #maxMessageBytes: number;
  #headerBytes = 0;
  #remainingBytes = 0;
  #partialBytes = 0;

  constructor(maxMessageBytes: number) {
    this.#maxMessageBytes = maxMessageBytes;
  }

  get isInsideMessage(): boolean {
    return this.#headerBytes > 0;
  }

  /** Returns the memory that the chunk adds. Throws `StatusError` for a message to be refused. */
  push(chunk: Uint8Array): number {
    let addedBytes = chunk.length + OVERHEAD_BYTES;
    this.#partialBytes += OVERHEAD_BYTES;
    for (let at = 0; at < chunk.length; ) {
      const start = at;
      while (this.#headerBytes < HEADER_BYTES && at < chunk.length)
        this.#readHeader(chunk[at++] as number);
      const bodyBytes = Math.min(this.#remainingBytes, chunk.length - at);
      at += bodyBytes;
      this.#remainingBytes -= bodyBytes;
      this.#partialBytes += at - start;
      if (this.#headerBytes < HEADER_BYTES || this.#remainingBytes > 0) break;
      this.completeBytes.push(this.#partialBytes + OVERHEAD_BYTES);
      addedBytes += OVERHEAD_BYTES;
      this.#headerBytes = 0;
      this.#partialBytes = 0;
    }
    return addedBytes;
  }

  #readHeader(byte: number): void {
    // The library would inflate all messages of a chunk at once, to 1000 times their size.
    if (this.#headerBytes === 0 && byte !== 0)
      throw new StatusError(STATUS.UNSUPPORTED, 'compressed messages are not supported');
    this.#remainingBytes = this.#remainingBytes * 256 + byte;
    if (++this.#headerBytes === HEADER_BYTES && this.#remainingBytes > this.#maxMessageBytes) {
      const message = `the message exceeds the limit of ${this.#maxMessageBytes} bytes`;
      throw new StatusError(STATUS.TOO_LARGE, message);
    }
  }
}
