/**
 * Copies, compares and converts short byte strings. Node's methods for this call into C++, which
 * takes longer than a loop over a typical key or number. Not for code that runs in browsers.
 */
import { Buffer } from 'node:buffer';

/** Up to this length a loop is faster than a call into the runtime. */
const SHORT_BYTES = 48;

type BufferClass = new (memory: ArrayBufferLike, at: number, length: number) => Buffer;

/** The class of the results of `subarray`, which would ask the runtime for the memory each time. */
const BufferView = (Buffer as unknown as { [Symbol.species]: BufferClass })[Symbol.species];

/** A `Buffer` on a part of `memory`. */
export function bufferAt(memory: ArrayBufferLike, at: number, length: number): Buffer {
  return new BufferView(memory, at, length);
}

/** Copies `source[at, end)` to `target[to]`. Returns the offset after the copy. */
export function copyInto(
  target: Uint8Array,
  to: number,
  source: Uint8Array,
  at: number,
  end: number,
): number {
  const length = end - at;
  if (length > SHORT_BYTES)
    target.set(length === source.length ? source : source.subarray(at, end), to);
  else for (let n = 0; n < length; n++) target[to + n] = source[at + n] as number;
  return to + length;
}

/** A copy of `source[at, end)`. A short one is in Node's pool, so do not keep it for long. */
export function pooledCopy(source: Uint8Array, at: number, end: number): Buffer {
  const copy = Buffer.allocUnsafe(end - at);
  copyInto(copy, 0, source, at, end);
  return copy;
}

/** Whether `bytes[at, end)` equals all of `other`. */
export function equalsRange(other: Buffer, bytes: Uint8Array, at: number, end: number): boolean {
  const { length } = other;
  if (end - at !== length) return false;
  if (length > SHORT_BYTES)
    return length === bytes.length ? other.equals(bytes) : other.compare(bytes, at, end) === 0;
  for (let n = 0; n < length; n++) if (other[n] !== bytes[at + n]) return false;
  return true;
}

/** Writes one byte for each character. */
export function writeLatin1(target: Buffer, at: number, text: string): void {
  if (text.length > SHORT_BYTES) target.write(text, at, 'latin1');
  else for (let n = 0; n < text.length; n++) target[at + n] = text.charCodeAt(n);
}
