/**
 * Plain requests: GETs, and SETs without conditions, of short keys and of values that lie in their
 * items. Most requests to a cache are such.
 *
 * `run.ts` does them, too, but by way of everything else that a request or an item may be: a dozen
 * calls and fifty branches, which take longer than the waits for memory. The two loops here only
 * recognize the common case: by what decoding made of the header, and at the entry that the
 * touching passes saw. They refuse nothing, wait for nothing and try nothing twice: the first
 * request about which there is any doubt is left to `run.ts`, so whatever it would answer is what
 * they answer.
 *
 * Each condition has a line of its own: of `a || b` V8 computes a value, and then branches on that.
 */
import { copyBytes, difference } from "../base/bytes";
import { COUNTER_GET_MISS, COUNTER_GET_OK, COUNTER_SET_OK, count } from "../base/counters";
import { FRAME_ARRIVAL, FRAME_GRANTS } from "../base/frame";
import { itemsMax, valueBytesMax } from "../base/layout";
import { VERB_GET, VERB_SET, permit } from "../base/permit";
import { refusal } from "../base/refusal";
import {
  ANSWER_HAS_VALUE, FLAG_TTL, FLAG_WITH_META, OP_GET, OP_SET, REQUEST_HEADER_BYTES,
  STATUS_NOT_FOUND, STATUS_OK,
} from "../base/wire";
import { draftPlain, plainLengthMax } from "../memory/draft";
import {
  ITEM_HEADER_BYTES, ITEM_SHORT_KEY_MAX, ITEM_UNUSUAL, STATE_LIVE, STATE_PENDING, itemFlags,
  itemKind, shortKeyLength, shortValueLength,
} from "../memory/item";
import { isCleared, isExpired } from "../memory/status";
import { nowMs, readFloor, versionAfter, versionOfInsert } from "../memory/version";
import { replacedPlainly } from "../table/entry";
import { publishRecord } from "../table/feed";
import {
  entryItem, entryOf, find, isSettled, loadEntry, seeAt, seemsAbsent, swapEntry,
} from "../table/table";
import { onHit, onWritten, poolAfter, poolForNew, rankAfter, rankOfNew } from "../policy/policy";
import { answerFor, answerTo, answerValue, answerWrite, outboxFull } from "../commands/answer";
import {
  deadlineAt, flagsAt, idAt, isTtl, keyAtOf, keyLengthOf, kindAt, opcodeAt, plainOpcodeAt,
  readRequest, requestSize,
} from "../commands/request";
import { KIND_MAX, isLate } from "../commands/run";
import { WROTE, fits, prepare, publish, withdraw } from "../commands/write";
import {
  GROUP_SLOT_BYTES, SLOT_ENTRY, SLOT_FRAME, SLOT_HASH, SLOT_KEY, SLOT_KEY_LENGTH, SLOT_PLAIN,
  freeFor,
} from "./slot";

/**
 * The opcode of a well framed request if it is plain as far as its header tells, is permitted, and
 * is in time; else 0.
 */
@inline
export function plainOpcodeOf(at: u32, frame: u32): u32 {
  const isSet = opcodeAt(at) == OP_SET;
  const op = plainOpcodeAt(at, select<u32>(FLAG_TTL | FLAG_WITH_META, FLAG_WITH_META, isSet));
  const keyLength = keyLengthOf(at);
  if (op - OP_GET > OP_SET - OP_GET) return 0;
  if (keyLength - 1 >= ITEM_SHORT_KEY_MAX) return 0;
  if (kindAt(at) > KIND_MAX) return 0;
  if (isLate(deadlineAt(at), load<u32>(frame, FRAME_ARRIVAL))) return 0;
  const grants = load<u32>(frame, FRAME_GRANTS);
  const verb = select<u32>(VERB_SET, VERB_GET, isSet);
  return select<u32>(op, 0, permit(grants, verb, 0, keyAtOf(at), keyLength));
}

