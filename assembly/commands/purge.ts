/** PURGE: drops this node's copy of a key, for example because it no longer owns the key. */
import { FLAG_VERSION, STATUS_NOT_FOUND, STATUS_OK } from "../base/wire";
import { itemVersion, markUnlinked } from "../memory/item";
import { replicatedVersion } from "../memory/itemStatus";
import { dropEntry } from "../table/entry";
import { RECORD_PURGE, dropRecord, prepareRemoval, publishRecord } from "../table/feed";
import { field, keyAt, keyLength } from "./request";
import { DEFERRED, respondStatus } from "./response";
import { entryAt, entryWord, lookUp, present } from "./write";

/**
 * Drops the key if its version is at most the request's. Leaves no tombstone, since the key is not
 * deleted, and does not raise the eviction watermark, since the key may return to this node. The
 * removal is logged but not replicated.
 */
export function purge(hash: u64): u32 {
  while (true) {
    lookUp(hash, keyAt, keyLength);
    const item = present;
    if (item == 0 || replicatedVersion(item) > field(FLAG_VERSION)) {
      return respondStatus(STATUS_NOT_FOUND);
    }
    const version = itemVersion(item);
    if (!prepareRemoval(keyAt, keyLength, version, RECORD_PURGE)) return DEFERRED;
    if (!dropEntry(entryAt, entryWord, hash, version)) {
      dropRecord();
      continue;
    }
    markUnlinked(item);
    publishRecord();
    return respondStatus(STATUS_OK);
  }
}
