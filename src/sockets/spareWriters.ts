/**
 * A thread's buffers for large messages that wait: for the rest of their bytes, for room in a
 * socket, or for a response. Such a buffer outlives the young generation, so as garbage it would
 * cost a full collection for every 64 MiB.
 */
import { FrameWriter } from '../protocol/frameWriter.js';
import { WriterPool } from '../protocol/writerPool.js';

/** A smaller copy is cheaper from Node's allocator. */
export const MIN_SPARE_BYTES = 16 * 1024;

export const spareWriters = new WriterPool((capacity) => new FrameWriter(capacity));

const MAX_SPARE_BYTES = 16 * 1024 * 1024;

/** Lets a serving thread keep a share of its budget for requests that wait for other nodes. */
export function budgetSpareWriters(waitingBytes = Number.POSITIVE_INFINITY): void {
  const share = Math.min(waitingBytes / 4, MAX_SPARE_BYTES);
  spareWriters.maxSpareBytes = Math.max(spareWriters.maxSpareBytes, share);
}
