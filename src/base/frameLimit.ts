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
