/**
 * Checkpoints of idle trees, for the disk tier. An edited tree has no record for a stub to point
 * at, so eviction would drop it. The sweep therefore publishes its whole value again, with the same
 * version and an origin of its own, which keeps the record from being replicated.
 */
import { FEED_LOG, H_FEED_CONSUMERS, VERSION_COUNTER_BITS, tierMinBytes } from "../base/layout";
import { readOnlyStatus } from "../base/readOnly";
import { STATUS_OK } from "../base/wire";
import { chargeCursor, survivorReserve } from "../memory/allocator";
import { hashOfItem } from "../memory/hash";
import { ITEM_LOCATED, itemKeyLength, itemVersion } from "../memory/item";
import { valueLength } from "../memory/itemStatus";
import { headBaseVersion, headNodeBytes, isDraft, isOversized } from "../memory/treeNode";
import { nowMs } from "../memory/version";
import {
  ORIGIN_CHECKPOINT, dropRecord, fitsFeed, prepareItem, publishRecord, setOrigin,
} from "../table/feed";
import { beginUpdate } from "../collection/treeUpdate";
import {
  buildSameHead, cursorOfHead, discardHead, openTree, setBaseVersion, swapHead,
} from "../collection/tree";

export const CHECKPOINT_IDLE_MS: u64 = 60000;

/** Whether checkpoints are useful, and the log can take them. */
export function canCheckpoint(): bool {
  return tierMinBytes != 0 && (atomic.load<u32>(H_FEED_CONSUMERS) & FEED_LOG) != 0;
}

/** Checkpoints a live head if that is due. Returns when to call again (Unix ms), or 0 for never. */
export function checkpoint(at: u32, entry: u64, head: u32): u64 {
  const length = valueLength(head);
  if (headBaseVersion(head) == itemVersion(head) || length < tierMinBytes) return 0;
  if (isDraft(head) || isOversized(head) || !fitsFeed(itemKeyLength(head), length)) return 0;
  const dueMs = (itemVersion(head) >> VERSION_COUNTER_BITS) + CHECKPOINT_IDLE_MS;
  if (dueMs > nowMs) return dueMs;
  return readOnlyStatus == STATUS_OK && republish(at, entry, head) ? 0 : nowMs + 1000;
}

function republish(at: u32, entry: u64, old: u32): bool {
  const hash = hashOfItem(old);
  beginUpdate(hash, survivorReserve());
  openTree(old);
  setBaseVersion(itemVersion(old));
  const head = buildSameHead(old, ITEM_LOCATED);
  if (head == 0) return false;
  setOrigin(ORIGIN_CHECKPOINT);
  const isPrepared = prepareItem(head);
  setOrigin(0);
  if (!isPrepared) {
    discardHead(head);
    return false;
  }
  if (!swapHead(at, entry, hash, head)) {
    dropRecord();
    return false;
  }
  publishRecord();
  // The sweeping lane may write little else, and nothing is evicted from an active segment.
  chargeCursor(cursorOfHead, headNodeBytes(head));
  return true;
}
