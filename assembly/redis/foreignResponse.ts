/** Serves the requests of `foreignRequest.ts`, in the arena that has the key. */
import { packedBytesMax } from "../base/layout";
import { spent } from "../base/workBudget";
import { statedCount } from "../memory/itemStatus";
import { isStub } from "../memory/stub";
import { isTreeOpen } from "../collection/collection";
import { startBudget, workspace } from "./context";
import { GET_VALUE, OPEN_TREE } from "./foreignRequest";
import {
  addedCount, beginCommand, editedCount, exists, expiryMs, item, kind, length, removedCount,
  runForeignOperation, value, waiterCount,
} from "./keyspace";
import { resume } from "./transaction";
import {
  FOREIGN_ADDED, FOREIGN_COUNT, FOREIGN_DATA_AT, FOREIGN_DATA_LENGTH, FOREIGN_EXPIRY, FOREIGN_KIND,
  FOREIGN_LENGTH, FOREIGN_REMOVED, FOREIGN_STATE, FOREIGN_WAITERS, FOREIGN_WORK, KEY_ABSENT,
  KEY_IN_MEMORY, KEY_ON_DISK, KEY_TREE_OPEN, W_FOREIGN,
} from "./workspace";

/**
 * Serves a request for the key in W_FOREIGN within the running transaction. `option` is the access
 * of an OPEN, or the kind of the `bytes` in scratch space. For an EDIT, `expiry` is the `sentBytes`
 * of `editValue`. The work is bounded by the size of one value, and is charged where the command
 * runs.
 */
export function serveForeignKey(
  operation: u32, option: u32, keyBytes: u32, keyHash: u64, bytes: u32, expiry: u64,
): void {
  const response = workspace + W_FOREIGN;
  startBudget(i32.MAX_VALUE);
  resume();
  beginCommand(true);
  runForeignOperation(operation, option, keyBytes, keyHash, bytes, expiry);
  store<u32>(response, 0, FOREIGN_DATA_LENGTH);
  store<u32>(response, addedCount, FOREIGN_ADDED);
  store<u32>(response, removedCount, FOREIGN_REMOVED);
  store<u32>(response, editedCount, FOREIGN_COUNT);
  if (operation <= OPEN_TREE) describe(response, operation == GET_VALUE);
  if (operation == OPEN_TREE && isTreeOpen) store<u32>(response, KEY_TREE_OPEN, FOREIGN_STATE);
  store<u32>(response, spent, FOREIGN_WORK);
}

/** Adds the state of the open key to a response. A small value is included, to save a request. */
function describe(response: u32, needsValue: bool): void {
  if (needsValue || (exists && !isStub(item) && length() <= packedBytesMax)) {
    store<u32>(response, value(), FOREIGN_DATA_AT);
    store<u32>(response, length(), FOREIGN_DATA_LENGTH);
  }
  const state = !exists ? KEY_ABSENT : isStub(item) ? KEY_ON_DISK : KEY_IN_MEMORY;
  store<u32>(response, state, FOREIGN_STATE);
  store<u32>(response, kind, FOREIGN_KIND);
  store<u32>(response, waiterCount(), FOREIGN_WAITERS);
  store<u64>(response, expiryMs, FOREIGN_EXPIRY);
  store<u32>(response, length(), FOREIGN_LENGTH);
  store<u32>(response, state == KEY_IN_MEMORY ? statedCount(item) : 0, FOREIGN_COUNT);
}
