/**
 * Reads several keys as of one instant without the exclusive section. `readKeys` keeps a digest of
 * the versions that it finds, and `areKeysUnchanged` looks them up again (the double collect of
 * Afek et al., "Atomic snapshots of shared memory", 1993). The host calls the first in every arena
 * before it calls the second in any.
 *
 * A key's versions only grow, so an equal version means that it has not changed. An absent key is
 * represented by its version floor: an insert takes a version above the floor, and the removal that
 * would hide the insert raises the floor to that version.
 *
 *   inbox    | entries | names, each behind two spare bytes for the prefix of its database |
 *   entry    0 offset of the name u32 | 4 its length u32 | 8 end of its reply u32, a result
 *   outbox   | the keys' values as RESP bulk strings or nulls |
 */
import { COUNTER_GET_MISS, COUNTER_GET_OK, countBy } from "../base/counters";
import { PREFIX_BYTES, PREFIX_MARK, prefixLength } from "../base/database";
import { writeNumber } from "../base/decimal";
import { inboxAt_, outboxAt_ } from "../base/layout";
import { pin, unpin } from "../memory/epoch";
import { isGateClosed } from "../memory/exclusiveSection";
import { itemType, itemVersion } from "../memory/item";
import { copyValue, isAlive, valueLength } from "../memory/itemStatus";
import { sampleRead } from "../memory/keySample";
import { isStub } from "../memory/stub";
import { clearVersionOf, floorVersion, readClearVersion, setClock } from "../memory/version";
import { entryItem, find, findAtHint, foundEntry, setLookupHint } from "../table/table";
import { beginBatch, endBatch, onHit } from "../policy/policy";
import { BATCH_SIZE, STRIDE_ITEM, hashBatch, prefetchBatch, slotAt } from "./batch";
import { SLOT_ENTRY, SLOT_HASH, SLOT_KEY, SLOT_KEY_LENGTH, SLOT_STRIDE } from "./slot";

/** The output of `readKeys` besides the digest. Forms 2 and 3 are values in that RESP version. */
const FORM_NOTHING: u32 = 0;
const FORM_COUNT: u32 = 1;
const FORM_RESP3: u32 = 3;
/** The gate is closed, a value is on disk, or the values are too large. */
const UNREAD: i32 = -1;

const ENTRY_BYTES: u32 = 12;
const ENTRY_LENGTH: u32 = 4;
const ENTRY_REPLY_END: u32 = 8;
/** `$`, ten digits and two CRLFs. */
const FRAMING_BYTES_MAX: u32 = 15;
const CRLF: u16 = 0x0a0d;
const BULK: u8 = 0x24;
/** `$-1` and `_`, with their CRLF. */
const NULL_RESP2: u64 = 0x0a0d312d24;
const NULL_RESP3: u64 = 0x0a0d5f;
/** Odd, so that each step of the digest is a bijection. */
const MULTIPLIER: u64 = 0x9e3779b97f4a7c15;

let digest: u64 = 0;
let replyBytes: u32 = 0;

/**
 * Returns the number of keys that exist, or UNREAD. `bytesMax` limits the replies, and is at most
 * MESSAGE_BYTES_MAX. `now` is Unix ms.
 */
export function readKeys(keys: u32, database: u32, form: u32, bytesMax: u32, now: f64): i32 {
  setClock(u64(now));
  pin();
  const result = isGateClosed() ? UNREAD : collect(keys, database, form, bytesMax);
  unpin();
  if (result != UNREAD && form != FORM_NOTHING) {
    countBy(COUNTER_GET_OK, u64(result));
    countBy(COUNTER_GET_MISS, u64(keys - result));
  }
  return result;
}

function collect(keys: u32, database: u32, form: u32, bytesMax: u32): i32 {
  readClearVersion();
  digest = mix(0, clearVersionOf(database));
  replyBytes = 0;
  let found: i32 = 0;
  for (let first: u32 = 0; first < keys; first += BATCH_SIZE) {
    const n = decodeKeys(first, keys, database);
    prefetchBatch(n);
    beginBatch();
    for (let i: u32 = 0; i < n; i++) {
      const hash = load<u64>(slotAt(i), SLOT_HASH);
      const floor = floorVersion(hash);
      const item = itemOf(slotAt(i), true);
      digest = mix(digest, item != 0 ? itemVersion(item) : ~floor);
      if (form == FORM_NOTHING) continue;
      const live = item != 0 && isAlive(item) ? item : 0;
      if (form != FORM_COUNT && !writeValue(live, form, bytesMax)) return UNREAD;
      store<u32>(inboxAt_ + (first + i) * ENTRY_BYTES, replyBytes, ENTRY_REPLY_END);
      if (live != 0 && !isStub(live)) onHit(hash, live);
      sampleRead(hash, load<u32>(slotAt(i), SLOT_KEY), load<u16>(slotAt(i), SLOT_KEY_LENGTH), live);
      found += i32(live != 0);
    }
    if (form != FORM_NOTHING) endBatch(n);
  }
  return found;
}

