/**
 * The draft: the nodes that this lane has allocated for one change of a tree and not yet published,
 * and the nodes that they replace. If its head wins the compare-and-swap, the replaced nodes are
 * dead. Otherwise the allocations are undone, which no other thread can notice.
 *
 * A segment that the draft has filled is held in state ACTIVE until then. A cleaner would find its
 * nodes unreachable, and free them just before they are published.
 *
 * The list of replaced nodes grows down from the end of the outbox, which responses never reach
 * while a request runs.
 */
import { alignUp, outboxAt_, outboxBytes_, segments } from "../base/layout";
import {
  CURSOR_BRANCH, CURSOR_DRAFT, CURSOR_LEAF, CURSOR_NEXT, bump, commitItem, cursorAt, cursorSegment,
  hasSpace, openSegment, resetCursor, undoAllocation,
} from "../memory/allocator";
import {
  SEGMENT_NEXT_HELD, SEGMENT_PUBLISHED, SEGMENT_USED, retireSegment, sealSegment, segmentBase,
} from "../memory/segment";
import { NODE_ALIGN, NODE_ENTRIES, NODE_HASH, markDead, nodeBytes } from "../memory/treeNode";

/** The part of the outbox that the list of replaced nodes may take. */
export const REPLACED_BYTES_MAX: u32 = 128 << 10;

export const DRAFT_OK: u32 = 0;
export const DRAFT_NO_MEMORY: u32 = 1;
/** The change is too large to be made as one draft. */
export const DRAFT_TOO_LARGE: u32 = 2;

/** Once it is not DRAFT_OK, the roots are invalid and the draft must be aborted. */
export let draftStatus: u32 = 0;
/** The bytes of the new nodes minus those of the replaced ones. */
export let draftGrowth: i32 = 0;
/** The segments that the draft has opened. */
export let draftSegments: u32 = 0;
/** The free segments that the draft must leave. */
export let draftReserve: u32 = 0;
/** Whether this lane has opened a segment for nodes since `resetOpenedSegment`. */
export let hasOpenedSegment: bool = false;

let keyHash: u64 = 0;
let replacedAt: u32 = 0;
/** The header of the segment that was held last, or 0. */
let held: u32 = 0;

@inline
function replacedEnd(): u32 {
  return outboxAt_ + outboxBytes_;
}

@inline
function draftStart(cursor: u32): u32 {
  return load<u32>(cursorAt(cursor), CURSOR_DRAFT);
}

@inline
function startDraftAtCursor(cursor: u32): void {
  store<u32>(cursorAt(cursor), load<u32>(cursorAt(cursor), CURSOR_NEXT), CURSOR_DRAFT);
}

export function resetOpenedSegment(): void {
  hasOpenedSegment = false;
}

/** Begins a change of the collection whose key has `hash`. */
export function beginDraft(hash: u64, reserve: u32): void {
  keyHash = hash;
  draftReserve = reserve;
  draftStatus = DRAFT_OK;
  draftGrowth = draftSegments = held = 0;
  replacedAt = replacedEnd();
  startDraftAtCursor(CURSOR_LEAF);
  startDraftAtCursor(CURSOR_BRANCH);
}

/** Allocates a node and writes its header; returns 0 on failure. */
export function newNode(level: u32, order: u32, entries: u32, length: u32): u32 {
  const cursor = level == 0 ? CURSOR_LEAF : CURSOR_BRANCH;
  const bytes = alignUp(length, NODE_ALIGN);
  if (!hasSpace(cursor, bytes) && !openNodeSegment(cursor)) return 0;
  const node = bump(cursor, bytes);
  store<u32>(node, bytes);
  store<u32>(node, entries | (level << 16) | (order << 24), NODE_ENTRIES);
  store<u64>(node, keyHash, NODE_HASH);
  draftGrowth += bytes;
  return node;
}

function openNodeSegment(cursor: u32): bool {
  if (cursorSegment(cursor) != 0) holdSegment(cursor);
  if (++draftSegments > segments / 2) draftStatus = DRAFT_TOO_LARGE;
  else if (!openSegment(cursor, draftReserve, 0)) draftStatus = DRAFT_NO_MEMORY;
  startDraftAtCursor(cursor);
  hasOpenedSegment = true;
  return draftStatus == DRAFT_OK;
}

function holdSegment(cursor: u32): void {
  const header = cursorSegment(cursor);
  const base = segmentBase(header);
  store<u32>(header, load<u32>(cursorAt(cursor), CURSOR_NEXT) - base, SEGMENT_USED);
  store<u32>(header, draftStart(cursor) - base, SEGMENT_PUBLISHED);
  store<u32>(header, held, SEGMENT_NEXT_HELD);
  held = header;
  resetCursor(cursorAt(cursor));
}

/** Whether a branch is known to be part of the draft, and so may be changed in place. */
export function isDraftBranch(branch: u32): bool {
  const start = draftStart(CURSOR_BRANCH);
  return branch - start < load<u32>(cursorAt(CURSOR_BRANCH), CURSOR_NEXT) - start;
}

/** Notes that the changed tree no longer has `node`, which may itself be part of the draft. */
export function replaceNode(node: u32): void {
  if (replacedEnd() - replacedAt == REPLACED_BYTES_MAX) {
    draftStatus = DRAFT_TOO_LARGE;
    return;
  }
  replacedAt -= 4;
  store<u32>(replacedAt, node);
  draftGrowth -= nodeBytes(node);
}

/** Call before the compare-and-swap, so that the nodes survive the death of this thread. */
export function commitDraft(): void {
  commitItem(CURSOR_LEAF, 0);
  commitItem(CURSOR_BRANCH, 0);
}

/** Call after winning the compare-and-swap. */
export function finishDraft(): void {
  for (let at = replacedAt; at != replacedEnd(); at += 4) markDead(load<u32>(at));
  sealHeld();
}

function sealHeld(): void {
  while (held != 0) sealSegment(takeHeld());
}

@inline
function takeHeld(): u32 {
  const header = held;
  held = load<u32>(header, SEGMENT_NEXT_HELD);
  return header;
}

export function abortDraft(): void {
  undoAllocation(CURSOR_LEAF, draftStart(CURSOR_LEAF));
  undoAllocation(CURSOR_BRANCH, draftStart(CURSOR_BRANCH));
  while (held != 0) {
    const header = takeHeld();
    const published = load<u32>(header, SEGMENT_PUBLISHED);
    store<u32>(header, published, SEGMENT_USED);
    if (published == 0) retireSegment(header);
    else sealSegment(header);
  }
}
