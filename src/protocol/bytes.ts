/** Byte helpers that work in both Node.js and browsers. */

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
 * Whether `value` is a `SharedArrayBuffer`. Browsers define it only under cross-origin isolation.
 */
export function isSharedMemory(value: unknown): boolean {
  return typeof SharedArrayBuffer !== 'undefined' && value instanceof SharedArrayBuffer;
}

/** Whether `bytes` is a view on shared memory. */
export function isShared(bytes: Uint8Array): boolean {
  return isSharedMemory(bytes.buffer);
}

/** Copies `bytes[at, end)` into a plain `Uint8Array`. `Buffer.slice` would return a view. */
export function copyBytes(bytes: Uint8Array, at = 0, end = bytes.length): Uint8Array<ArrayBuffer> {
  const copy = new Uint8Array(end - at);
  copy.set(bytes.subarray(at, end));
  return copy;
}
