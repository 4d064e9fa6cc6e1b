/**
 * Small encoded values share a buffer, as small `Buffer`s do, because allocating one for each costs
 * more than the rest of a call. A view keeps its whole slab alive, so copy one that is to be kept.
 */
import { copyBytes } from './bytes.js';
import { FrameWriter } from './frameWriter.js';

const SLAB_BYTES = 32 * 1024;
/** A slab with less room is not used again. */
const MIN_FREE_BYTES = 1024;

/** Undefined while in use, since encoding may run the application's code, or be interrupted. */
let spare: FrameWriter | undefined;

/** A writer to append one value to. Pass it to `endSlab`, unless encoding fails. */
export function takeSlab(): FrameWriter {
  const writer = spare ?? new FrameWriter(SLAB_BYTES);
  spare = undefined;
  return writer;
}

/** Returns a view of the bytes that were appended from `start` on. */
export function endSlab(writer: FrameWriter, start: number): Uint8Array<ArrayBuffer> {
  const { at, bytes, view } = writer;
  // The next value is likely to have this size, and a slab that grows is copied.
  const hasRoom = SLAB_BYTES - at >= Math.max(MIN_FREE_BYTES, at - start);
  if (bytes.length === SLAB_BYTES && hasRoom) spare = writer;
  // `subarray` would look for a subclass first.
  return new Uint8Array(view.buffer, start, at - start);
}

/** Like `copyBytes`, for a copy that is soon dropped. */
export function copyToSlab(bytes: Uint8Array, at: number, end: number): Uint8Array<ArrayBuffer> {
  if (end - at > MIN_FREE_BYTES) return copyBytes(bytes, at, end);
  const writer = takeSlab();
  const start = writer.at;
  writer.data(bytes.subarray(at, end));
  return endSlab(writer, start);
}
