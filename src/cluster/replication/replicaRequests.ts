/**
 * Single-key requests between replicas: reading a key with its version, merging it into another
 * replica, and dropping a local copy. Used by quorum reads, repair and cleanup.
 */

import type { Task } from '../../base/task.js';
import type { SendRequest } from '../../pipeline/scan.js';
import { ask } from '../../pipeline/walk.js';
import { requestFrame } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  ENCODING_PART,
  FIELD_BYTES,
  FLAG_EXPIRY,
  FLAG_NO_VALUE,
  FLAG_PEEK,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  OP_CLEAR,
  OP_GET,
  OP_MERGE,
  OP_PURGE,
  PART_HEADER_BYTES,
} from '../../protocol/wire.js';
import type { ReplicaVersion } from './readRepair.js';
import { TOMBSTONE_GRACE_MS } from './replicatedWrite.js';

/** A replica's copy of a key. The value is copied out of the response buffer. */
export interface ReplicaResponse extends ReplicaVersion {
  readonly encoding: number;
  /** By the replica's clock when it responded. For clients; a copy must use `expiryMs`. */
  readonly ttlMs: number | undefined;
  /** Unix milliseconds; 0 means no expiry. */
  readonly expiryMs: number;
  readonly value: Uint8Array;
  /** The value has to be copied in parts (`partCopy.ts`). In its place is its digest. */
  readonly isOversized?: boolean;
}

/** The flags of a GET that returns everything needed to copy an item, or only its version. */
export function peekFlags(withValue: boolean): number {
  return FLAG_PEEK | FLAG_WITH_META | FLAG_WITH_EXPIRY | (withValue ? 0 : FLAG_NO_VALUE);
}

/**
 * Builds a GET that returns a key's version, tombstones included, without counting as an access.
 */
export function peekRequest(key: Uint8Array, withValue: boolean): Uint8Array {
  return requestFrame({ id: 0, opcode: OP_GET, flags: peekFlags(withValue), key });
}

/**
 * Like `peekRequest`, for a read that counts towards a consistency level. A replica with a topology
 * newer than `topologyVersion` responds VERSION_MISMATCH, since ownership may have changed. At
 * `quorum`, a recovering replica declines.
 */
export function quorumPeekRequest(
  key: Uint8Array,
  level: number,
  topologyVersion: number,
  withValue = true,
): Uint8Array {
  const flags = peekFlags(withValue) | FLAG_VERSION;
  return requestFrame({
    id: 0,
    opcode: OP_GET,
    flags,
    key,
    level,
    version: BigInt(topologyVersion),
  });
}

/** Decodes the response to a peek; undefined for an error status. */
export function decodeReplicaResponse(
  id: string,
  response: ResponseReader,
): ReplicaResponse | undefined {
  const isOversized = response.status === STATUS.TOO_LARGE && response.version() !== undefined;
  const found = response.status === STATUS.OK || isOversized;
  if (!found && response.status !== STATUS.NOT_FOUND) return undefined;
  const version = response.version();
  const body = response.bytes.slice(response.bodyAt, response.bodyEnd);
  return {
    id,
    version,
    tombstone: !found && version !== undefined,
    evictionWatermark: response.cursor() ?? 0n,
    clearVersion: found ? undefined : decodeU64(body),
    encoding: response.encoding,
    ttlMs: response.ttlMs(),
    expiryMs: response.expiryMs(),
    value: body,
    ...(isOversized && { isOversized }),
  };
}

/** Sends a peek, and returns the copy that it finds, or undefined if it fails. */
export function* readReplica(
  send: SendRequest,
  peek: Uint8Array,
): Task<ReplicaResponse | undefined> {
  const response = yield* ask(send, peek);
  return response && decodeReplicaResponse('', response);
}

/** Decodes a response body that consists of one u64; undefined for any other length. */
export function decodeU64(body: Uint8Array): bigint | undefined {
  if (body.length !== FIELD_BYTES) return undefined;
  return new DataView(body.buffer, body.byteOffset).getBigUint64(0, true);
}

/** Encodes a response body that consists of one u64. */
export function encodeU64(value: bigint): Uint8Array {
  const body = new Uint8Array(FIELD_BYTES);
  new DataView(body.buffer).setBigUint64(0, value, true);
  return body;
}

/**
 * Builds the MERGE that writes `replica`'s item or tombstone to another node. An item keeps its
 * absolute expiry. A tombstone's grace period starts again at `nowMs`. An oversized collection
 * gets a last part of no series, to which a node that lacks its version responds BEHIND.
 */
export function mergeRequest(key: Uint8Array, replica: ReplicaResponse, nowMs: number): Uint8Array {
  const version = replica.version ?? 0n;
  if (replica.tombstone) return tombstoneRequest(key, version, nowMs);
  const { expiryMs, isOversized } = replica;
  const encoding = replica.encoding | (isOversized ? ENCODING_PART : 0);
  const value = isOversized ? new Uint8Array(PART_HEADER_BYTES) : replica.value;
  const flags = FLAG_VERSION | (expiryMs === 0 ? 0 : FLAG_EXPIRY);
  return requestFrame({ id: 0, opcode: OP_MERGE, key, version, flags, expiryMs, encoding, value });
}

/** Builds the MERGE of a tombstone whose grace period starts at `nowMs`. */
export function tombstoneRequest(key: Uint8Array, version: bigint, nowMs: number): Uint8Array {
  const expiryMs = nowMs + TOMBSTONE_GRACE_MS;
  const flags = FLAG_VERSION | FLAG_EXPIRY | FLAG_TOMBSTONE;
  return requestFrame({ id: 0, opcode: OP_MERGE, key, version, flags, expiryMs });
}

/** Whether the target of a merge now has that version or a newer one. */
export function isMerged(response: ResponseReader | undefined): boolean {
  return response?.status === STATUS.OK || response?.status === STATUS.EXISTS;
}

/** Builds the CLEAR that clears `target` up to `version`, and is not replicated further. */
export function replicatedClearRequest(target: number, version: bigint): Uint8Array {
  return requestFrame({ id: 0, opcode: OP_CLEAR, flags: FLAG_VERSION, encoding: target, version });
}

/** Builds the PURGE that drops one version of a key locally without leaving a tombstone. */
export function purgeRequest(key: Uint8Array, version: bigint): Uint8Array {
  return requestFrame({ id: 0, opcode: OP_PURGE, flags: FLAG_VERSION, key, version });
}
