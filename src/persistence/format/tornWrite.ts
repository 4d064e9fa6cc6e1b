/**
 * Distinguishes a torn write from corruption by examining the blocks after an invalid one.
 *
 * A power loss may persist any subset of the writes since the last sync, so a hole followed by
 * valid blocks is normal there, and none of that data was reported durable. However, each block
 * records the offset up to which the file had been synced. If a later block shows that the invalid
 * region was synced, it was valid once and is now damaged.
 *
 *     valid │ valid │ invalid │ valid, synced through 2 │        torn: ends after block 2
 *       1       2        3         4
 *     valid │ valid │ invalid │ valid, synced through 3 │        damaged
 *
 * Without a power loss, the kernel has all that the process has written, synced or not. The file
 * can then only end early, in the middle of the last write, and any other invalid block is damage.
 */

import { asBuffer } from '../../base/asBuffer.js';
import {
  ALIGN_BYTES,
  BLOCK_HEADER_BYTES,
  BLOCK_MAGIC,
  type BlockHeader,
  blockLength,
  SECTOR_BYTES,
} from './block.js';
import type { FileScan } from './fileScan.js';

/** Totals for the valid blocks that follow an invalid region. */
export interface TrailingBlocks {
  readonly blocks: number;
  readonly bytes: number;
  /** The highest synced offset recorded in these blocks. */
  readonly synced: number;
}

const MAGIC = Buffer.from(Uint32Array.of(BLOCK_MAGIC).buffer);
/** Offset of the magic in a block header. */
const MAGIC_AT = 4;

/**
 * Calls `onBlock` for every valid block at or after `offset`, skipping invalid regions. During the
 * call, `scan.bytes` holds the block's records.
 */
export function forEachValidBlock(
  scan: FileScan,
  offset: number,
  onBlock: (block: BlockHeader, offset: number) => void,
): void {
  if (!scan.readable) return;
  let at = offset;
  while (at + BLOCK_HEADER_BYTES <= scan.fileBytes) {
    const block = scan.blockAt(at);
    if (typeof block === 'string') {
      at = nextCandidate(scan, at + ALIGN_BYTES);
      continue;
    }
    onBlock(block, at);
    at += BLOCK_HEADER_BYTES + block.bytes;
  }
}

/** Counts the valid blocks at or after `offset`. */
export function countTrailingBlocks(scan: FileScan, offset: number): TrailingBlocks {
  const found = { blocks: 0, bytes: 0, synced: 0 };
  forEachValidBlock(scan, offset, (block) => {
    found.blocks++;
    found.bytes += BLOCK_HEADER_BYTES + block.bytes;
    found.synced = Math.max(found.synced, block.synced);
  });
  return found;
}

/**
 * Counts the bytes from `offset` through the last nonzero byte. Trailing zeros come from
 * preallocation or a power loss and are not data.
 */
export function countTrailingBytes(scan: FileScan, offset: number): number {
  let count = 0;
  for (let at = offset; at < scan.fileBytes; ) {
    const window = scan.window(at);
    if (window.length === 0) break;
    const last = window.findLastIndex((byte) => byte !== 0);
    if (last >= 0) count = at + last + 1 - offset;
    at += window.length;
  }
  return count;
}

/** Returns the offset of the next block magic at or after `offset`, or the end of the file. */
function nextCandidate(scan: FileScan, offset: number): number {
  let from = offset;
  while (from + BLOCK_HEADER_BYTES <= scan.fileBytes) {
    const window = scan.window(from);
    if (window.length < BLOCK_HEADER_BYTES) break;
    const chunk = asBuffer(window);
    for (let hit = chunk.indexOf(MAGIC); hit >= 0; hit = chunk.indexOf(MAGIC, hit + 1)) {
      if ((hit - MAGIC_AT) % ALIGN_BYTES === 0 && hit >= MAGIC_AT) return from + hit - MAGIC_AT;
    }
    // Overlap the windows, because a block header may straddle the boundary.
    from += Math.max(ALIGN_BYTES, window.length - ALIGN_BYTES);
    from -= from % ALIGN_BYTES;
  }
  return scan.fileBytes;
}

export type FileCondition =
  /** Ends with a footer, or is valid up to the end recorded in the manifest. */
  | 'intact'
  /** The writer was interrupted. Valid up to `scan.next`; later data was never durable. */
  | 'torn'
  | 'damaged';

/**
 * Whether the data after the valid blocks ends within its first block, as that of an interrupted
 * write does. In preallocated space such a write ends at a sector boundary, and zeros follow.
 */
function isShortWrite(scan: FileScan): boolean {
  const trailingBytes = countTrailingBytes(scan, scan.next);
  const sectorEnd = Math.ceil((scan.next + trailingBytes) / SECTOR_BYTES) * SECTOR_BYTES;
  const writtenBytes = Math.min(sectorEnd, scan.fileBytes) - scan.next;
  if (trailingBytes === 0 || writtenBytes < BLOCK_HEADER_BYTES) return true;
  return writtenBytes < blockLength(scan.window(scan.next), 0);
}

/**
 * Classifies a file after its scan has ended. Only the `active` (last) file may be torn, and only
 * if the manifest does not record its end (`hasKnownEnd`). `isSameBoot` says that the machine has
 * not restarted since the file was written.
 */
export function classifyFile(
  scan: FileScan,
  active: boolean,
  hasKnownEnd: boolean,
  isSameBoot = false,
): FileCondition {
  if (scan.readError !== undefined) return 'damaged';
  if (scan.ended === 'last') return 'intact';
  if (scan.ended === 'end' && hasKnownEnd) return 'intact';
  if (!active || hasKnownEnd || scan.header === undefined) return 'damaged';
  if (scan.ended === 'end') return 'torn';
  const { blocks, synced } = countTrailingBlocks(scan, scan.next);
  if (isSameBoot && (blocks > 0 || !isShortWrite(scan))) return 'damaged';
  return synced > scan.next ? 'damaged' : 'torn';
}
