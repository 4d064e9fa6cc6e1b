/**
 * Snapshots: trees that stay readable while their keys change, so that they can be copied in parts.
 * Nodes are immutable, so a snapshot needs only its roots, and the segments that existed when it
 * was opened. `retireSegment` keeps those from being reused.
 *
 * A snapshot is valid while its slot has its id. Any lane may close it at any time. A reader that
 * is pinned can still finish its part, because the segments then wait for an epoch like all others.
 */
import { H_SEGMENT_SEQUENCE, H_SNAPSHOTS, LINE_BYTES, lane } from "../base/layout";
import { nowMs } from "./version";

/** One cache line of the arena's header. */
@unmanaged
export class Snapshot {
  /** The epoch at which it was opened, or 0 if the slot is free. */
  id: u64;
  /** Its segments are older than this. */
  age: u64;
  usedMs: u64;
  series: u64;
  version: u64;
  expiryMs: u64;
  root: u32;
  chunkRoot: u32;
  count: u32;
  kind: u32;
}

export const SNAPSHOTS: u32 = 8;
/** The reader of a snapshot that is unused for so long has probably failed. */
export const SNAPSHOT_IDLE_MS: u64 = 60_000;
/** Set in the id until the other fields are. Meanwhile the snapshot keeps all segments. */
const OPENING: u64 = 1 << 63;

@inline
export function snapshotAt(slot: u32): Snapshot {
  return changetype<Snapshot>(H_SNAPSHOTS + slot * LINE_BYTES);
}

@inline
export function snapshotId(slot: u32): u64 {
  return atomic.load<u64>(H_SNAPSHOTS + slot * LINE_BYTES);
}

function swapId(slot: u32, from: u64, to: u64): bool {
  return atomic.cmpxchg<u64>(H_SNAPSHOTS + slot * LINE_BYTES, from, to) == from;
}

/** The id in a slot that lane `n` is opening. */
@inline
function openingId(n: u32): u64 {
  return OPENING | n;
}

/** Must precede the lookup of the tree. Returns a slot, or SNAPSHOTS if none is free. */
export function claimSnapshot(): u32 {
  let slot: u32 = 0;
  while (slot < SNAPSHOTS && !swapId(slot, 0, openingId(lane))) slot++;
  return slot;
}

/** Ends the opening of a claimed slot, with an epoch from before the lookup. */
export function publishSnapshot(slot: u32, id: u64): void {
  snapshotAt(slot).age = atomic.load<u64>(H_SEGMENT_SEQUENCE);
  snapshotAt(slot).usedMs = nowMs;
  swapId(slot, openingId(lane), id);
}

/** Frees the slot that lane `n` has claimed and not published, if any. */
export function abandonSnapshot(n: u32): void {
  for (let slot: u32 = 0; slot < SNAPSHOTS; slot++) swapId(slot, openingId(n), 0);
}

export function closeSnapshot(slot: u32, id: u64): bool {
  return i64(id) > 0 && swapId(slot, id, 0);
}

/** Closes those that were unused for `idleMs`. Returns whether there were any. */
export function closeIdleSnapshots(idleMs: u64): bool {
  let hasClosed = false;
  for (let slot: u32 = 0; slot < SNAPSHOTS; slot++) {
    const id = snapshotId(slot);
    const isIdle = u64(abs(i64(nowMs - snapshotAt(slot).usedMs))) >= idleMs;
    if (isIdle && closeSnapshot(slot, id)) hasClosed = true;
  }
  return hasClosed;
}

/** Whether a snapshot may have nodes in a segment of this age, which was emptied at `epoch`. */
export function isInSnapshot(age: u64, epoch: u64): bool {
  for (let slot: u32 = 0; slot < SNAPSHOTS; slot++) {
    const id = snapshotId(slot);
    if ((id & OPENING) != 0 || (id != 0 && id <= epoch && age < snapshotAt(slot).age)) return true;
  }
  return false;
}
