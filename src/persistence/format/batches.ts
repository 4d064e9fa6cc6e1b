/**
 * Groups the valid blocks of a file, which may be damaged, into its *batches*: the blocks from one
 * cut to the next, of which all but the last are marked as continued.
 *
 * No mark says that a block begins a batch. So the blocks after a hole count as the rest of a lost
 * batch, unless the hole is a single block whose header still says that it ended one.
 */
import {
  BLOCK_HEADER_BYTES,
  blockLength,
  FLAG_CONTINUED,
  FLAG_LAST,
  hasEndedBatch,
} from './block.js';
import { FILE_HEADER_BYTES } from './fileHeader.js';
import type { FileScan } from './fileScan.js';
import { RecordCursor } from './record.js';
import { forEachValidBlock } from './tornWrite.js';

export interface LogBatch {
  /** The offsets of its valid blocks. A batch can be too large to hold in memory. */
  readonly offsets: number[];
  /** False if one of its blocks is lost, or may be. */
  readonly isWhole: boolean;
}

function isEndOfBatch(scan: FileScan, from: number, to: number): boolean {
  const header = scan.window(from, BLOCK_HEADER_BYTES);
  if (header.length < BLOCK_HEADER_BYTES || blockLength(header, 0) !== to - from) return false;
  const block = scan.window(from, to - from).subarray(0, to - from);
  return block.length === to - from && hasEndedBatch(block, scan.seed, from);
}

export function forEachBatch(scan: FileScan, onBatch: (batch: LogBatch) => void): void {
  let offsets: number[] = [];
  let hasStart = true;
  let expected = FILE_HEADER_BYTES;
  const end = (hasEnd: boolean): void => {
    if (offsets.length > 0) onBatch({ offsets, isWhole: hasStart && hasEnd });
    offsets = [];
    hasStart = true;
  };
  forEachValidBlock(scan, FILE_HEADER_BYTES, ({ bytes, flags }, offset) => {
    if (offset !== expected) {
      end(false);
      hasStart = isEndOfBatch(scan, expected, offset);
    }
    expected = offset + BLOCK_HEADER_BYTES + bytes;
    if ((flags & FLAG_LAST) === 0) offsets.push(offset);
    if ((flags & FLAG_CONTINUED) === 0) end(true);
  });
  end(false);
}

/** During a call of `onRecord`, `scan.bytes` holds the record. */
export function forEachRecord(
  scan: FileScan,
  { offsets }: LogBatch,
  onRecord: (cursor: RecordCursor) => void,
): void {
  const cursor = new RecordCursor();
  for (const offset of offsets) {
    const block = scan.blockAt(offset);
    if (typeof block === 'string') throw new Error(`a block cannot be read again: ${block}`);
    cursor.reset(scan.bytes, scan.recordsAt, scan.recordsEnd);
    while (cursor.next()) onRecord(cursor);
  }
}

/** Whether any valid block is marked as continued, which only transactions cause. */
export function hasContinuedBlock(scan: FileScan): boolean {
  let isFound = false;
  forEachValidBlock(scan, FILE_HEADER_BYTES, ({ flags }) => {
    isFound ||= (flags & FLAG_CONTINUED) !== 0;
  });
  return isFound;
}
