/** Frame size limits, shared by the configuration, the store and the protocol. */

/** Default maximum value size. */
export const DEFAULT_MAX_VALUE_BYTES = 16 * 1024 * 1024;
/** Frame space beyond the largest value: header, fields, key and small batched requests. */
export const FRAME_MARGIN_BYTES = 128 * 1024;
/** Lower bound of the frame limit, regardless of the maximum value size. */
const MIN_MAX_FRAME_BYTES = 1024 * 1024;

/** The largest frame a node accepts, given its maximum value size. */
export function maxFrameBytes(maxValueBytes: number): number {
  return Math.max(MIN_MAX_FRAME_BYTES, maxValueBytes + FRAME_MARGIN_BYTES);
}

/** The memory in which a lane runs Redis commands. Its pages are touched as they are needed. */
export const WORKSPACE_BYTES = 8 * 1024 * 1024;

/** An arena's staging area for transactions that exceed a workspace: room for a few values. */
export function largeStagingBytes(maxValueBytes: number): number {
  return Math.min(Math.max(64, Math.ceil((4 * maxValueBytes) / 2 ** 20)), 256) * 2 ** 20;
}
