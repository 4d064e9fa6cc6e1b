/** The checksum used by all on-disk formats. */
import { crc32c } from '@node-rs/crc32';

/**
 * CRC32C of `bytes`, continued from `seed`. For the same bytes, different seeds always give
 * different results, so the checksum also protects any value mixed into the seed.
 */
export function checksum(bytes: Uint8Array, seed = 0): number {
  return crc32c(bytes, seed) >>> 0;
}
