/**
 * Lists the hashes that have expired fields. It changes none: only a key's master may, and the host
 * knows which that is (`src/node/fieldSweeper.ts`).
 *
 *   list   0 bytes of the keys u32 | 4 for each: length u16, stored key
 */
import { BUCKET_BYTES, tableAt, tableBuckets } from "../base/layout";
import { firstDeadline } from "../memory/deadlines";
import { pin, unpin } from "../memory/epoch";
import { itemKeyAt, itemKeyLength } from "../memory/item";
import { isAlive, isWithheld } from "../memory/itemStatus";
import { nowMs, readClearVersion, setClock } from "../memory/version";
import { lowerFieldsDue, takeDueRange } from "../table/dueFields";
import { bucketsPerRange } from "../table/events";
import {
  BUCKET_LINK, ENTRY_BYTES, entryItem, isTentative, loadEntry, overflowOf,
} from "../table/table";
import { prefetchItems } from "./sweep";

/** A step ends with the range in which it reaches one of these. */
const STEP_BUCKETS: u32 = 512;
const STEP_KEYS: u32 = 128;
/** A hash that stays due, as on a replica, is listed less and less often, down to this period. */
const RETRY_MS_MAX: u64 = 5000;

let nextRange: u32 = 0;
let listEnd: u32 = 0;
let listLimit: u32 = 0;
let keys: u32 = 0;

/** Takes a step, and writes its list from `at` up to `end`. Returns whether it has ended a pass. */
export function listDueHashes(at: u32, end: u32, now: f64): bool {
  setClock(u64(now));
  pin();
  readClearVersion();
  listEnd = at + 4;
  listLimit = end;
  keys = 0;
  const size = bucketsPerRange();
  const ranges = (tableBuckets() + size - 1) / size;
  for (let work: u32 = 0; nextRange < ranges && work < STEP_BUCKETS && keys < STEP_KEYS;) {
    const range = nextRange++;
    if (!takeDueRange(range)) continue;
    const to = min<u32>((range + 1) * size, tableBuckets());
    prefetchItems(range * size, to);
    for (let n = range * size; n < to; n++) visitChain(tableAt + n * BUCKET_BYTES, range);
    work += size;
  }
  unpin();
  store<u32>(at, listEnd - at - 4);
  if (nextRange < ranges) return false;
  nextRange = 0;
  return true;
}

function visitChain(home: u32, range: u32): void {
  for (let bucket = home; bucket != 0; bucket = overflowOf(bucket)) {
    for (let at = bucket; at < bucket + BUCKET_LINK; at += ENTRY_BYTES) {
      const entry = loadEntry(at);
      if (entry == 0 || isTentative(entry)) continue;
      if (!isAlive(entryItem(entry)) && !isWithheld(entryItem(entry))) continue;
      let dueMs = firstDeadline(entryItem(entry));
      if (dueMs <= nowMs) {
        append(entryItem(entry));
        dueMs = nowMs + min<u64>(nowMs - dueMs, RETRY_MS_MAX);
      }
      lowerFieldsDue(range, dueMs);
    }
  }
}

function append(item: u32): void {
  const length = itemKeyLength(item);
  if (length + 2 > listLimit - listEnd) return;
  store<u16>(listEnd, u16(length));
  memory.copy(listEnd + 2, itemKeyAt(item), length);
  listEnd += 2 + length;
  keys++;
}
