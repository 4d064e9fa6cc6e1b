/**
 * The RESYNC request, by which a node of a remote cluster reports that it has dropped writes for
 * this node. Its key names the sender. Any thread may receive it, so it only sets a bit in shared
 * memory, chosen by a hash of the key. Senders that share a bit cause a needless resync.
 */
import { slotOf } from '../../base/slot.js';
import type { Service } from '../../pipeline/services.js';
import { requestFrame } from '../../protocol/request.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { OP_RESYNC } from '../../protocol/wire.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';

const keyOf = (cluster: string, id: string): Uint8Array => Buffer.from(`${cluster}/${id}`);
const bitOf = (key: Uint8Array): number => 1 << (slotOf(key) % 32);

/** The bit that a request from node `id` of the cluster with that name sets. */
export function resyncBitOf(cluster: string, id: string): number {
  return bitOf(keyOf(cluster, id));
}

export function resyncRequest(cluster: string, id: string): Uint8Array {
  return requestFrame({ id: 0, opcode: OP_RESYNC, key: keyOf(cluster, id) });
}

export function resyncService(progress: Pick<ReplicationProgress, 'requestResync'>): Service {
  return {
    opcodes: [OP_RESYNC],
    handle(session, request) {
      if (session.isPeer) progress.requestResync(bitOf(request.key()));
      const status = session.isPeer ? STATUS.OK : STATUS.FORBIDDEN;
      session.send(responseMessage({ id: request.id, opcode: OP_RESYNC, status }));
    },
  };
}
