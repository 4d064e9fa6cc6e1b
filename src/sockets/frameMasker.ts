/**
 * Builds a client's binary WebSocket frames (RFC 6455, section 5.2). `ws` masks byte by byte unless
 * a native addon is installed, which took a sixth of the time of a pipelined write.
 */
import type { Random } from '../base/random.js';
import { applyMask, FINAL_BINARY, LENGTH_16, LENGTH_64, MASKED } from './frameFastPath.js';

/** Room for the longest header, after which the payload is aligned to words. */
const MASK_AT = 12;
const PAYLOAD_AT = 16;
/** Larger frames get a buffer of their own, so that a connection does not keep it. */
const REUSED_BYTES = 32 * 1024;

/** Writes a header that ends at the mask, and returns its offset. */
function writeHeader(buffer: Buffer, length: number): number {
  const lengthBytes = length < LENGTH_16 ? 0 : length <= 0xffff ? 2 : 8;
  const start = MASK_AT - lengthBytes - 2;
  buffer.writeUInt32BE(0, MASK_AT - 8);
  buffer.writeUInt32BE(length, MASK_AT - 4);
  buffer[start] = FINAL_BINARY;
  buffer[start + 1] =
    MASKED | (lengthBytes === 0 ? length : lengthBytes === 2 ? LENGTH_16 : LENGTH_64);
  return start;
}

const zeroMasked = Buffer.alloc(PAYLOAD_AT);

/** A header with a mask of zero, which leaves the payload as it is. Valid until the next call. */
export function zeroMaskHeader(payloadBytes: number): Buffer {
  return zeroMasked.subarray(writeHeader(zeroMasked, payloadBytes));
}

/** It reuses one buffer, because allocating costs more than masking a few kilobytes. */
export class FrameMasker {
  #buffer: Buffer | undefined;

  /**
   * The frame is valid until the next call. The payload must be shorter than 4 GiB, and `random`
   * must be unpredictable.
   */
  frame(payload: Uint8Array, random: Random): Buffer {
    const { length } = payload;
    const end = PAYLOAD_AT + length;
    const buffer = this.#bufferFor(end);
    const start = writeHeader(buffer, length);
    buffer.writeUInt32BE(random.below(2 ** 32), MASK_AT);
    buffer.set(payload, PAYLOAD_AT);
    applyMask(buffer, PAYLOAD_AT, end);
    return buffer.subarray(start, end);
  }

  #bufferFor(bytes: number): Buffer {
    if (this.#buffer !== undefined && bytes <= this.#buffer.length) return this.#buffer;
    const buffer = Buffer.allocUnsafe(bytes);
    if (bytes <= REUSED_BYTES) this.#buffer = buffer;
    return buffer;
  }
}
