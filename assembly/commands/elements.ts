/**
 * ELEMENTS: reads a part of a collection. It is counted as GET, unless with PEEK or INSPECT. Like
 * EDIT, it is not part of the protocol: the tests of trees drive the core with these two.
 */
import { COUNTER_GET_ERROR, COUNTER_GET_MISS, COUNTER_GET_OK, count } from "../base/counters";
import { packedBytesMax } from "../base/layout";
import {
  FLAG_INSPECT, FLAG_PEEK, FORM_ON_DISK, FORM_PACKED, FORM_TREE, QUERY_BELOW, QUERY_COUNT,
  QUERY_FIND, QUERY_RANGE, QUERY_RANK, QUERY_SCAN, QUERY_UP_TO, STATUS_BAD_REQUEST,
  STATUS_NOT_FOUND, STATUS_OK, STATUS_VERSION_MISMATCH, TYPE_ANY, TYPE_LIST, TYPE_SORTED_SET,
} from "../base/wire";
import { itemKind } from "../memory/item";
import { copyValue, statedCount, valueLength as lengthOf } from "../memory/itemStatus";
import { sampleRead } from "../memory/keySample";
import { SCORE_BYTES, readElement, scoreKey } from "../memory/packed";
import { isStub, stubLength } from "../memory/stub";
import { isTree } from "../memory/treeNode";
import { onHit } from "../policy/policy";
import {
  elementCount, findMember, isTreeOpen, rankOfFound, rankOfScore,
} from "../collection/collection";
import { rankOfIndex } from "../collection/operations";
import { countBefore, memberRoot, rankRoot, sortKeyAt } from "../collection/tree";
import {
  OPENED, REFUSED, describe, describeOpen, openCurrent, respondDescribed, respondElements,
  respondRanks, respondRun,
} from "./collectionAccess";
import { checkConditions, rejectWith, rejectWrongType } from "./condition";
import { DEFERRED, DONE } from "./outcome";
import { awaitValue } from "./pendingReads";
import { has, keyAt, keyLength, kind, valueAt, valueLength } from "./request";
import { respondStatus, respondWrite } from "./response";
import { CONFLICT, NO_MEMORY, current, lookUp } from "./write";

/** A cursor is the top of a sort key, and small enough for a double. */
const CURSOR_SHIFT: u64 = 12;
const CURSOR_END: u64 = 1 << 52;

export function elements(hash: u64): u32 {
  if (!isQueryValid()) return rejectWith(COUNTER_GET_ERROR, STATUS_BAD_REQUEST);
  let result = CONFLICT;
  while (result == CONFLICT) {
    lookUp(hash, keyAt, keyLength);
    if (!has(FLAG_PEEK | FLAG_INSPECT)) sampleRead(hash, keyAt, keyLength, current);
    if (current == 0 || checkConditions(current) != STATUS_OK) {
      countRead(COUNTER_GET_MISS);
      if (current == 0) respondStatus(STATUS_NOT_FOUND);
      else respondWrite(STATUS_VERSION_MISMATCH, current, true, 0);
      return DONE;
    }
    if (!isStub(current) && !has(FLAG_PEEK | FLAG_INSPECT)) onHit(hash, current);
    if (kind() == TYPE_ANY) return respondAnyItem(current);
    if (itemKind(current) != kind()) return rejectWrongType(COUNTER_GET_ERROR);
    if (isStub(current)) return awaitValue(current);
    result = openCurrent(hash);
  }
  if (result == NO_MEMORY) return DEFERRED;
  if (result != OPENED) return rejectWith(COUNTER_GET_ERROR, result - REFUSED);
  countRead(COUNTER_GET_OK);
  describeOpen(current);
  runQuery(u32(load<u8>(valueAt)), valueAt + 1, valueLength - 1);
  return DONE;
}

@inline
function countRead(counter: u32): void {
  if (!has(FLAG_PEEK | FLAG_INSPECT)) count(counter);
}

function isQueryValid(): bool {
  if (valueLength == 0) return false;
  const query = u32(load<u8>(valueAt));
  const length = valueLength - 1;
  if (query == QUERY_COUNT) return length == 0;
  if (kind() == TYPE_ANY) return false;
  if (query == QUERY_RANGE) return length == 8;
  if (kind() == TYPE_LIST) return false;
  if (query == QUERY_FIND || query == QUERY_RANK) return true;
  if (query == QUERY_SCAN) return length == 12 && load<u32>(valueAt, 9) != 0;
  if (kind() != TYPE_SORTED_SET || length < SCORE_BYTES || isNaN<f64>(load<f64>(valueAt, 1))) {
    return false;
  }
  return query == QUERY_BELOW || (query == QUERY_UP_TO && length == SCORE_BYTES);
}

function runQuery(query: u32, at: u32, length: u32): void {
  if (query == QUERY_FIND || query == QUERY_RANK) {
    const element = findMember(at, length);
    const rank = element != 0 && query == QUERY_RANK ? rankOfFound(element) : 0;
    if (element == 0) respondElements(0, 0, 0);
    else respondRun(rank, 1, element, readElement(kind(), element));
  } else if (query == QUERY_RANGE) {
    const rank = min<u32>(rankOfIndex(load<i32>(at)), elementCount());
    respondRanks(rank, rankRoot(), rank, min<u32>(load<u32>(at, 4), elementCount() - rank));
  } else if (query == QUERY_SCAN) {
    if (isTreeOpen) respondPage(load<u64>(at), load<u32>(at, 8));
    else respondRanks(0, 0, 0, elementCount());
  } else if (query == QUERY_COUNT) {
    respondElements(0, 0, 0);
  } else {
    const key = scoreKey(load<f64>(at)) + u64(query == QUERY_UP_TO);
    respondElements(rankOfScore(key, at + SCORE_BYTES, length - SCORE_BYTES), 0, 0);
  }
}

function rankOfCursor(cursor: u64): u32 {
  if (cursor >= CURSOR_END) return elementCount();
  return countBefore(memberRoot(), cursor << CURSOR_SHIFT, 0, 0);
}

/** A page has all elements with the cursor of its last one, so that none is skipped. */
function respondPage(cursor: u64, limit: u32): void {
  const from = rankOfCursor(cursor);
  let to = from + min<u32>(limit, elementCount() - from);
  if (to != elementCount()) {
    cursor = (sortKeyAt(to - 1) >> CURSOR_SHIFT) + 1;
    to = rankOfCursor(cursor);
  }
  respondRanks(to == elementCount() ? 0 : cursor, memberRoot(), from, to - from);
}

/** Describes an item of any type in constant time, with its value if that is small. */
function respondAnyItem(item: u32): u32 {
  countRead(COUNTER_GET_OK);
  const length = isStub(item) ? stubLength(item) : lengthOf(item);
  const form = isStub(item) ? FORM_ON_DISK : isTree(item) ? FORM_TREE : FORM_PACKED;
  const hasValue = form == FORM_PACKED && length <= packedBytesMax;
  describe(item, form == FORM_ON_DISK ? 0 : statedCount(item), length, form);
  const at = respondDescribed(itemKind(item), 0, hasValue ? length : 0);
  if (hasValue) copyValue(at, item, length);
  return DONE;
}
