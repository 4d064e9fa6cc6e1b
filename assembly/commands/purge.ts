import { FLAG_VERSION, STATUS_NOT_FOUND, STATUS_OK } from "../base/wire";
import { itemVersion, markGone } from "../memory/item";
import { toldVersion } from "../memory/status";
import { dropEntry } from "../table/entry";
import { RECORD_PURGE, dropRecord, prepareRemoval, publishRecord } from "../table/feed";
import { answerStatus } from "./answer";
import { DEFERRED, DONE } from "./outcome";
import { field, keyAt, keyLength } from "./request";
import { entryAt, entryWord, lookUp, present } from "./write";

/**
 * Drops what there is of a key up to a version because it is somebody else's: without a tombstone,
 * for it is not deleted, and without being forgotten, for it may come to this node again. The log
 * is told, and peers are not.
 */
export function purge(hash: u64): u32 {
  while (true) {
    lookUp(hash, keyAt, keyLength);
    const item = present;
    if (item == 0 || toldVersion(item) > field(FLAG_VERSION)) {
      answerStatus(STATUS_NOT_FOUND);
      return DONE;
    }
    const version = itemVersion(item);
    if (!prepareRemoval(keyAt, keyLength, version, RECORD_PURGE)) return DEFERRED;
    if (!dropEntry(entryAt(), entryWord(), hash, version)) {
      dropRecord();
      continue;
    }
    markGone(item);
    publishRecord();
    answerStatus(STATUS_OK);
    return DONE;
  }
}
