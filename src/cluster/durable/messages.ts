/**
 * The messages from the master of durable partitions to their other owners. One can exceed a frame,
 * so it travels in DURABLE requests that each hold a part.
 *
 *   key    0 kind u8 | 1 claim u32 | 5 offset of the part u32 | 9 size of the message u32
 *
 *   kind     message                                  response
 *   claim    `claimCodec`                             a batch: empty entries with the positions
 *   fetch    a batch: empty entries with positions    a batch: the entries after them, if kept
 *   append   a batch                                  nothing, once it is applied and logged
 *
 *   batch   0 size of the preamble u32 | 4 the preamble | entries (`partitionLogs.ts`)
 *
 * A claim gets UNAVAILABLE unless the receiver has settled in the same topology. A fetch or an
 * append gets NOT_MASTER if one of its partitions has a later claim.
 */
import { asBuffer } from '../../base/asBuffer.js';
import {
  type ClearVersions,
  clearTarget,
  clearVersionOf,
  databasesIn,
} from '../../base/databases.js';
import * as field from '../../base/fieldCodec.js';
import { SLOTS } from '../../base/slot.js';
import { u32At } from '../../protocol/bytes.js';
import { requestFrame } from '../../protocol/request.js';
import { OP_DURABLE } from '../../protocol/wire.js';
import { replicatedClearRequest } from '../replication/replicaRequests.js';
import { decodeEntries, type Entry } from './partitionLogs.js';

export const KIND = { claim: 0, fetch: 1, append: 2 } as const;
export const PART_BYTES = 128 * 1024;
export const NO_BYTES: Uint8Array = new Uint8Array(0);
const KEY_BYTES = 13;

export interface Message {
  readonly kind: number;
  /** Identifies the master's current claim at this owner: a positive 31-bit number. */
  readonly claim: number;
  readonly body: Uint8Array;
}

export function partRequest({ kind, claim, body }: Message, offset: number): Uint8Array {
  const key = Buffer.allocUnsafe(KEY_BYTES);
  key[0] = kind;
  key.writeUInt32LE(claim, 1);
  key.writeUInt32LE(offset, 5);
  key.writeUInt32LE(body.length, 9);
  const value = body.subarray(offset, offset + PART_BYTES);
  return requestFrame({ id: 0, opcode: OP_DURABLE, key, value });
}

export function decodePartKey(key: Uint8Array) {
  const claim = u32At(key, 1) | 0;
  if (key.length !== KEY_BYTES || claim <= 0) return undefined;
  return { kind: key[0] as number, claim, offset: u32At(key, 5), size: u32At(key, 9) };
}

export const claimCodec = field.struct({
  cluster: field.hex64,
  version: field.count,
  partitions: field.list(
    field.u16,
    field.checked(field.u16, (partition) => partition < SLOTS),
  ),
});

/** Asks a master, over the gossip RPC, whether the sender may be restored in this topology. */
export const restorationCodec = field.struct({
  cluster: field.hex64,
  version: field.count,
  runId: field.hex64,
});

/** The body of most messages. An owner applies a batch as one unit, which no cut divides. */
export interface Batch {
  /** Requests that belong to no position: clears, or an early part of a collection. */
  readonly preamble: Uint8Array;
  readonly entries: readonly Entry[];
}

export function encodeBatch({ preamble, entries }: Batch): Uint8Array {
  const header = Buffer.allocUnsafe(4);
  header.writeUInt32LE(preamble.length);
  return Buffer.concat([header, preamble, ...entries.map(({ bytes }) => bytes)]);
}

/** Decodes a batch into views of `bytes`. Returns undefined if they are malformed. */
export function decodeBatch(bytes: Uint8Array): Batch | undefined {
  const end = 4 + u32At(bytes, 0);
  const entries = end <= bytes.length ? decodeEntries(asBuffer(bytes.subarray(end))) : undefined;
  return entries && { preamble: bytes.subarray(4, end), entries };
}

/**
 * The requests that repeat this node's latest clear of each of the `databases`. A clear cannot be
 * rolled back, so a master and its followers adopt each other's, whichever has missed one.
 */
export function clearRequests(versions: ClearVersions, databases: number): Uint8Array {
  const requests = databasesIn(databases).flatMap((database) => {
    const version = clearVersionOf(versions, database);
    return version === 0n ? [] : [replicatedClearRequest(clearTarget(database), version)];
  });
  return Buffer.concat(requests);
}

export function batchOfEarlyPart(request: Uint8Array): Batch {
  return { preamble: request, entries: [] };
}
