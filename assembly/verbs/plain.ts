/**
 * Plain requests: GETs, and SETs without conditions, of short keys and of values that lie in their
 * items. Most requests to a cache are such.
 *
 * `run.ts` does them, too, but by way of everything else that a request or an item may be: a dozen
 * calls and fifty branches, which take longer than the waits for memory. The two loops here only
 * recognize the common case, at the entry that the touching passes saw. They refuse nothing, wait
 * for nothing and try nothing twice: the first request about which there is any doubt is left to
 * `run.ts`, so whatever it would answer is what they answer.
 *
 * Each condition has a line of its own: of `a || b` V8 computes a value, and then branches on that.
 */
import {
  ANSWER_HAS_VALUE, FLAG_TTL, FLAG_WITH_META, OP_GET, OP_SET, REQUEST_HEADER_BYTES,
  STATUS_NOT_FOUND, STATUS_OK,
} from "../wire";
import { COUNTER_GET_MISS, COUNTER_GET_OK, COUNTER_SET_OK, count } from "../counters";
import { FRAME_ARRIVAL, FRAME_GRANTS } from "../frame";
import {
  GROUP_SLOT_BYTES, SLOT_ENTRY, SLOT_FRAME, SLOT_HASH, freeFor, isMalformed,
} from "../group";
import {
  ITEM_HEADER_BYTES, ITEM_SHORT_KEY_MAX, ITEM_UNUSUAL, STATE_LIVE, STATE_PENDING, itemFlags,
  itemKind, shortKeyLength, shortValueLength,
} from "../item";
import { VERB_GET, VERB_SET, permit } from "../permit";
import { answerFor, answerTo, answerValue, answerWrite, outboxFull } from "../answer";
import {
  deadlineAt, flagsAt, idAt, isTtl, keyAtOf, keyLengthOf, kindAt, opcodeAt, plainOpcodeAt,
  readRequest, requestSize,
} from "../request";
import { copyBytes, sameBytes } from "../bytes";
import { draftPlain, plainLengthMax } from "../draft";
import { isCleared, isExpired } from "../entry";
import { itemsMax, valueBytesMax } from "../layout";
import { find, liveItemOf, loadEntry, seeAt, seemsAbsent } from "../table";
import { nowMs, readFloor, versionAfter, versionOfInsert } from "../version";
import { onHit, onWritten, poolAfter, poolForNew, rankAfter, rankOfNew } from "../policy";
import { refusal } from "../refusal";
import { KIND_MAX, isLate } from "./run";
import { WROTE, fits, publish } from "./write";

/** Answers the group's requests from `slot` on while they are plain GETs; the next slot. */
export function getPlainly(slot: u32, end: u32): u32 {
  do {
    const at = load<u32>(slot);
    const keyAt = at + REQUEST_HEADER_BYTES;
    if (isMalformed(slot)) break;
    if (plainOpcodeAt(at, FLAG_WITH_META) != OP_GET) break;
    const keyLength = keyLengthOf(at);
    if (requestSize(at) != REQUEST_HEADER_BYTES + keyLength) break;
    if (!isInOrder(slot, at, VERB_GET, keyAt, keyLength)) break;
    answerTo(load<u32>(load<u32>(slot, SLOT_FRAME)));
    const seen = load<u32>(slot, SLOT_ENTRY);
    if (seen != 0) {
      const item = liveItemOf(loadEntry(seen));
      if (!isPlainItemOf(item, keyAt, keyLength)) break;
      if (isCleared(item)) break;
      onHit(load<u64>(slot, SLOT_HASH), item);
      count(COUNTER_GET_OK);
      if (flagsAt(at) & FLAG_WITH_META) answerWithMeta(at, item);
      else answerHit(at, item, keyLength);
    } else {
      // The key may have come since its chain was touched.
      if (find(load<u64>(slot, SLOT_HASH), keyAt, keyLength)) break;
      count(COUNTER_GET_MISS);
      answerFor(idAt(at), OP_GET, STATUS_NOT_FOUND, 0, 0, 0);
    }
    slot += GROUP_SLOT_BYTES;
    if (outboxFull()) break;
  } while (slot != end);
  return slot;
}

