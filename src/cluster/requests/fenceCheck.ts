/**
 * Checks the epoch fence that precedes a peer's replicated writes.
 *
 * Primary-replica and chain: the fence carries the sender's epoch. A receiver with a higher epoch
 * rejects the writes, because the sender may have been demoted without knowing it. Writes from a
 * demoted sender and unfenced merges are rejected too. Nothing is applied, and the sender retries
 * once it has the newer topology.
 *
 * Multi-master: the fence carries the topology version under which the writes were made. A receiver
 * with a later epoch applies them but first responds VERSION_MISMATCH. New owners may already
 * have streamed its data and the sender did not replicate to them, so this acknowledgement must not
 * count towards a quorum: a later quorum read could miss the write.
 */

import type { Session } from '../../pipeline/sessions/session.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { OP_FENCE, OP_MERGE, REQUEST_OPCODE_AT } from '../../protocol/wire.js';
import type { Topology } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import { decodeFence, type EpochFence } from '../replication/epochFence.js';
import type { ReplicationProgress } from '../shared/replicationProgress.js';

export interface FenceCheckDeps {
  readonly view: ClusterView;
  readonly progress: Pick<ReplicationProgress, 'wakeups'>;
  readonly deliver: (session: Session, responses: Uint8Array) => void;
}

export function isFenced(frame: Uint8Array): boolean {
  return frame[REQUEST_OPCODE_AT] === OP_FENCE;
}

/** Takes a peer's fenced frame and returns the requests to execute, if any. */
export function checkFence(
  { view, progress, deliver }: FenceCheckDeps,
  session: Session,
  frame: Uint8Array,
): Uint8Array | undefined {
  const fence = decodeFence(frame);
  const { topology } = view;
  if (fence === undefined || topology === undefined || mayBeDemoted(view, topology, fence)) {
    const status = fence === undefined ? STATUS.BAD_REQUEST : STATUS.UNAVAILABLE;
    for (const reader = new RequestReader(frame); reader.next(); )
      deliver(session, responseMessage({ id: reader.id, opcode: reader.opcode, status }));
    return undefined;
  }
  const { id, epoch, end } = fence;
  if (view.hasPrimaries) {
    deliver(session, responseMessage({ id, opcode: OP_FENCE, status: STATUS.OK }));
  } else if (epoch < topology.epoch) {
    // During a migration, the repair that follows its commit covers late writes.
    if (topology.previous === undefined) progress.wakeups.markLateWrites();
    deliver(session, responseMessage({ id, opcode: OP_FENCE, status: STATUS.VERSION_MISMATCH }));
  }
  return end === frame.length ? undefined : frame.subarray(end);
}

function mayBeDemoted(view: ClusterView, { epoch }: Topology, fence: EpochFence): boolean {
  return view.hasPrimaries && !(fence.epoch >= epoch && view.isInSync(fence.from));
}

/**
 * Whether an unfenced request may be executed. If not, it is rejected here. An unfenced clear is
 * a client's, which a node may coordinate whatever its role (`coordinatedClear.ts`).
 */
export function allowUnfenced(
  { view, deliver }: FenceCheckDeps,
  session: Session,
  { id, opcode }: RequestReader,
): boolean {
  if (!session.isPeer || opcode !== OP_MERGE || !view.hasPrimaries) return true;
  deliver(session, responseMessage({ id, opcode, status: STATUS.UNAVAILABLE }));
  return false;
}
