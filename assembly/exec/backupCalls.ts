/**
 * Reads of a backup as plain function calls, so that the host can make many at one moment, in the
 * exclusive section. The host is trusted. It passes the start of a record (`table/feed.ts`) with
 * room for the largest value, and a call completes it in place. False means a closed gate.
 */
import { LINE_BYTES, L_TEXT, RECORD_HEADER_BYTES, laneAt } from "../base/layout";
import { ENCODING_PART, PART_HEADER_BYTES } from "../base/wire";
import { advanceEpoch, unpin } from "../memory/epoch";
import { hashKey } from "../memory/hash";
import { itemExpiryMs, itemKind, itemVersion } from "../memory/item";
import { copyValue, isAlive, valueLength } from "../memory/itemStatus";
import { releaseKeptSegments } from "../memory/segment";
import {
  SNAPSHOTS, Snapshot, claimSnapshot, closeSnapshot, publishSnapshot, snapshotAt, snapshotId,
} from "../memory/snapshot";
import { isStub, stubLength } from "../memory/stub";
import { isOversized, isTree } from "../memory/treeNode";
import { nowMs, readClearVersion, setClock } from "../memory/version";
import {
  RECORD_EDIT, RECORD_FILLER, RECORD_ORIGIN, RECORD_PART, RECORD_PUT, RECORD_REMOVE, recordBytes,
  writeRecordHeader,
} from "../table/feed";
import { entryItem, find, foundEntry } from "../table/table";
import { buildPart, describeTree, seriesOf } from "../commands/readPart";
import { enter } from "./directCalls";

/**
 * Writes the key's put, or a remove if it is absent. A stub gets a filler, whose value length is
 * that on disk. A tree above `treeBytesMax` gets an edit, whose value has its roots.
 */
export function peekRecord(at: u32, keyLength: u32, treeBytesMax: u32, now: f64): bool {
  setClock(u64(now));
  if (!enter()) return false;
  readClearVersion();
  const keyAt = at + RECORD_HEADER_BYTES;
  const item = find(hashKey(keyAt, keyLength), keyAt, keyLength) ? entryItem(foundEntry) : 0;
  if (item == 0 || !isAlive(item)) finishRecord(at, RECORD_REMOVE, 0, keyLength, 0, 0, 0);
  else {
    let kind = RECORD_PUT;
    let length = valueLength(item);
    if (isStub(item)) {
      kind = RECORD_FILLER;
      length = stubLength(item);
    } else if (isTree(item) && (length > treeBytesMax || isOversized(item))) {
      kind = RECORD_EDIT;
      length = LINE_BYTES;
      describeTree(changetype<Snapshot>(keyAt + keyLength), item, seriesOf(item));
    } else copyValue(keyAt + keyLength, item, length);
    const expiryMs = itemExpiryMs(item);
    finishRecord(at, kind, itemKind(item), keyLength, itemVersion(item), expiryMs, length);
  }
  unpin();
  return true;
}

function finishRecord(
  at: u32, kind: u32, encoding: u32, keyLength: u32, version: u64, expiryMs: u64, length: u32,
): void {
  writeRecordHeader(at, kind, encoding, keyLength, version, expiryMs, length);
  store<u32>(at, 0, RECORD_ORIGIN);
  store<u32>(at, recordBytes(keyLength, kind == RECORD_FILLER ? 0 : length));
}

/**
 * Opens a snapshot without a tree of its own. It keeps the nodes of all trees whose roots were read
 * in the same exclusive section. Returns its id and slot as one number, or 0 if no slot is free.
 */
export function keepTrees(): f64 {
  const slot = claimSnapshot();
  if (slot == SNAPSHOTS) return 0;
  const id = advanceEpoch();
  snapshotAt(slot).count = 0;
  publishSnapshot(slot, id);
  return f64(id * SNAPSHOTS + slot);
}

export function releaseTrees(snapshot: f64): void {
  const slot = u32(u64(snapshot) % SNAPSHOTS);
  if (closeSnapshot(slot, u64(snapshot) / SNAPSHOTS)) releaseKeptSegments();
}

/** Replaces a tree's roots by its part from rank `start`, or by a filler after the snapshot. */
export function peekPart(at: u32, keyLength: u32, snapshot: f64, start: u32, now: f64): bool {
  setClock(u64(now));
  if (!enter()) return false;
  const slot = u32(u64(snapshot) % SNAPSHOTS);
  if (snapshotId(slot) != u64(snapshot) / SNAPSHOTS) {
    finishRecord(at, RECORD_FILLER, 0, keyLength, 0, 0, 0);
  } else {
    snapshotAt(slot).usedMs = nowMs;
    const valueAt = at + RECORD_HEADER_BYTES + keyLength;
    memory.copy(laneAt + L_TEXT, valueAt, LINE_BYTES);
    const tree = changetype<Snapshot>(laneAt + L_TEXT);
    const length = buildPart(tree, start, valueAt);
    const kind = length > PART_HEADER_BYTES ? RECORD_PART : RECORD_PUT;
    const encoding = tree.kind | ENCODING_PART;
    finishRecord(at, kind, encoding, keyLength, tree.version, tree.expiryMs, length);
  }
  unpin();
  return true;
}
