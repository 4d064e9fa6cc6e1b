/**
 * The GET of a part of a collection (`draft.ts`). The cursor 0 opens a snapshot
 * (`memory/snapshot.ts`), and a rank beyond its elements closes it. So does its last part.
 * A key that is not a tree gets the response of an ordinary PEEK.
 *
 *   cursor   bits 0 rank | 32 slot | 35 a check of the snapshot's id and key
 */
import { LINE_BYTES, L_TEXT, lane, laneAt, valueBytesMax } from "../base/layout";
import {
  ENCODING_PART, FIELD_BYTES, FLAG_CURSOR, PART_HEADER_BYTES, RESPONSE_CURSOR, RESPONSE_EXPIRY,
  RESPONSE_HAS_VALUE, RESPONSE_VERSION, STATUS_BUSY, STATUS_OK, STATUS_TIMEOUT,
} from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { advanceEpoch } from "../memory/epoch";
import { mix } from "../memory/fingerprint";
import { copyElement } from "../memory/flatten";
import { itemExpiryMs, itemKind, itemVersion } from "../memory/item";
import { isAlive, valueLength } from "../memory/itemStatus";
import { chunkRoot, elementBytesOf } from "../memory/largeElement";
import { PACKED_HEADER_BYTES, statedCountAt, stringsOf } from "../memory/packed";
import { releaseKeptSegments } from "../memory/segment";
import {
  SNAPSHOTS, SNAPSHOT_IDLE_MS, Snapshot, abandonSnapshot, claimSnapshot, closeIdleSnapshots,
  closeSnapshot, publishSnapshot, snapshotAt, snapshotId,
} from "../memory/snapshot";
import { headDigest, isTree, leafElement, nodeEntries } from "../memory/treeNode";
import { nowMs } from "../memory/version";
import { entryItem, find, foundEntry } from "../table/table";
import { pathIndex, pathNode, seekRank } from "../collection/path";
import { openTree, rankRoot, treeCount } from "../collection/tree";
import { PART_ELEMENTS, PART_START } from "./draft";
import { get } from "./get";
import { field, keyAt, keyLength } from "./request";
import { DONE, respond, respondStatus, scratchAt } from "./response";

/** The elements of a part take at most so much, unless there is only one. */
const PART_BYTES: u32 = 128 << 10;
const SLOT_SHIFT: u64 = 32;
const CHECK_SHIFT: u64 = 35;

/** The parts of one series are the same on all nodes. */
export function seriesOf(head: u32): u64 {
  const contents = mix(mix(headDigest(head), valueLength(head)), itemExpiryMs(head));
  return mix(mix(contents, itemVersion(head)), partBytesMax());
}

@inline
function partBytesMax(): u32 {
  return min<u32>(PART_BYTES, valueBytesMax);
}

/** The key's hash differs after a restart, so a cursor from before it is not accepted. */
function cursorOf(slot: u32, id: u64, hash: u64): u64 {
  return ((hash + id) << CHECK_SHIFT) | (u64(slot) << SLOT_SHIFT);
}

export function readPart(hash: u64): u32 {
  const cursor = field(FLAG_CURSOR);
  return cursor == 0 ? openSnapshot(hash) : respondPart(hash, cursor);
}

function openSnapshot(hash: u64): u32 {
  if (closeIdleSnapshots(SNAPSHOT_IDLE_MS)) releaseKeptSegments();
  const slot = claimSnapshot();
  if (slot == SNAPSHOTS) return respondStatus(STATUS_BUSY);
  const id = advanceEpoch();
  const head = find(hash, keyAt, keyLength) ? entryItem(foundEntry) : 0;
  if (head == 0 || !isAlive(head) || !isTree(head)) {
    abandonSnapshot(lane);
    releaseKeptSegments();
    return get(hash);
  }
  describeTree(snapshotAt(slot), head, seriesOf(head));
  publishSnapshot(slot, id);
  return respondPart(hash, cursorOf(slot, id, hash));
}

export function describeTree(snapshot: Snapshot, head: u32, series: u64): void {
  openTree(head);
  snapshot.series = series;
  snapshot.version = itemVersion(head);
  snapshot.expiryMs = itemExpiryMs(head);
  snapshot.root = rankRoot();
  snapshot.chunkRoot = chunkRoot;
  snapshot.count = treeCount;
  snapshot.kind = itemKind(head);
}

/** Like `buildPart`, without a snapshot. */
export function buildPartOfTree(head: u32, series: u64, start: u32, partAt: u32): u32 {
  const tree = changetype<Snapshot>(laneAt + L_TEXT);
  describeTree(tree, head, series);
  return buildPart(tree, start, partAt);
}

function respondPart(hash: u64, cursor: u64): u32 {
  const slot = u32(cursor >> SLOT_SHIFT) % SNAPSHOTS;
  const rank = u32(cursor);
  const id = snapshotId(slot);
  // Another lane may reuse the slot, so its fields count only if the id is the same afterwards.
  const snapshot = changetype<Snapshot>(laneAt + L_TEXT);
  for (let at: u32 = 0; at < LINE_BYTES; at += 8) {
    store<u64>(laneAt + at, atomic.load<u64>(changetype<u32>(snapshotAt(slot)) + at), L_TEXT);
  }
  if (i64(id) <= 0 || snapshotId(slot) != id || cursorOf(slot, id, hash) != cursor - rank) {
    return respondStatus(STATUS_TIMEOUT);
  }
  snapshotAt(slot).usedMs = nowMs;
  const isLast = rank >= snapshot.count;
  if (isLast && closeSnapshot(slot, id)) releaseKeptSegments();
  const partAt = scratchAt();
  const bytes = buildPart(snapshot, rank, partAt);
  const next = isLast ? 0 : cursor + statedCountAt(snapshot.kind, partAt + PART_HEADER_BYTES);
  const fields = RESPONSE_VERSION | RESPONSE_CURSOR | RESPONSE_EXPIRY | RESPONSE_HAS_VALUE;
  const at = respond(STATUS_OK, fields, snapshot.kind | ENCODING_PART, bytes);
  store<u64>(at, snapshot.version);
  store<u64>(at + FIELD_BYTES, next);
  store<u64>(at + 2 * FIELD_BYTES, snapshot.expiryMs);
  memory.copy(at + 3 * FIELD_BYTES, partAt, bytes);
  return DONE;
}

/** Writes the part that starts at a rank, and returns its size. */
export function buildPart(tree: Snapshot, start: u32, partAt: u32): u32 {
  store<u64>(partAt, tree.series);
  store<u32>(partAt, start, PART_START);
  if (start >= tree.count) return PART_HEADER_BYTES;
  const end = min<u32>(tree.count, start + PART_ELEMENTS);
  let bytes = PART_HEADER_BYTES + PACKED_HEADER_BYTES;
  let rank = start;
  for (let leaf: u32 = 0, index: u32 = 0; rank < end; rank++, index++) {
    if (leaf == 0 || index == nodeEntries(leaf)) {
      seekRank(tree.root, rank);
      leaf = pathNode(0);
      index = pathIndex(0);
    }
    const size = elementBytesOf(tree.kind, leafElement(leaf, index));
    if (rank != start && bytes + size > partBytesMax()) break;
    bytes += copyElement(leaf, index, tree.chunkRoot, partAt + bytes);
  }
  store<u32>(partAt, stringsOf(tree.kind, rank - start), PART_HEADER_BYTES);
  chargeBudget(((rank - start) >> 2) + (bytes >> 9));
  return bytes;
}
