/**
 * Small encoded values share a buffer, as small `Buffer`s do, because allocating one for each costs
 * more than the rest of a call. A view keeps its whole slab alive, so copy one that is to be kept.
 */
import { copyBytes } from './bytes.js';
import { FrameWriter } from './frameWriter.js';

const SLAB_BYTES = 32 * 1024;
/** A slab with less room is not used again. */
const MIN_FREE_BYTES = 1024;

/** Undefined while in use, since `write` may run the application's code, or be interrupted. */
let spare: FrameWriter | undefined;

/** Returns a view of the bytes that `write` appends. */
export function encodeInSlab(write: (writer: FrameWriter) => void): Uint8Array<ArrayBuffer> {
  const writer = spare ?? new FrameWriter(SLAB_BYTES);
  const start = writer.at;
  spare = undefined;
  write(writer);
  const { at, bytes } = writer;
  if (bytes.length === SLAB_BYTES && at <= SLAB_BYTES - MIN_FREE_BYTES) spare = writer;
  return bytes.subarray(start, at);
}

/** Like `copyBytes`, for a copy that is soon dropped. */
export function copyToSlab(bytes: Uint8Array, at: number, end: number): Uint8Array<ArrayBuffer> {
  if (end - at > MIN_FREE_BYTES) return copyBytes(bytes, at, end);
  return encodeInSlab((writer) => writer.data(bytes.subarray(at, end)));
}
