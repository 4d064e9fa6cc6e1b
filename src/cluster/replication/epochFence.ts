/**
 * The *fence* at the start of each frame of replicated writes tells the receiver how recent the
 * sender's topology is. The receiver always applies the writes, but reports an outdated sender, so
 * that they do not count towards a consistency level (`fenceCheck.ts`).
 *
 *                   the fence has                       it is answered with
 *   multi-master    the version that routed the writes  VERSION_MISMATCH if outdated, or nothing
 *   with primaries  the sender's present epoch          UNAVAILABLE if outdated, or OK
 *
 * After VERSION_MISMATCH, a waiting write is sent directly to its present owners. After
 * UNAVAILABLE, the sender repeats the frame until it has the receiver's epoch.
 *
 * On the wire a fence is a FENCE request with that number as version, the node id as key, and the
 * id of its frame. A fence before records is answered otherwise (`recordReceiver.ts`), and is
 * *quiet* if its encoding byte is 1.
 */
import { pooledCopy } from '../../base/byteRanges.js';
import { u16At, u32At } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest } from '../../protocol/request.js';
import { isWellFramed } from '../../protocol/requestReader.js';
import {
  FLAG_VERSION,
  ID_AT,
  OP_FENCE,
  REQUEST_ENCODING_AT,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_OPCODE_AT,
  SIZE_AT,
} from '../../protocol/wire.js';
import type { ClusterView } from '../../topology/view.js';
import type { NodeContext } from './nodeContext.js';

export interface EpochFence {
  readonly id: number;
  /** The topology version under multi-master. */
  readonly epoch: number;
  /** Offset of the first request after the fence. */
  readonly end: number;
}

const QUIET = 1;

/** Every frame has a fence, and a buffer for each would cost as much as dozens of its writes. */
const writer = new FrameWriter();

export function encodeFence(id: number, from: string, epoch: number): Uint8Array {
  const version = BigInt(epoch);
  writer.clear();
  encodeRequest(writer, { id, opcode: OP_FENCE, flags: FLAG_VERSION, key: from, version });
  return pooledCopy(writer.bytes, 0, writer.at);
}

/** This node's fence for writes that it has routed under `topologyVersion`. */
export function fenceOf(view: ClusterView, id: number, topologyVersion: number): Uint8Array {
  const { epoch = 0 } = view.topology ?? {};
  return encodeFence(id, view.self, view.hasPrimaries ? epoch : topologyVersion);
}

export function setQuiet(fence: Uint8Array, isQuiet: boolean): void {
  fence[REQUEST_ENCODING_AT] = isQuiet ? QUIET : 0;
}

export const isQuiet = (fence: Uint8Array): boolean => fence[REQUEST_ENCODING_AT] === QUIET;

/** Whether the sender's topology is outdated. If so, the present owners are asked to repair. */
export function isOutdated(
  { view: { topology }, progress }: Pick<NodeContext, 'view' | 'progress'>,
  { epoch }: EpochFence,
): boolean {
  if (topology === undefined || epoch >= topology.epoch) return false;
  // During a migration, the repair that follows its commit covers late writes.
  if (topology.previous === undefined) progress.wakeups.markLateWrites();
  return true;
}

/** Decodes the fence at the start of `frame`; undefined if it is absent or malformed. */
export function decodeFence(frame: Uint8Array): EpochFence | undefined {
  if (frame[REQUEST_OPCODE_AT] !== OP_FENCE || !isWellFramed(frame, 0)) return undefined;
  if (u16At(frame, REQUEST_FLAGS_AT) !== FLAG_VERSION) return undefined;
  return {
    id: u32At(frame, ID_AT),
    epoch: u32At(frame, REQUEST_HEADER_BYTES) + u32At(frame, REQUEST_HEADER_BYTES + 4) * 2 ** 32,
    end: u32At(frame, SIZE_AT),
  };
}
