/**
 * The staging area: memory in which a transaction keeps its writes until it commits, and a command
 * its temporary data. Only its lane uses it. Blocks last until the transaction ends or they are
 * freed, and temporary data until the next command. An allocation that does not fit returns 0.
 *
 *   | heads of the free lists | blocks ─▶          ◀─ temporary data |
 */
import {
  H_WORKSPACES_AT, STAGING_AREA_AT, STAGING_AREA_BYTES, WORKSPACE_BYTES, alignUp, lane,
} from "../base/layout";

/** There are four sizes of blocks for each power of two. */
const FREE_LISTS_BYTES: u32 = 4 * 128;

let stagingAt: u32 = 0;
let stagingEnd: u32 = 0;
/** The memory between these two is unused. */
export let blocksEnd: u32 = 0;
export let temporaryAt: u32 = 0;
/** Most transactions free nothing, and need not clear the lists. */
let hasFreeLists: bool = false;

/** Starts with an empty staging area. */
@inline
export function openStagingArea(at: u32, bytes: u32): void {
  assert(((at | bytes) & 7) == 0 && bytes >= FREE_LISTS_BYTES);
  stagingAt = at;
  stagingEnd = temporaryAt = at + bytes;
  blocksEnd = at + FREE_LISTS_BYTES;
  hasFreeLists = false;
}

/** Starts with the one in this lane's workspace. */
@inline
export function openOwnStagingArea(): void {
  const workspace = load<u32>(H_WORKSPACES_AT) + lane * WORKSPACE_BYTES;
  openStagingArea(workspace + STAGING_AREA_AT, STAGING_AREA_BYTES);
}

@inline
export function isInStagingArea(at: u32): bool {
  return at - stagingAt < stagingEnd - stagingAt;
}

export function allocateTemporary(bytes: u64): u32 {
  if (bytes > u64(temporaryAt - blocksEnd)) return 0;
  return temporaryAt -= alignUp(u32(bytes), 8);
}

@inline
export function releaseTemporary(): void {
  temporaryAt = stagingEnd;
}

@inline
function shiftOf(bytes: u32): u32 {
  return 29 - clz((bytes - 1) | 32);
}

/** The size of the block that holds `bytes`, which is not 0. */
export function blockBytes(bytes: u32): u32 {
  return alignUp(bytes, 1 << shiftOf(bytes));
}

function freeListOf(bytes: u32): u32 {
  return stagingAt + 4 * (4 * shiftOf(bytes) + ((bytes - 1) >> shiftOf(bytes)));
}

export function allocateBlock(bytes: u32): u32 {
  assert(bytes != 0 && blocksEnd <= temporaryAt);
  let block: u32 = hasFreeLists ? load<u32>(freeListOf(bytes)) : 0;
  if (block != 0) {
    store<u32>(freeListOf(bytes), load<u32>(block));
  } else if (blockBytes(bytes) <= temporaryAt - blocksEnd) {
    block = blocksEnd;
    blocksEnd += blockBytes(bytes);
  }
  return block;
}

/** Overwrites the first four bytes of the block. */
export function freeBlock(block: u32, bytes: u32): void {
  assert(block >= stagingAt + FREE_LISTS_BYTES && block + bytes <= blocksEnd);
  if (!hasFreeLists) memory.fill(stagingAt, 0, FREE_LISTS_BYTES);
  hasFreeLists = true;
  store<u32>(block, load<u32>(freeListOf(bytes)));
  store<u32>(freeListOf(bytes), block);
}
