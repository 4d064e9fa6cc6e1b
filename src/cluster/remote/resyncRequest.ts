/**
 * The RESYNC request, by which a node of a remote cluster reports that it has dropped writes for
 * this node. Its key names the sender. Any thread may receive it, so it only sets a bit in shared
 * memory, chosen by a hash of the key. Senders that share a bit cause a needless resync, and wait
 * for each other's. CHECK_RESYNC has the same key, and asks whether the resync is complete.
 */
import { slotOf } from '../../base/slot.js';
import type { Service } from '../../pipeline/stages/services.js';
import { requestFrame } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import { OP_CHECK_RESYNC, OP_RESYNC } from '../../protocol/wire.js';
import type { ReplicationProgress } from '../shared/replicationProgress.js';

const keyOf = (cluster: string, id: string): Uint8Array => Buffer.from(`${cluster}/${id}`);
const bitOf = (key: Uint8Array): number => 1 << (slotOf(key) % 32);

/** The bit that a request from node `id` of the cluster with that name sets. */
export function resyncBitOf(cluster: string, id: string): number {
  return bitOf(keyOf(cluster, id));
}

export function resyncRequest(cluster: string, id: string, isCheck = false): Uint8Array {
  const opcode = isCheck ? OP_CHECK_RESYNC : OP_RESYNC;
  return requestFrame({ id: 0, opcode, key: keyOf(cluster, id) });
}

export function resyncService(
  progress: Pick<ReplicationProgress, 'requestResync' | 'isResynced'>,
): Service {
  return {
    opcodes: [OP_RESYNC, OP_CHECK_RESYNC],
    handle(session, request) {
      const { id, opcode } = request;
      const bit = bitOf(request.key());
      let status: number = STATUS.OK;
      if (!session.isPeer) status = STATUS.FORBIDDEN;
      else if (opcode === OP_RESYNC) progress.requestResync(bit);
      else if (!progress.isResynced(bit)) status = STATUS.BUSY;
      session.respond({ id, opcode, status });
    },
  };
}
