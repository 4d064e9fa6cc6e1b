/**
 * A *walk* is a peer's SCAN whose value selects keys and says what to make of them. `scan.ts`
 * visits the table. The result is a frame of requests that another store can execute as it is,
 * digests, or the puts of a backup. See `docs/internals/formats.md#walks`.
 *
 *   0 output u8 | 1 in use only u8 | 2 databases u16 | 4 unsharded u16 | 6 ranges u16
 *   8 changed since u32 | 12 bytes of the mask u16 | 14 leaf bits u16 | 16 version u64
 *   24 end position u32 | 28 mask | the end of each range's first key u32 | those keys
 *
 * Digests are added to a table behind the eviction watermarks, which the host reads and resets.
 * Keys below the walk's version are old, and the others recent:
 *
 *   leaf   0 sum of the old keys' hashes u32 | 4 the recent ones' | 8 keys | 12 recent keys
 */
import { copyVectors } from "../base/bytes";
import { DIGEST_BYTES, DIGEST_LEAVES, H_WATERMARKS_AT, RECORD_HEADER_BYTES } from "../base/layout";
import { slotOf, slotOfDatabase } from "../base/slot";
import {
  FIELD_BYTES, FLAG_EXPIRY, FLAG_FINGERPRINT, FLAG_OFFER, FLAG_PEEK, FLAG_TOMBSTONE, FLAG_USAGE,
  FLAG_VERSION, OP_GET, OP_MERGE, REQUEST_HEADER_BYTES, WALK_DIGESTS, WALK_OFFERS, WALK_PUTS,
  WALK_RECORDS,
} from "../base/wire";
import { mix, mixBytes, valueFingerprint } from "../memory/fingerprint";
import { hashOfItem } from "../memory/hash";
import {
  itemDatabase, itemExpiryMs, itemKeyAt, itemKeyLength, itemKind, itemVersion,
} from "../memory/item";
import {
  TOMBSTONE_GRACE_MS, copyValue, isAlive, isExpired, isTombstone, isVisibleToPeers, isWithheld,
  replicatedVersion, valueLength,
} from "../memory/itemStatus";
import { isStub, stubLength } from "../memory/stub";
import { nowMs } from "../memory/version";
import { WATERMARK_SLOTS } from "../table/evictionWatermark";
import { RECORD_FILLER, RECORD_PUT, recordBytes as putBytes } from "../table/feed";
import { isInUse, usageOf } from "../policy/usage";
import { writeRequestHeader } from "./request";

@unmanaged
class Selection {
  output: u8;
  isInUseOnly: bool;
  databases: u16;
  unsharded: u16;
  ranges: u16;
  changedSince: u32;
  maskBytes: u16;
  leafBits: u16;
  version: u64;
  endPosition: u32;
}

const SELECTION_BYTES: u32 = 28;
const LEAF_BITS_MAX: u16 = 16;
/** A larger item is offered instead, so that several fit a page. The receiver fetches it. */
const RECORD_BYTES_MAX: u32 = 24 << 10;
const OFFER_BYTES: u32 = REQUEST_HEADER_BYTES + 2 * FIELD_BYTES;
const NOTICE_BYTES: u32 = REQUEST_HEADER_BYTES + FIELD_BYTES;
/** Until its page ends, a key of a digest is `| leaf << 1, is recent u32 | hash u32 |`. */
const SUMMAND_BYTES: u32 = 8;

let selection: Selection = changetype<Selection>(0);
let maskAt: u32 = 0;
let rangesAt: u32 = 0;
/** The hash of the key that `leafOf` was last given. It is the same on all nodes. */
let keyHash: u64 = 0;
/** The items that this page has loaded. */
export let examined: u32 = 0;

export function digestsAt(): u32 {
  return load<u32>(H_WATERMARKS_AT) + (WATERMARK_SLOTS << 3);
}

/** Returns false if the selection is malformed. */
export function beginWalk(at: u32, length: u32): bool {
  if (length < SELECTION_BYTES) return false;
  selection = changetype<Selection>(at);
  maskAt = at + SELECTION_BYTES;
  rangesAt = maskAt + selection.maskBytes;
  examined = 0;
  if (u32(selection.output) > WALK_PUTS || selection.leafBits > LEAF_BITS_MAX) return false;
  if (isDigesting() && load<u32>(H_WATERMARKS_AT) == 0) return false;
  const keysOffset = rangesAt - at + 4 * u32(selection.ranges);
  if (keysOffset > length) return false;
  let end: u32 = 0;
  for (let n: u32 = 0; n < u32(selection.ranges); n++) {
    if (load<u32>(rangesAt + 4 * n) < end) return false;
    end = load<u32>(rangesAt + 4 * n);
  }
  return end == length - keysOffset;
}

