/** The compaction batch size, and the disk space reserved for compaction output. */

/** Minimum batch size, in files. */
const BATCH_FILES = 2;
/** Minimum batch size as a share of the log's limit, since each batch forces a rotation. */
const BATCH_SHARE = 0.05;

/** Target input size of one compaction, for a log limited to `limitBytes`. */
export function batchBytes(limitBytes: number, fileBytes: number): number {
  return Math.max(BATCH_FILES * fileBytes, BATCH_SHARE * limitBytes);
}

/** Disk space to keep free. A compaction's output never exceeds two batches or the log size. */
export function reserveBytes(logBytes: number, fileBytes: number): number {
  return Math.min(logBytes, 2 * batchBytes(logBytes, fileBytes));
}
