/** How much of a log is compacted at once, and the room on the disk that is kept for it. */

/** So many files' worth of bytes are compacted at once at least … */
const BATCH_FILES = 2;
/** … or this share of what the log may have, so that a small file is not divided off too often. */
const BATCH_SHARE = 0.05;

/** So many bytes are compacted at once, or a little more, in a log that may have `mayBytes`. */
export function batchBytes(mayBytes: number, fileBytes: number): number {
  return Math.max(BATCH_FILES * fileBytes, BATCH_SHARE * mayBytes);
}

/** So much room is left free for a copy, in bytes: none is longer than two batches, or the log. */
export function reserveBytes(logBytes: number, fileBytes: number): number {
  return Math.min(logBytes, 2 * batchBytes(logBytes, fileBytes));
}
