/** Byte helpers that work in both Node.js and browsers. */

/** Reads a little-endian u16 without a `DataView`. Bytes beyond the end count as 0. */
export const u16At = (bytes: Uint8Array, at: number): number =>
  (bytes[at] as number) | ((bytes[at + 1] as number) << 8);

/** Reads a little-endian u32 without a `DataView`. The caller checks the bounds. */
export function u32At(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
  const high = (bytes[at + 2] as number) | ((bytes[at + 3] as number) << 8);
  return (low | (high << 16)) >>> 0;
}

/** Combines two u32 halves into a u64. */
export function u64Of(low: number, high: number): bigint {
  return (BigInt(high) << 32n) | BigInt(low);
}

/**
 * Whether `bytes` is a view on shared memory. Browsers define `SharedArrayBuffer` only under
 * cross-origin isolation.
 */
export function isShared(bytes: Uint8Array): boolean {
  return typeof SharedArrayBuffer !== 'undefined' && bytes.buffer instanceof SharedArrayBuffer;
}

/** Unlike `instanceof`, this also holds for an array from another realm. */
export function isBytes(value: unknown): value is Uint8Array {
  if (value instanceof Uint8Array) return true;
  return ArrayBuffer.isView(value) && (value as Uint8Array)[Symbol.toStringTag] === 'Uint8Array';
}

/** Up to this length a loop costs less than a view. */
const SHORT_COPY_BYTES = 32;

/** Copies `bytes[at, end)` into a plain `Uint8Array`. `Buffer.slice` would return a view. */
export function copyBytes(bytes: Uint8Array, at = 0, end = bytes.length): Uint8Array<ArrayBuffer> {
  const copy = new Uint8Array(end - at);
  if (end - at <= SHORT_COPY_BYTES)
    for (let n = at; n < end; n++) copy[n - at] = bytes[n] as number;
  else copy.set(at === 0 && end === bytes.length ? bytes : bytes.subarray(at, end));
  return copy;
}

interface BufferClass {
  alloc(length: number): Uint8Array;
  from(buffer: ArrayBufferLike, at: number, length: number): Uint8Array;
  isBuffer(value: unknown): boolean;
}

/** Undefined in browsers. */
const NodeBuffer = (globalThis as { Buffer?: BufferClass }).Buffer;

/** Whether `value` is a Node.js `Buffer`. */
export function isBuffer(value: unknown): boolean {
  return NodeBuffer?.isBuffer(value) === true;
}

/** A `Buffer` on the memory of `bytes`; in a browser, `bytes` itself. */
export function asBufferInNode(bytes: Uint8Array): Uint8Array {
  if (NodeBuffer === undefined || NodeBuffer.isBuffer(bytes)) return bytes;
  return NodeBuffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Like `copyBytes`, but into a `Buffer` where that exists. It does not use Node's pool. */
export function copyToBuffer(bytes: Uint8Array, at: number, end: number): Uint8Array {
  const copy = NodeBuffer?.alloc(end - at) ?? new Uint8Array(end - at);
  copy.set(bytes.subarray(at, end));
  return copy;
}

/** Up to this length a loop copies faster than `set`, which needs two more views. */
export const LOOP_BYTES = 256;

/** Copies `source[at, end)` to `target[to]`. The two must not overlap. */
export function copyView(target: DataView, to: number, source: DataView, at: number, end: number) {
  const length = end - at;
  if (length > LOOP_BYTES) {
    bytesOf(target, to, to + length).set(bytesOf(source, at, end));
    return;
  }
  let n = 0;
  for (; n + 8 <= length; n += 8) {
    // A double keeps all its bits, unless it is a NaN.
    const word = source.getFloat64(at + n, true);
    if (Number.isNaN(word)) break;
    target.setFloat64(to + n, word, true);
  }
  for (; n + 4 < length; n += 4) target.setInt32(to + n, source.getInt32(at + n, true), true);
  // The last word may overlap the one before it.
  if (length >= 4) target.setInt32(to + length - 4, source.getInt32(end - 4, true), true);
  else for (; n < length; n++) target.setUint8(to + n, source.getUint8(at + n));
}

/** `view[at, end)`, without a copy. */
export function bytesOf(view: DataView, at: number, end: number): Uint8Array {
  return new Uint8Array(view.buffer, view.byteOffset + at, end - at);
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** For `DecompressionStream`, which inflates a chunk whole, up to a thousandfold, at once. */
export function slicesOf(data: Uint8Array, sliceBytes = 16 * 1024): ReadableStream {
  return new ReadableStream({
    start(controller) {
      for (let at = 0; at < data.length; at += sliceBytes)
        controller.enqueue(data.subarray(at, at + sliceBytes));
      controller.close();
    },
  });
}
