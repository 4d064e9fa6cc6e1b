/**
 * The deadlines of a stored hash whose fields expire. Its elements are ordered like those
 * of a sorted set. The score is the deadline in Unix ms, or infinity, so expired fields come first.
 *
 * These functions need neither scratch space nor the open collection, so they can run in the middle
 * of a write or of a scan. To them, a damaged field has no deadline.
 */
import { pageBytes, pageShift } from "../base/layout";
import { TYPE_EXPIRING_HASH } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { itemInlineAt, itemKind } from "./item";
import { isPaged, valueLength } from "./itemStatus";
import { PACKED_HEADER_BYTES, SCORE_BYTES } from "./packed";
import { PAGE_LIST_HEADER } from "./pages";
import { isStub, stubDeadline } from "./stub";
import {
  NODE_BY_SCORE, childNode, firstKey, headRoot, isDraft, isTree, leafKey, nodeEntries, nodeLevel,
} from "./treeNode";
import { nowMs } from "./version";

export const NO_DEADLINE: u64 = u64.MAX_VALUE;
const VARINT_BITS_MAX: u64 = 35;

/** The position in the packed value that is being read, which may be beyond its end. */
let position: u64 = 0;

export function deadlineOfScore(score: f64): u64 {
  return score < f64(i64.MAX_VALUE) ? u64(max<f64>(score, 0)) : NO_DEADLINE;
}

/** Inverts `scoreKey`. */
function deadlineOfKey(key: u64): u64 {
  return i64(key) < 0 ? deadlineOfScore(reinterpret<f64>(key & u64(i64.MAX_VALUE))) : 0;
}

function readByte(item: u32): u64 {
  if (position++ >= u64(valueLength(item))) return 0;
  const offset = u32(position) - 1;
  const at = itemInlineAt(item);
  if (!isPaged(item)) return u64(load<u8>(at + offset));
  const page = load<u32>(at + ((offset >> pageShift) << 2), PAGE_LIST_HEADER);
  return u64(load<u8>(page + (offset & (pageBytes - 1))));
}

function readLength(item: u32): u64 {
  let length: u64 = 0;
  for (let shift: u64 = 0, byte: u64 = 0x80; byte >= 0x80 && shift < VARINT_BITS_MAX; shift += 7) {
    byte = readByte(item);
    length |= (byte & 0x7f) << shift;
  }
  return length;
}

/** Passes the next field of a packed value. */
function readDeadline(item: u32): u64 {
  const length = readLength(item);
  if (length < u64(SCORE_BYTES)) return NO_DEADLINE;
  let bits: u64 = 0;
  for (let shift: u64 = 0; shift < 64; shift += 8) bits |= readByte(item) << shift;
  position += length - u64(SCORE_BYTES);
  const valueBytes = readLength(item);
  position += valueBytes;
  return position > u64(valueLength(item)) ? NO_DEADLINE : deadlineOfScore(reinterpret<f64>(bits));
}

/** For an item of any kind, in constant time. */
export function firstDeadline(item: u32): u64 {
  if (itemKind(item) != TYPE_EXPIRING_HASH || isDraft(item)) return NO_DEADLINE;
  if (isTree(item)) return deadlineOfKey(firstKey(headRoot(item, NODE_BY_SCORE)));
  if (isStub(item)) return stubDeadline(item);
  position = PACKED_HEADER_BYTES;
  return readDeadline(item);
}

/** Whether an item is a hash that commands must treat as absent. A stub cannot tell. */
export function hasOnlyExpiredFields(item: u32): bool {
  if (firstDeadline(item) > nowMs || isStub(item)) return false;
  if (isTree(item)) {
    let node = headRoot(item, NODE_BY_SCORE);
    while (nodeLevel(node) != 0) node = childNode(node, nodeEntries(node) - 1);
    return deadlineOfKey(leafKey(node, nodeEntries(node) - 1)) <= nowMs;
  }
  for (let fields: u32 = 1; position != u64(valueLength(item)); fields++) {
    if ((fields & 3) == 0) chargeBudget(1);
    if (readDeadline(item) > nowMs) return false;
  }
  return true;
}
