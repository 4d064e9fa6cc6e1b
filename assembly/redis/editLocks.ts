/**
 * Advisory locks on the keys of a call that is filling a draft (`drafts.ts`). Edits of other calls
 * wait, because each would make it start again. A commit checks versions as always, so a lock may
 * be lost in a race, or for lack of a slot.
 *
 *   H_EDIT_LOCKS   0 the latest expiry u64 | 8 slots: high half of the hash u32, expiry u32
 */
import { H_EDIT_LOCKS } from "../base/layout";
import { nowMs } from "../memory/version";
import { hasMode, interrupt } from "./context";
import { OUTCOME_WAIT } from "./outcome";
import { IS_READ, firstEntry, isEntry, nextEntry } from "./transaction";
import { MODE_DRAFTS } from "./workspace";

const SLOTS_AT: u32 = H_EDIT_LOCKS + 8;
const SLOTS_END: u32 = H_EDIT_LOCKS + 128;
/** Each step renews a lock. One that is left behind ends before a waiting call gives up. */
const LOCK_MS: u32 = 3000;

/** The clock may have been set back. */
function isInUse(slot: u32): bool {
  return load<u32>(slot, 4) - u32(nowMs) - 1 < 2 * LOCK_MS;
}

function findLock(hash: u64): u32 {
  for (let slot = SLOTS_AT; slot != SLOTS_END; slot += 8) {
    if (load<u32>(slot) == u32(hash >> 32) && isInUse(slot)) return slot;
  }
  return 0;
}

function findFreeSlot(): u32 {
  for (let slot = SLOTS_AT; slot != SLOTS_END; slot += 8) if (!isInUse(slot)) return slot;
  return 0;
}

/** A call that has locks waits for none, so there is no deadlock. */
@inline
export function waitIfLocked(hash: u64): void {
  if (load<u64>(H_EDIT_LOCKS) <= nowMs || hasMode(MODE_DRAFTS)) return;
  if (findLock(hash) != 0) interrupt(OUTCOME_WAIT);
}

/** Locks or unlocks the keys that the last transaction has read. */
export function setEditLocks(isLocked: bool): void {
  if (isLocked) store<u64>(H_EDIT_LOCKS, nowMs + LOCK_MS);
  for (let entry = firstEntry(); isEntry(entry); entry = nextEntry(entry)) {
    const slot = findLock(entry.hash) || findFreeSlot();
    if (slot == 0 || (entry.state & IS_READ) == 0) continue;
    store<u32>(slot, u32(entry.hash >> 32));
    store<u32>(slot, isLocked ? u32(nowMs) + LOCK_MS : u32(nowMs) - 2 * LOCK_MS, 4);
  }
}
