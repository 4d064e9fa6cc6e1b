/**
 * The memory of replication frames. Under load nearly all frames are full, and allocating and
 * collecting their buffers would cost as much as filling them. So those are used again.
 */

/** A frame is closed once it reaches this size. */
export const FRAME_BYTES = 64 * 1024;
/** Room for the longest fence before each frame, so that sending it needs no second copy. */
const PREFIX_BYTES = 96;
/** A full frame exceeds `FRAME_BYTES` by a part of its last batch. */
const POOLED_BYTES = PREFIX_BYTES + FRAME_BYTES + 16 * 1024;

/** It is held weakly, so that the collection after a load frees it. */
let pool: WeakRef<ArrayBuffer[]> | undefined;

/** Returns uninitialized bytes. Unlike a `Buffer`, their `slice` makes a copy. */
export function allocateFrame(length: number): Uint8Array<ArrayBuffer> {
  if (length >= FRAME_BYTES && PREFIX_BYTES + length <= POOLED_BYTES) {
    const buffer = pool?.deref()?.pop() ?? Buffer.allocUnsafeSlow(POOLED_BYTES).buffer;
    return new Uint8Array(buffer, PREFIX_BYTES, length);
  }
  const { buffer, byteOffset } = Buffer.allocUnsafe(PREFIX_BYTES + length);
  return new Uint8Array(buffer, byteOffset + PREFIX_BYTES, length);
}

/** Nothing may use the frame afterwards. */
export function freeFrame({ buffer }: Uint8Array): void {
  if (buffer.byteLength !== POOLED_BYTES || !(buffer instanceof ArrayBuffer)) return;
  const buffers = pool?.deref();
  if (buffers === undefined) pool = new WeakRef([buffer]);
  else buffers.push(buffer);
}

/** Writes `prefix` before a frame of `allocateFrame`, and returns a view of both. */
export function withPrefix(prefix: Uint8Array, frame: Uint8Array): Uint8Array {
  const at = frame.byteOffset - prefix.length;
  const both = new Uint8Array(frame.buffer, at, prefix.length + frame.length);
  both.set(prefix);
  return both;
}
