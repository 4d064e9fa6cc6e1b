/**
 * Builds a client's binary WebSocket frames (RFC 6455, section 5.2). `ws` masks byte by byte unless
 * a native addon is installed, which took a sixth of the time of a pipelined write.
 */
import type { Random } from '../base/random.js';
import {
  applyMask,
  CONTINUATION,
  FINAL_BINARY,
  FINAL_CONTINUATION,
  FINAL_PONG,
  FIRST_BINARY,
  FRAGMENT_BYTES,
  LENGTH_16,
  LENGTH_64,
  MASKED,
} from './frameFastPath.js';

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

/** A message of more than `FRAGMENT_BYTES` as fragments, with pongs between them. */
export function fragmentedFrames(message: Uint8Array, random: Random): Buffer {
  const count = Math.ceil(message.length / FRAGMENT_BYTES);
  const buffer = Buffer.allocUnsafe(message.length + count * 2 * PAYLOAD_AT);
  let end = 0;
  const append = (firstByte: number, payload: Uint8Array): void => {
    const header = zeroMaskHeader(payload.length);
    const payloadAt = end + header.length;
    buffer.set(header, end);
    buffer[end] = firstByte;
    buffer.writeUInt32BE(random.below(2 ** 32), payloadAt - (PAYLOAD_AT - MASK_AT));
    buffer.set(payload, payloadAt);
    end = payloadAt + payload.length;
    applyMask(buffer, payloadAt, end);
  };
  for (let n = 0; n < count - 1; n++) {
    const fragment = message.subarray(n * FRAGMENT_BYTES, (n + 1) * FRAGMENT_BYTES);
    append(n === 0 ? FIRST_BINARY : CONTINUATION, fragment);
    append(FINAL_PONG, message.subarray(0, 0));
  }
  append(FINAL_CONTINUATION, message.subarray((count - 1) * FRAGMENT_BYTES));
  return buffer.subarray(0, end);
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