/** Does the group's requests from `slot` on while they are plain SETs; the next slot. */
export function setPlainly(slot: u32, end: u32): u32 {
  const lengthMax = min<u32>(plainLengthMax(), valueBytesMax);
  if (refusal != STATUS_OK || itemsMax != 0) return slot;
  if (fits(ITEM_SHORT_KEY_MAX, lengthMax) != STATUS_OK) return slot;
  do {
    const at = load<u32>(slot);
    if (isMalformed(slot)) break;
    if (plainOpcodeAt(at, FLAG_TTL | FLAG_WITH_META) != OP_SET) break;
    const keyAt = keyAtOf(at);
    const keyLength = keyLengthOf(at);
    const length = at + requestSize(at) - keyAt - keyLength;
    if (length > lengthMax) break;
    if (!isInOrder(slot, at, VERB_SET, keyAt, keyLength)) break;
    let expiryMs: u64 = 0;
    if (flagsAt(at) & FLAG_TTL) {
      const ttlMs = load<u64>(at, REQUEST_HEADER_BYTES);
      if (!isTtl(ttlMs)) break;
      expiryMs = nowMs + ttlMs;
    }
    const item = writePlainly(slot, keyAt, keyLength, length, kindAt(at), expiryMs);
    if (item == 0) break;

    count(COUNTER_SET_OK);
    answerTo(load<u32>(load<u32>(slot, SLOT_FRAME)));
    if (flagsAt(at) & FLAG_WITH_META) answerWithMeta(at, item);
    else answerFor(idAt(at), OP_SET, STATUS_OK, 0, 0, 0);
    slot += GROUP_SLOT_BYTES;
    if (outboxFull()) break;
  } while (slot != end);
  return slot;
}

/** Writes over the entry that was seen, or into the empty one; the item, or 0 if it was not. */
@inline
function writePlainly(
  slot: u32, keyAt: u32, keyLength: u32, length: u32, kind: u32, expiryMs: u64,
): u32 {
  const hash = load<u64>(slot, SLOT_HASH);
  const seen = load<u32>(slot, SLOT_ENTRY);
  let entry: u64 = 0;
  let version: u64, rank: u32, pool: u32;
  if (seen != 0) {
    entry = loadEntry(seen);
    const old = liveItemOf(entry);
    if (!isPlainItemOf(old, keyAt, keyLength)) return 0;
    readFloor(old, hash);
    if (isCleared(old)) return 0;
    version = versionAfter(old);
    rank = rankAfter(old);
    pool = poolAfter(old, rank);
  } else {
    seeAt(0, freeFor(slot));
    if (!seemsAbsent()) return 0;
    version = versionOfInsert(hash);
    rank = rankOfNew();
    pool = poolForNew(hash);
  }
  const state = seen != 0 ? STATE_LIVE : STATE_PENDING;
  const item = draftPlain(pool, version, expiryMs, state, keyAt, keyLength, length, kind, rank);
  if (item == 0) return 0;
  if (publish(hash, item, seen, entry) != WROTE) return 0;
  onWritten(hash, seen == 0);
  return item;
}

@inline
function answerHit(at: u32, item: u32, keyLength: u32): void {
  const length = shortValueLength(item);
  const to = answerFor(idAt(at), OP_GET, STATUS_OK, ANSWER_HAS_VALUE, itemKind(item), length);
  copyBytes(to, item + ITEM_HEADER_BYTES + keyLength, length);
}

function answerWithMeta(at: u32, item: u32): void {
  readRequest(at);
  if (opcodeAt(at) == OP_GET) answerValue(STATUS_OK, item, true);
  else answerWrite(STATUS_OK, item, true, 0);
}

/** Whether a request has a short key and a kind that there is, is permitted, and is in time. */
@inline
function isInOrder(slot: u32, at: u32, verb: u32, keyAt: u32, keyLength: u32): bool {
  const frame = load<u32>(slot, SLOT_FRAME);
  if (keyLength - 1 >= ITEM_SHORT_KEY_MAX) return false;
  if (kindAt(at) > KIND_MAX) return false;
  if (isLate(deadlineAt(at), load<u32>(frame, FRAME_ARRIVAL))) return false;
  return permit(load<u32>(frame, FRAME_GRANTS), verb, 0, keyAt, keyLength);
}

/** Whether there is an item, which is this short key with a value that has not expired. */
@inline
function isPlainItemOf(item: u32, keyAt: u32, keyLength: u32): bool {
  if (item == 0) return false;
  if (((shortKeyLength(item) ^ keyLength) | (itemFlags(item) & ITEM_UNUSUAL)) != 0) return false;
  if (isExpired(item)) return false;
  return sameBytes(item + ITEM_HEADER_BYTES, keyAt, keyLength);
}
