/**
 * An inbox frame: the requests of one message, preceded by a header written by the host.
 *
 *   inbox    frames, padded to 8:  0 connection u32 | 4 length u32 | 8 permissions u32
 *                                  12 arrival u32, ms | requests
 */
import { PERMISSION_RECORDS } from "./permissions";

export const FRAME_HEADER_BYTES: u32 = 16;
const FRAME_LENGTH: u32 = 4;
export const FRAME_PERMISSIONS: u32 = 8;
export const FRAME_ARRIVAL: u32 = 12;

@inline
export function frameEnd(frame: u32): u32 {
  return frame + FRAME_HEADER_BYTES + load<u32>(frame, FRAME_LENGTH);
}

/** Whether the frame has the records of a peer (`streamedRecord.ts`) in place of requests. */
@inline
export function hasRecords(frame: u32): bool {
  return (load<u32>(frame, FRAME_PERMISSIONS) & PERMISSION_RECORDS) != 0;
}
