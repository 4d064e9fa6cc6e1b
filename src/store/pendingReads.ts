/**
 * Decodes the list of disk reads that the core requests during `execute`, for values in the disk
 * tier.
 *
 *   list    0 count u32 | 8 entries of 48 bytes
 *   entry   0 connection u32 | 4 request u32 | 8 block >> 3 u32 | 12 log file u32 | 16 version u64
 *           24 expiry u64 | 32 value length u32 | 36 kind u8 | 37 blocking u8 | 40 base version u64
 */
import type { Lane } from './lane.js';

/** Offset of the first entry, entry size, and field offsets within an entry. */
export const PENDING_READS_AT = 8;
export const PENDING_READ_BYTES = 48;
export const READ_REQUEST_AT = 4;
export const READ_BLOCK_AT = 8;
export const READ_FILE_AT = 12;
export const READ_VERSION_AT = 16;
export const READ_EXPIRY_AT = 24;
export const READ_LENGTH_AT = 32;
export const READ_KIND_AT = 36;
export const READ_BLOCKING_AT = 37;
export const READ_BASE_VERSION_AT = 40;

export interface PendingRead {
  readonly connection: number;
  /** A copy of the request. */
  readonly request: Uint8Array<ArrayBuffer>;
  /**
   * If true, the request is blocked and runs once the value is back in memory. Otherwise the caller
   * responds with the value it reads.
   */
  readonly blocking: boolean;
  /** The data log file, and the offset of the block containing the value's record. */
  readonly file: number;
  readonly offset: number;
  /** The version of that record. */
  readonly version: bigint;
  /** The version for the response, which is higher if the item has been renewed. */
  readonly itemVersion: bigint;
  /** Unix milliseconds; 0 means no expiry. */
  readonly expiryMs: number;
  /** Value length in bytes. */
  readonly length: number;
  /** Value type and encoding, as on the wire. */
  readonly kind: number;
}

/**
 * Returns and clears the reads requested by the lane's last `execute`. Call it before the next
 * `push`, because the requests are copied from the inbox.
 */
export function takePendingReads(lane: Lane): PendingRead[] {
  const count = lane.pendingReadCount;
  if (count === 0) return [];
  const { buffer, pendingReadsAt } = lane;
  const view = new DataView(buffer, pendingReadsAt, PENDING_READS_AT + count * PENDING_READ_BYTES);
  lane.clearPendingReads();
  return Array.from({ length: count }, (_, n) => {
    return decodeEntry(view, PENDING_READS_AT + n * PENDING_READ_BYTES, lane.memory);
  });
}

function decodeEntry(view: DataView, at: number, memory: Uint8Array): PendingRead {
  const requestAt = view.getUint32(at + READ_REQUEST_AT, true);
  const requestBytes = new DataView(memory.buffer).getUint32(requestAt, true);
  const request = new Uint8Array(requestBytes);
  request.set(memory.subarray(requestAt, requestAt + requestBytes));
  return {
    connection: view.getUint32(at, true),
    request,
    blocking: view.getUint8(at + READ_BLOCKING_AT) !== 0,
    file: view.getUint32(at + READ_FILE_AT, true),
    offset: view.getUint32(at + READ_BLOCK_AT, true) * 8,
    itemVersion: view.getBigUint64(at + READ_VERSION_AT, true),
    version: view.getBigUint64(at + READ_BASE_VERSION_AT, true),
    expiryMs: Number(view.getBigUint64(at + READ_EXPIRY_AT, true)),
    length: view.getUint32(at + READ_LENGTH_AT, true),
    kind: view.getUint8(at + READ_KIND_AT),
  };
}