@inline
function isDigesting(): bool {
  return u32(selection.output) == WALK_DIGESTS;
}

@inline
function writesPuts(): bool {
  return u32(selection.output) == WALK_PUTS;
}

export function changedSince(): u32 {
  return selection.changedSince;
}

/** The first position that the page must leave out, or 0. */
export function endPosition(): u32 {
  return selection.endPosition;
}

/** Whether the walk will probably read the values of the items that it loads. */
export function readsValues(): bool {
  if (selection.isInUseOnly) return false;
  return u32(selection.output) != WALK_OFFERS || selection.leafBits == 0;
}

export function isWalked(item: u32): bool {
  examined++;
  if (((u32(selection.databases) >> itemDatabase(item)) & 1) == 0) return false;
  if (selection.isInUseOnly ? !isAlive(item) || !isInUse(item) : !isVisibleToPeers(item)) {
    return false;
  }
  // Keys in use pass the eviction watermark of their receiver.
  if (selection.isInUseOnly && isWithheld(item)) return false;
  if (writesPuts() && !hasValue(item)) return false;
  if (selection.maskBytes == 0) return true;
  const leaf = leafOf(item);
  if (leaf >> 3 >= u32(selection.maskBytes)) return false;
  return ((u32(load<u8>(maskAt + (leaf >> 3))) >> (leaf & 7)) & 1) != 0;
}

function leafOf(item: u32): u32 {
  const bits = u32(selection.leafBits);
  if (bits != 0) keyHash = mixBytes(itemKeyLength(item), itemKeyAt(item), itemKeyLength(item));
  return (partitionOf(item) << bits) | u32((keyHash >> 32) >> (32 - bits));
}

/** Agrees with `src/topology/partition.ts`. */
function partitionOf(item: u32): u32 {
  if (selection.ranges != 0) return rangeOf(itemKeyAt(item), itemKeyLength(item));
  const database = itemDatabase(item);
  if ((u32(selection.unsharded) >> database) & 1) return slotOfDatabase(database);
  return slotOf(itemKeyAt(item), itemKeyLength(item));
}

function rangeOf(keyAt: u32, keyLength: u32): u32 {
  const keysAt = rangesAt + 4 * u32(selection.ranges);
  let low: u32 = 0;
  for (let high = u32(selection.ranges) - 1; low < high;) {
    const middle = (low + high + 1) >> 1;
    const start = load<u32>(rangesAt + 4 * (middle - 1));
    const length = load<u32>(rangesAt + 4 * middle) - start;
    const order = memory.compare(keysAt + start, keyAt, min<u32>(length, keyLength));
    if (order < 0 || (order == 0 && length <= keyLength)) low = middle;
    else high = middle - 1;
  }
  return low;
}

/** Unlike `isAlive`, this does not change with a concurrent clear. */
@inline
function hasValue(item: u32): bool {
  return !isTombstone(item) && !isExpired(item);
}

/** The size of the item's MERGE, or 0 if it is offered. */
function recordBytes(item: u32): u32 {
  if (u32(selection.output) != WALK_RECORDS || itemVersion(item) >= selection.version) return 0;
  const bytes = REQUEST_HEADER_BYTES + FIELD_BYTES + itemKeyLength(item);
  if (!hasValue(item)) return bytes + FIELD_BYTES;
  if (isStub(item) || u64(valueLength(item)) + bytes > u64(RECORD_BYTES_MAX)) return 0;
  return bytes + valueLength(item) + (itemExpiryMs(item) == 0 ? 0 : FIELD_BYTES);
}

@inline
function fitsPut(item: u32): bool {
  return !isStub(item) && u64(valueLength(item)) + itemKeyLength(item) <= u64(RECORD_BYTES_MAX);
}

/** The bytes that `appendWalked` writes. */
export function walkedBytes(item: u32): u32 {
  if (isDigesting()) return SUMMAND_BYTES;
  if (writesPuts()) return putBytes(itemKeyLength(item), fitsPut(item) ? valueLength(item) : 0);
  const bytes = recordBytes(item);
  return (bytes != 0 ? bytes : OFFER_BYTES + itemKeyLength(item))
    + (selection.isInUseOnly ? NOTICE_BYTES + itemKeyLength(item) : 0);
}

/** Writes the requests for the page's key number `index`. Their ids are their positions. */
export function appendWalked(at: u32, item: u32, index: u32): void {
  if (isDigesting()) writeSummand(at, item);
  else if (writesPuts()) writePut(at, item);
  else writeRequests(at, item, index);
}

