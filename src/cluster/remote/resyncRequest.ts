/**
 * The RESYNC request, by which a node of a remote cluster reports that it has dropped writes for
 * this node. Its key names the sender. Any thread may receive it, so it only sets a bit in shared
 * memory, chosen by a hash of the key. Senders that share a bit cause a needless resync, and wait
 * for each other's. With PEEK, the request only asks whether the resync is complete.
 */
import { slotOf } from '../../base/slot.js';
import type { Service } from '../../pipeline/services.js';
import { requestFrame } from '../../protocol/request.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_PEEK, OP_RESYNC } from '../../protocol/wire.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';

/** The id of a request with PEEK. */
export const RESYNC_CHECK_ID = 1;

const keyOf = (cluster: string, id: string): Uint8Array => Buffer.from(`${cluster}/${id}`);
const bitOf = (key: Uint8Array): number => 1 << (slotOf(key) % 32);

/** The bit that a request from node `id` of the cluster with that name sets. */
export function resyncBitOf(cluster: string, id: string): number {
  return bitOf(keyOf(cluster, id));
}

export function resyncRequest(cluster: string, id: string, isCheck = false): Uint8Array {
  const fields = isCheck ? { id: RESYNC_CHECK_ID, flags: FLAG_PEEK } : { id: 0 };
  return requestFrame({ ...fields, opcode: OP_RESYNC, key: keyOf(cluster, id) });
}

export function resyncService(
  progress: Pick<ReplicationProgress, 'requestResync' | 'isResynced'>,
): Service {
  return {
    opcodes: [OP_RESYNC],
    handle(session, request) {
      const bit = bitOf(request.key());
      let status: number = STATUS.OK;
      if (!session.isPeer) status = STATUS.FORBIDDEN;
      else if ((request.flags & FLAG_PEEK) === 0) progress.requestResync(bit);
      else if (!progress.isResynced(bit)) status = STATUS.BUSY;
      session.send(responseMessage({ id: request.id, opcode: OP_RESYNC, status }));
    },
  };
}
