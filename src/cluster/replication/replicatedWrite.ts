/**
 * Encodes a feed record as the protocol request that applies it on a replica: a MERGE, or a
 * versioned CLEAR. Replication therefore needs no separate wire format.
 *
 * A CLEAR without a fence comes from the coordinator of a client's clear, and is executed under
 * every strategy.
 */

import { copyView, LOOP_BYTES } from '../../protocol/bytes.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import {
  FIELD_BYTES,
  FLAG_EDIT_RECORD,
  FLAG_EXPIRY,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  OP_CLEAR,
  OP_MERGE,
  REQUEST_ENCODING_AT,
  REQUEST_HEADER_BYTES,
  writeRequestHeader,
} from '../../protocol/wire.js';
import type { FeedReader } from '../../store/feedReader.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';

/** Tombstone grace period in milliseconds. Must exceed the maximum age of a hint. */
export const TOMBSTONE_GRACE_MS = 24 * 3600 * 1000;

/** The most that a request adds to the key and the value of its record. */
export const MAX_WRITE_OVERHEAD_BYTES = REQUEST_HEADER_BYTES + 2 * FIELD_BYTES;

const TWO_32 = 2 ** 32;

/** The current record of a feed reader. */
export type FeedRecord = Pick<
  FeedReader,
  | 'kind'
  | 'encoding'
  | 'expiryMs'
  | 'keyAt'
  | 'keyLength'
  | 'valueAt'
  | 'valueLength'
  | 'memory'
  | 'view'
  | 'versionAt'
>;

/**
 * Appends the request that applies `record`. A tombstone without an expiry gets one, counted from
 * `nowMs`.
 */
export function encodeReplicatedWrite(
  writer: FrameWriter,
  id: number,
  record: FeedRecord,
  nowMs: number,
): void {
  const isClear = record.kind === 'clear';
  const isRemoval = record.kind === 'remove';
  const expiryMs =
    isRemoval && record.expiryMs === 0 ? nowMs + TOMBSTONE_GRACE_MS : record.expiryMs;
  const hasExpiry = !isClear && expiryMs !== 0;
  const kindFlag = record.kind === 'edit' ? FLAG_EDIT_RECORD : isRemoval ? FLAG_TOMBSTONE : 0;
  const flags = FLAG_VERSION | (hasExpiry ? FLAG_EXPIRY : 0) | kindFlag;
  const dataBytes = isClear ? 0 : record.keyLength + record.valueLength;
  const fieldBytes = hasExpiry ? 2 * FIELD_BYTES : FIELD_BYTES;
  const size = REQUEST_HEADER_BYTES + fieldBytes + dataBytes;
  const at = writer.extend(size);
  const { view, bytes } = writer;
  const opcode = isClear ? OP_CLEAR : OP_MERGE;
  writeRequestHeader(view, at, size, id, opcode, flags, isClear ? 0 : record.keyLength);
  if (!isRemoval) bytes[at + REQUEST_ENCODING_AT] = record.encoding;
  const { versionAt, keyAt: dataAt } = record;
  copyView(view, at + REQUEST_HEADER_BYTES, record.view, versionAt, versionAt + FIELD_BYTES);
  const keyAt = at + REQUEST_HEADER_BYTES + fieldBytes;
  if (hasExpiry) {
    view.setUint32(keyAt - FIELD_BYTES, expiryMs % TWO_32, true);
    view.setUint32(keyAt - 4, Math.floor(expiryMs / TWO_32), true);
  }
  // Key and value are contiguous in both the record and the request.
  if (dataBytes <= LOOP_BYTES) copyView(view, keyAt, record.view, dataAt, dataAt + dataBytes);
  else copyShared(bytes, keyAt, record.memory.subarray(dataAt, dataAt + dataBytes));
}
