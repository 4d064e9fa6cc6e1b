/**
 * Copies bytes to or from shared memory. There, `Uint8Array.set` copies with relaxed atomics, byte
 * by byte unless both sides are equally aligned: 25 times slower than memcpy for 64 KiB. Of Node's
 * methods, `Buffer.fill` with a pattern as long as the range is a memcpy on every version.
 */

/** Below this size, the call into Node costs more than it saves. */
const MIN_NATIVE_BYTES = 512;

const { fill } = Buffer.prototype as {
  fill(this: Uint8Array, pattern: Uint8Array, from: number, to: number): void;
};

/** Like `target.set(source, at)`. The two must not overlap. */
export function copyShared(target: Uint8Array, at: number, source: Uint8Array): void {
  if (source.length < MIN_NATIVE_BYTES) target.set(source, at);
  else fill.call(target, source, at, at + source.length);
}

/** A copy that retains no larger message. It is from Node's pool if it is small. */
export function copyOfShared(source: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafe(source.length);
  copyShared(copy, 0, source);
  return copy;
}