/** Answers the group's requests from `slot` on while they are plain GETs; the next slot. */
export function getPlainly(slot: u32, end: u32): u32 {
  do {
    if (load<u8>(slot, SLOT_PLAIN) != OP_GET) break;
    const at = load<u32>(slot);
    const keyAt = at + REQUEST_HEADER_BYTES;
    const keyLength = u32(load<u16>(slot, SLOT_KEY_LENGTH));
    if (requestSize(at) != REQUEST_HEADER_BYTES + keyLength) break;
    answerTo(load<u32>(load<u32>(slot, SLOT_FRAME)));
    const seen = load<u32>(slot, SLOT_ENTRY);
    if (seen != 0) {
      const entry = loadEntry(seen);
      const item = entryItem(entry);
      if (!isSettled(entry)) break;
      if (unlikeness(item, keyLength) != 0) break;
      if (difference(item + ITEM_HEADER_BYTES, keyAt, keyLength) != 0) break;
      if (isCleared(item)) break;
      if (isExpired(item)) break;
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
    if (load<u8>(slot, SLOT_PLAIN) != OP_SET) break;
    const at = load<u32>(slot);
    const keyAt = load<u32>(slot, SLOT_KEY);
    const keyLength = u32(load<u16>(slot, SLOT_KEY_LENGTH));
    const length = at + requestSize(at) - keyAt - keyLength;
    if (length > lengthMax) break;
    let expiryMs: u64 = 0;
    if (flagsAt(at) & FLAG_TTL) {
      const ttlMs = load<u64>(at, REQUEST_HEADER_BYTES);
      if (!isTtl(ttlMs)) break;
      expiryMs = nowMs + ttlMs;
    }
    const item = load<u32>(slot, SLOT_ENTRY) != 0
      ? overwrite(slot, keyAt, keyLength, length, kindAt(at), expiryMs)
      : insert(slot, keyAt, keyLength, length, kindAt(at), expiryMs);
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

/** Writes over the entry that was seen; the item, or 0 if it did not. */
@inline
function overwrite(
  slot: u32, keyAt: u32, keyLength: u32, length: u32, kind: u32, expiryMs: u64,
): u32 {
  const hash = load<u64>(slot, SLOT_HASH);
  const seen = load<u32>(slot, SLOT_ENTRY);
  const entry = loadEntry(seen);
  const old = entryItem(entry);
  if (!isSettled(entry)) return 0;
  if (unlikeness(old, keyLength) != 0) return 0;
  if (difference(old + ITEM_HEADER_BYTES, keyAt, keyLength) != 0) return 0;
  readFloor(old, hash);
  if (isCleared(old)) return 0;
  if (isExpired(old)) return 0;
  const rank = rankAfter(old);
  const item = draftPlain(
    poolAfter(old, rank), versionAfter(old), expiryMs, STATE_LIVE, keyAt, keyLength, length, kind,
    rank,
  );
  if (item == 0) return 0;
  if (!prepare(item)) return 0;
  if (!swapEntry(seen, entry, entryOf(hash, item))) {
    withdraw(item);
    return 0;
  }
  replacedPlainly(old, ITEM_HEADER_BYTES + keyLength + length, rank);
  publishRecord();
  onWritten(hash, false);
  return item;
}

/** Writes into the empty entry that was seen; the item, or 0 if it did not. */
@inline
function insert(slot: u32, keyAt: u32, keyLength: u32, length: u32, kind: u32, expiryMs: u64): u32 {
  const hash = load<u64>(slot, SLOT_HASH);
  seeAt(0, freeFor(slot));
  if (!seemsAbsent()) return 0;
  const version = versionOfInsert(hash);
  const rank = rankOfNew();
  const item = draftPlain(
    poolForNew(hash), version, expiryMs, STATE_PENDING, keyAt, keyLength, length, kind, rank,
  );
  if (item == 0) return 0;
  if (publish(hash, item, 0, 0) != WROTE) return 0;
  onWritten(hash, true);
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

/** 0 if an item is a key of this length with its value, and nothing else. */
@inline
function unlikeness(item: u32, keyLength: u32): u32 {
  return (shortKeyLength(item) ^ keyLength) | (itemFlags(item) & ITEM_UNUSUAL);
}
