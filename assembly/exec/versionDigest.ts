/**
 * Lets the host read several keys as of one instant without the exclusive section: it takes the
 * digest of their versions before and after its reads, and repeats them if the two differ (the
 * double collect of Afek et al., "Atomic snapshots of shared memory", 1993).
 *
 * A key's versions only grow, so an equal version means that it has not changed. An absent key is
 * represented by its version floor: an insert takes a version above the floor, and the removal that
 * would hide the insert raises the floor to that version.
 */
import { databaseOf } from "../base/database";
import { FRAME_HEADER_BYTES, frameEnd } from "../base/frame";
import { inboxAt_ } from "../base/layout";
import { pin, unpin } from "../memory/epoch";
import { itemVersion } from "../memory/item";
import { clearVersionOf, floorVersion, readClearVersion } from "../memory/version";
import { entryItem, find, foundEntry } from "../table/table";
import { keyAtOf, keyLengthOf } from "../commands/request";
import { BATCH_SIZE, decodeInto, hashBatch, prefetchBatch, slotAt, slotIndex } from "./batch";
import { BATCH_SLOT_BYTES, SLOT_HASH, SLOT_KEY, SLOT_KEY_LENGTH } from "./slot";

/** Odd, so that each step of the digest is a bijection. */
const MULTIPLIER: u64 = 0x9e3779b97f4a7c15;

/**
 * The digest for the keys of the inbox's first frame, which are all in one database. The frame has
 * at least one request, and has either not started or finished.
 */
export function versionDigest(isRecheck: bool): u64 {
  const end = frameEnd(inboxAt_);
  let at = inboxAt_ + FRAME_HEADER_BYTES;
  pin();
  readClearVersion();
  let digest = mix(0, clearVersionOf(databaseOf(keyAtOf(at), keyLengthOf(at))));
  while (at < end) {
    let last = slotAt(0);
    for (; at < end && last != slotAt(BATCH_SIZE); last += BATCH_SLOT_BYTES) {
      at = decodeInto(last, inboxAt_, at, end);
    }
    hashBatch(slotIndex(last));
    if (!isRecheck) prefetchBatch(slotIndex(last));
    for (let slot = slotAt(0); slot != last; slot += BATCH_SLOT_BYTES) {
      digest = mix(digest, versionOf(slot, isRecheck));
    }
  }
  unpin();
  return digest;
}

/** The two reads of the floor enclose the two lookups. */
@inline
function versionOf(slot: u32, isRecheck: bool): u64 {
  const hash = load<u64>(slot, SLOT_HASH);
  const earlierFloor = isRecheck ? 0 : floorVersion(hash);
  if (find(hash, load<u32>(slot, SLOT_KEY), load<u16>(slot, SLOT_KEY_LENGTH))) {
    return itemVersion(entryItem(foundEntry));
  }
  return ~(isRecheck ? floorVersion(hash) : earlierFloor);
}

@inline
function mix(digest: u64, word: u64): u64 {
  const product = (digest ^ word) * MULTIPLIER;
  return product ^ (product >> 32);
}
