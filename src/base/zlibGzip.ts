/** Synchronous gzip, which keeps calls in order and needs no trip to the thread pool. */
import { constants, gunzipSync, gzipSync } from 'node:zlib';

export const zlibGzip = {
  /** The fastest level, because the event loop waits for it. */
  compress: (data: Uint8Array): Uint8Array => gzipSync(data, { level: constants.Z_BEST_SPEED }),

  /** Undefined unless `data` is gzip of exactly `length` bytes. It stops soon after as many. */
  decompress(data: Uint8Array, length: number): Uint8Array | undefined {
    // With a byte to spare, zlib needs no second buffer to find the end.
    const chunkSize = Math.max(length + 1, constants.Z_MIN_CHUNK);
    try {
      const output = gunzipSync(data, { chunkSize, maxOutputLength: length + 1 });
      return output.length === length ? output : undefined;
    } catch {
      return undefined;
    }
  },
};
