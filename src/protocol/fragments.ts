/**
 * A node sends a frame that exceeds its peer's limit as consecutive FRAGMENT requests. Each is a
 * frame of its own, and has no response. Its id is the number of bytes that are still to follow.
 */
import { u32At } from './bytes.js';
import { requestFrame } from './request.js';
import { ID_AT, OP_FRAGMENT, REQUEST_HEADER_BYTES } from './wire.js';

/** Below the lowest limit of a frame. */
const FRAGMENT_BYTES = 512 * 1024;

export function* fragmentsOf(frame: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < frame.length; at += FRAGMENT_BYTES) {
    const value = frame.subarray(at, at + FRAGMENT_BYTES);
    yield requestFrame({ id: frame.length - at - value.length, opcode: OP_FRAGMENT, value });
  }
}

export const isLastFragment = (fragment: Uint8Array): boolean => u32At(fragment, ID_AT) === 0;

export function reassemble(fragments: readonly Uint8Array[]): Uint8Array {
  const pieces = fragments.map((fragment) => fragment.subarray(REQUEST_HEADER_BYTES));
  const { buffer, byteOffset, length } = Buffer.concat(pieces);
  return new Uint8Array(buffer, byteOffset, length);
}
