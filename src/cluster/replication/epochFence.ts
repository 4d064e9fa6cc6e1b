/**
 * Epoch fencing for replicated writes, like Kafka's leader epoch. Each frame is prefixed with the
 * sender's id and epoch. A receiver that knows a higher epoch rejects the frame, because the sender
 * may have been demoted. Under multi-master the fence carries the topology version under which the
 * writes were made, and nothing is rejected.
 *
 * On the wire a fence is a FENCE request with the epoch as version, the node id as key, and the id
 * of its frame. It gets a response like each write in the frame; under multi-master, only if the
 * receiver knows a newer topology.
 */
import { requestFrame } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import {
  FLAG_VERSION,
  OP_FENCE,
  REQUEST_HEADER_BYTES,
  REQUEST_OPCODE_AT,
} from '../../protocol/wire.js';
import type { ClusterView } from '../../topology/view.js';

export interface EpochFence {
  readonly id: number;
  /** The sender's node id. */
  readonly from: string;
  /** The topology version under multi-master. */
  readonly epoch: number;
  /** Offset of the first request after the fence. */
  readonly end: number;
}

export function encodeFence(id: number, from: string, epoch: number): Uint8Array {
  const version = BigInt(epoch);
  return requestFrame({ id, opcode: OP_FENCE, flags: FLAG_VERSION, key: from, version });
}

/** This node's fence for writes that it has routed under `topologyVersion`. */
export function fenceOf(view: ClusterView, id: number, topologyVersion: number): Uint8Array {
  const { epoch = 0 } = view.topology ?? {};
  return encodeFence(id, view.self, view.hasPrimaries ? epoch : topologyVersion);
}

/** Decodes the fence at the start of `frame`; undefined if it is absent or malformed. */
export function decodeFence(frame: Uint8Array): EpochFence | undefined {
  if (frame.length < REQUEST_HEADER_BYTES || frame[REQUEST_OPCODE_AT] !== OP_FENCE) {
    return undefined;
  }
  const reader = new RequestReader(frame);
  if (!reader.next() || reader.flags !== FLAG_VERSION) return undefined;
  const from = Buffer.from(reader.key()).toString('latin1');
  const epoch = Number(reader.field(FLAG_VERSION));
  return { id: reader.id, from, epoch, end: reader.end };
}
