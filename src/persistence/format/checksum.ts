/** The checksum used by all on-disk formats. */
import { createRequire } from 'node:module';
import type * as Crc32 from '@node-rs/crc32';

/** Loaded lazily: the addon takes 3 MB, and a node without a data directory rarely needs it. */
let library: typeof Crc32 | undefined;

/** A thread that may first need it when no file descriptor is free calls this at its start. */
export function loadChecksum(): typeof Crc32 {
  library ??= createRequire(import.meta.url)('@node-rs/crc32') as typeof Crc32;
  return library;
}

/**
 * CRC32C of `bytes`, continued from `seed`. For the same bytes, different seeds always give
 * different results, so the checksum also protects any value mixed into the seed.
 */
export function checksum(bytes: Uint8Array, seed = 0): number {
  return loadChecksum().crc32c(bytes, seed) >>> 0;
}
