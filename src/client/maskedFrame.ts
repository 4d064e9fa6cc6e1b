/**
 * Builds a client's binary WebSocket frame (RFC 6455, section 5.2). `ws` masks byte by byte unless
 * a native addon is installed, which took a sixth of the time of a pipelined write.
 */
import type { Random } from '../base/random.js';

const FINAL_BINARY = 0x82;
const MASKED = 0x80;
/** Room for the longest header, after which the mask and the payload are aligned to words. */
const MASK_AT = 12;
const PAYLOAD_AT = 16;

/** The payload must be shorter than 4 GiB, and `random` must be unpredictable. */
export function maskedFrame(payload: Uint8Array, random: Random): Buffer {
  const { length } = payload;
  const wordCount = (length + 3) >>> 2;
  // Node aligns the buffers of its pool to eight bytes.
  const frame = Buffer.allocUnsafe(PAYLOAD_AT + 4 * wordCount);
  frame.set(payload, PAYLOAD_AT);
  const words = new Int32Array(frame.buffer, frame.byteOffset + MASK_AT, 1 + wordCount);
  const mask = random.below(2 ** 32) | 0;
  words[0] = mask;
  for (let n = 1; n <= wordCount; n++) words[n] = (words[n] as number) ^ mask;
  const lengthBytes = length < 126 ? 0 : length < 65_536 ? 2 : 8;
  const start = MASK_AT - lengthBytes - 2;
  frame.writeUInt32BE(0, MASK_AT - 8);
  frame.writeUInt32BE(length, MASK_AT - 4);
  frame[start] = FINAL_BINARY;
  frame[start + 1] = MASKED | (lengthBytes === 0 ? length : lengthBytes === 2 ? 126 : 127);
  return frame.subarray(start, PAYLOAD_AT + length);
}
