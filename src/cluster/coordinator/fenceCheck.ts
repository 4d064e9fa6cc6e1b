/**
 * Checks the epoch fence that precedes a peer's replicated writes.
 *
 * Primary-replica and chain: the fence carries the sender's epoch. A receiver with a higher epoch
 * rejects the writes, because the sender may have been demoted without knowing it. Writes from a
 * demoted sender and unfenced merges are rejected too. Nothing is applied, and the sender retries
 * once it has the newer topology.
 *
 * Multi-master: the fence carries the topology version under which the writes were made. A receiver
 * with a newer version applies them but first responds VERSION_MISMATCH. New owners may already
 * have streamed its data and the sender did not replicate to them, so this acknowledgement must not
 * count towards a quorum: a later quorum read could miss the write.
 */

import type { Session } from '../../pipeline/session.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { OP_FENCE, OP_MERGE, REQUEST_OPCODE_AT } from '../../protocol/wire.js';
import type { Topology } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import { decodeFence, type EpochFence } from '../replication/epochFence.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';

export interface FenceCheckDeps {
  readonly view: ClusterView;
  readonly progress: Pick<ReplicationProgress, 'markLateWrites'>;
  readonly deliver: (session: Session, responses: Uint8Array) => void;
}

export function isFenced(frame: Uint8Array): boolean {
  return frame[REQUEST_OPCODE_AT] === OP_FENCE;
}

export class FenceCheck {
  readonly #deps: FenceCheckDeps;

  constructor(deps: FenceCheckDeps) {
    this.#deps = deps;
  }

  /** Takes a peer's fenced frame and returns the requests to execute, if any. */
  check(session: Session, frame: Uint8Array): Uint8Array | undefined {
    const fence = decodeFence(frame);
    const { view } = this.#deps;
    if (fence !== undefined && view.topology !== undefined && !view.hasPrimaries) {
      return this.#checkMultiMaster(session, frame, fence, view.topology);
    }
    const status = this.#statusOf(fence);
    if (status !== STATUS.OK || fence === undefined) {
      this.#rejectAll(session, frame, status);
      return undefined;
    }
    const { id, end } = fence;
    this.#deps.deliver(session, responseMessage({ id, opcode: OP_FENCE, status }));
    const rest = frame.subarray(end);
    return rest.length === 0 ? undefined : rest;
  }

  #checkMultiMaster(
    session: Session,
    frame: Uint8Array,
    { id, epoch, end }: EpochFence,
    topology: Topology,
  ): Uint8Array | undefined {
    // During a migration, the repair that follows its commit covers late writes.
    if (epoch < topology.epoch && topology.previous === undefined)
      this.#deps.progress.markLateWrites();
    if (epoch < topology.version) {
      const status = STATUS.VERSION_MISMATCH;
      this.#deps.deliver(session, responseMessage({ id, opcode: OP_FENCE, status }));
    }
    return end === frame.length ? undefined : frame.subarray(end);
  }

  #statusOf(fence: EpochFence | undefined): number {
    const { view } = this.#deps;
    if (fence === undefined) return STATUS.BAD_REQUEST;
    const { epoch } = view.topology ?? {};
    if (epoch === undefined || !view.hasPrimaries) return STATUS.UNAVAILABLE;
    const isCurrent = fence.epoch >= epoch && view.isInSync(fence.from);
    return isCurrent ? STATUS.OK : STATUS.UNAVAILABLE;
  }

  #rejectAll(session: Session, frame: Uint8Array, status: number): void {
    const reader = new RequestReader(frame);
    while (reader.next()) {
      const { id, opcode } = reader;
      this.#deps.deliver(session, responseMessage({ id, opcode, status }));
    }
  }

  /**
   * Whether an unfenced request may be executed. If not, it is rejected here. An unfenced clear is
   * a client's, which a node may coordinate whatever its role (`coordinatedClear.ts`).
   */
  allowUnfenced(session: Session, { id, opcode }: RequestReader): boolean {
    if (!session.isPeer || opcode !== OP_MERGE || !this.#deps.view.hasPrimaries) return true;
    this.#deps.deliver(session, responseMessage({ id, opcode, status: STATUS.UNAVAILABLE }));
    return false;
  }
}