function writeRequests(at: u32, item: u32, index: u32): void {
  const id = selection.isInUseOnly ? 2 * index : index;
  const bytes = recordBytes(item);
  if (bytes != 0) writeRecord(at, item, id, bytes);
  else writeOffer(at, item, id);
  if (selection.isInUseOnly) writeNotice(at + load<u32>(at), item, id + 1);
}

function writeRecord(at: u32, item: u32, id: u32, bytes: u32): void {
  const isValue = hasValue(item);
  const keyLength = itemKeyLength(item);
  const expiryMs = isValue ? itemExpiryMs(item) : nowMs + TOMBSTONE_GRACE_MS;
  const flags = FLAG_VERSION | (expiryMs == 0 ? 0 : FLAG_EXPIRY) | (isValue ? 0 : FLAG_TOMBSTONE);
  const kind = isValue ? itemKind(item) : 0;
  const keyAt = writeRequestHeader(at, bytes, id, OP_MERGE, flags, keyLength, kind);
  store<u64>(at, replicatedVersion(item), REQUEST_HEADER_BYTES);
  if (expiryMs != 0) store<u64>(keyAt - FIELD_BYTES, expiryMs);
  copyVectors(keyAt, itemKeyAt(item), keyLength);
  if (isValue) copyValue(keyAt + keyLength, item, valueLength(item));
}

/** A record as in `feed.ts`. An item that does not fit gets a filler with its key. */
function writePut(at: u32, item: u32): void {
  const isWhole = fitsPut(item);
  const keyLength = itemKeyLength(item);
  const length = isWhole ? valueLength(item) : 0;
  store<u32>(at, putBytes(keyLength, length));
  store<u8>(at, isWhole ? RECORD_PUT : RECORD_FILLER, 4);
  store<u8>(at, itemKind(item), 5);
  store<u16>(at, keyLength, 6);
  store<u64>(at, itemVersion(item), 8);
  store<u64>(at, itemExpiryMs(item), 16);
  store<u64>(at, u64(length), 24);
  copyVectors(at + RECORD_HEADER_BYTES, itemKeyAt(item), keyLength);
  if (isWhole) copyValue(at + RECORD_HEADER_BYTES + keyLength, item, length);
}

function writeOffer(at: u32, item: u32, id: u32): void {
  const length = itemKeyLength(item);
  const flags = FLAG_PEEK | FLAG_OFFER | FLAG_FINGERPRINT;
  const keyAt = writeRequestHeader(at, OFFER_BYTES + length, id, OP_GET, flags, length, 0);
  store<u64>(at, replicatedVersion(item), REQUEST_HEADER_BYTES);
  store<u32>(keyAt - FIELD_BYTES, valueFingerprint(item));
  store<u32>(keyAt - FIELD_BYTES, isStub(item) ? stubLength(item) : valueLength(item), 4);
  copyVectors(keyAt, itemKeyAt(item), length);
}

function writeNotice(at: u32, item: u32, id: u32): void {
  const length = itemKeyLength(item);
  const flags = FLAG_PEEK | FLAG_USAGE;
  const keyAt = writeRequestHeader(at, NOTICE_BYTES + length, id, OP_GET, flags, length, 0);
  store<u64>(at, usageOf(hashOfItem(item), item), REQUEST_HEADER_BYTES);
  copyVectors(keyAt, itemKeyAt(item), length);
}

/** The walk's version seeds the hash, so differences that cancel out once do not do so again. */
function writeSummand(at: u32, item: u32): void {
  const leaf = leafOf(item) & (DIGEST_LEAVES - 1);
  const version = replicatedVersion(item);
  const hash = mix(mix(mix(keyHash, selection.version), version), valueFingerprint(item));
  store<u32>(at, (leaf << 1) | u32(version >= selection.version));
  store<u32>(at, u32(hash), 4);
}

/**
 * Takes what `appendWalked` has written, and returns how much of it is sent. Digests are added in a
 * loop of their own, so that their cache misses overlap.
 */
export function endWalkPage(from: u32, length: u32): u32 {
  if (!isDigesting()) return length;
  const tableAt = digestsAt();
  for (const end = from + length; from < end; from += SUMMAND_BYTES) {
    const at = tableAt + (load<u32>(from) >> 1) * DIGEST_BYTES;
    const isRecent = load<u32>(from) & 1;
    store<u32>(at + 4 * isRecent, load<u32>(at + 4 * isRecent) + load<u32>(from, 4));
    store<u32>(at, load<u32>(at, 8) + 1, 8);
    store<u32>(at, load<u32>(at, 12) + isRecent, 12);
  }
  return 0;
}
