/** PURGE: drops this node's copy of a key, for example because it no longer owns the key. */
import { FLAG_IF_ABSENT, FLAG_VERSION, STATUS_NOT_FOUND, STATUS_OK } from "../base/wire";
import { itemVersion, markUnlinked } from "../memory/item";
import { replicatedVersion } from "../memory/itemStatus";
import { versionOfInsert } from "../memory/version";
import { dropEntry } from "../table/entry";
import { RECORD_PURGE, dropRecord, prepareRemoval, publishRecord } from "../table/feed";
import { field, has, keyAt, keyLength } from "./request";
import { DEFERRED, respondStatus } from "./response";
import { entryAt, entryWord, lookUp, present } from "./write";

/**
 * Drops the key if its version is at most the request's. Leaves no tombstone, since the key is not
 * deleted, and does not raise the eviction watermark, since the key may return to this node. The
 * removal is logged but not replicated.
 */
export function purge(hash: u64): u32 {
  if (has(FLAG_IF_ABSENT)) return purgeHistory(hash);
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

/**
 * Logs a purge of all that an absent key has ever been. A restore then merges an old version,
 * which in a recovery would otherwise lose to the delete that the store has forgotten.
 */
function purgeHistory(hash: u64): u32 {
  lookUp(hash, keyAt, keyLength);
  if (present != 0) return respondStatus(STATUS_NOT_FOUND);
  if (!prepareRemoval(keyAt, keyLength, versionOfInsert(hash) - 1, RECORD_PURGE)) return DEFERRED;
  publishRecord();
  return respondStatus(STATUS_OK);
}
