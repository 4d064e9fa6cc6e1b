/**
 * Copies bytes to or from shared memory. There, `Uint8Array.set` copies with relaxed atomics, byte
 * by byte unless both sides are equally aligned: 25 times slower than memcpy for 64 KiB. Of Node's
 * methods, `Buffer.fill` with a pattern as long as the range is a memcpy on every version.
 */
import { copyInto } from '../base/byteRanges.js';

/** Below this size, the call into Node costs more than it saves. */
const MIN_NATIVE_BYTES = 512;

const { fill } = Buffer.prototype as {
  fill(this: Uint8Array, pattern: Uint8Array, from: number, to: number): void;
};

/** Copies `source[at, end)` to `target[to]`. The two must not overlap. */
export function copyShared(
  target: Uint8Array,
  to: number,
  source: Uint8Array,
  at = 0,
  end = source.length,
): void {
  const isShort = end - at < MIN_NATIVE_BYTES;
  if (isShort && end - at === source.length) target.set(source, to);
  else if (isShort) copyInto(target, to, source, at, end);
  // A pattern may be longer than the range, which saves a view.
  else fill.call(target, at === 0 ? source : source.subarray(at, end), to, to + end - at);
}

/** A copy that retains no larger message. It is from Node's pool if it is small. */
export function copyOfShared(source: Uint8Array, at = 0, end = source.length): Buffer {
  const copy = Buffer.allocUnsafe(end - at);
  copyShared(copy, 0, source, at, end);
  return copy;
}