/**
 * Whether the keys of the last `readKeys`, which must be in the inbox, have kept its versions. With
 * `isNext`, nothing else has run on this lane since, so a single batch is still hashed.
 */
export function areKeysUnchanged(keys: u32, database: u32, isNext: bool): bool {
  pin();
  // Entries may be moving, so neither a lookup during a section nor an earlier hint is reliable.
  const isUnchanged = !isGateClosed() && digestOf(keys, database, isNext) == digest;
  unpin();
  return isUnchanged;
}

function digestOf(keys: u32, database: u32, isNext: bool): u64 {
  const isHashed = isNext && keys <= BATCH_SIZE;
  let again = mix(0, clearVersionOf(database));
  for (let first: u32 = 0; first < keys; first += BATCH_SIZE) {
    const n = isHashed ? keys : decodeKeys(first, keys, database);
    for (let i: u32 = 0; i < n; i++) {
      const item = itemOf(slotAt(i), false);
      // The two reads of the floor enclose the two lookups.
      const word = item != 0 ? itemVersion(item) : ~floorVersion(load<u64>(slotAt(i), SLOT_HASH));
      again = mix(again, word);
    }
  }
  return again;
}

/** Fills and hashes the slots of a batch for the entries from `first` on; returns their number. */
function decodeKeys(first: u32, keys: u32, database: u32): u32 {
  const n = min<u32>(keys - first, BATCH_SIZE);
  for (let i: u32 = 0; i < n; i++) {
    const entry = inboxAt_ + (first + i) * ENTRY_BYTES;
    const nameAt = inboxAt_ + load<u32>(entry);
    const length = load<u32>(entry, ENTRY_LENGTH);
    const prefix = database != 0 ? PREFIX_BYTES : prefixLength(nameAt, length);
    if (prefix != 0) store<u16>(nameAt - PREFIX_BYTES, PREFIX_MARK | (database << 8));
    const slot = slotAt(i);
    // Prefetching looks at the opcode of the slot's request, which is only a hint.
    store<u32>(slot, inboxAt_);
    store<u32>(slot, nameAt - prefix, SLOT_KEY);
    store<u16>(slot, length + prefix, SLOT_KEY_LENGTH);
    store<u8>(slot, STRIDE_ITEM, SLOT_STRIDE);
  }
  hashBatch(n);
  return n;
}

/** The key's item, alive or not, or 0. */
@inline
function itemOf(slot: u32, isPrefetched: bool): u32 {
  const keyAt = load<u32>(slot, SLOT_KEY);
  const keyLength = u32(load<u16>(slot, SLOT_KEY_LENGTH));
  setLookupHint(isPrefetched ? load<u32>(slot, SLOT_ENTRY) : 0, 0);
  const isFound = findAtHint(keyAt, keyLength)
    || find(load<u64>(slot, SLOT_HASH), keyAt, keyLength);
  return isFound ? entryItem(foundEntry) : 0;
}

/** Appends the reply for a live item or 0. Returns false if it cannot. */
@inline
function writeValue(item: u32, form: u32, bytesMax: u32): bool {
  let at = outboxAt_ + replyBytes;
  if (item == 0 || itemType(item) != 0) {
    store<u64>(at, form == FORM_RESP3 ? NULL_RESP3 : NULL_RESP2);
    replyBytes += form == FORM_RESP3 ? 3 : 5;
    return replyBytes <= bytesMax;
  }
  const length = valueLength(item);
  if (isStub(item) || replyBytes + FRAMING_BYTES_MAX + length > bytesMax) return false;
  store<u8>(at, BULK);
  at += 1 + writeNumber(at + 1, i64(length));
  store<u16>(at, CRLF);
  copyValue(at + 2, item, length);
  store<u16>(at + 2 + length, CRLF);
  replyBytes = at + length + 4 - outboxAt_;
  return true;
}

@inline
function mix(state: u64, word: u64): u64 {
  const product = (state ^ word) * MULTIPLIER;
  return product ^ (product >> 32);
}
