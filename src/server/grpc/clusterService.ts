/** The service `Cluster`, which translates to and from the documents of the admin API. */
import type { ChangeResult } from '../../admin/operations.js';
import { badRequest } from '../../protocol/badRequest.js';
import { changeCluster, clusterStatus } from '../ports/adminRequests.js';
import { type Long, toNumber } from './schema.js';
import type { ServiceBuilder } from './serviceBuilder.js';

interface RebalanceRequest {
  readonly rate: Long | null;
  readonly threshold: number | null;
}

/** The message `Change` takes those fields of the document that it has. */
function changeOf({ isDone, document }: ChangeResult<object>): object {
  return { ...document, committed: isDone };
}

export function addClusterService(service: ServiceBuilder): void {
  service.unary('GetStatus', async (_, { owner, principal }, reply) => {
    reply(await clusterStatus(owner.host, principal));
  });
  service.unary<{ address: string }>('AddNode', async (request, { owner, principal }, reply) => {
    const address = checked(request.address);
    const result = await changeCluster(owner.host, principal, 'changeNode', { address });
    reply({ change: changeOf(result) });
  });
  service.unary<{ id: string; force: boolean }>('RemoveNode', async (request, call, reply) => {
    const removal = { id: checked(request.id), force: request.force };
    const result = await changeCluster(call.owner.host, call.principal, 'removeNode', removal);
    reply({ change: changeOf(result) });
  });
  service.unary<RebalanceRequest>('Rebalance', async ({ rate, threshold }, call, reply) => {
    const update = { rate: rate ? toNumber(rate) : undefined, threshold: threshold ?? undefined };
    const result = await changeCluster(call.owner.host, call.principal, 'rebalance', update);
    const unconfirmed = 'unconfirmed' in result.document ? result.document.unconfirmed : [];
    reply({ change: changeOf(result), unconfirmed });
  });
}

const MAX_NAME_LENGTH = 512;

/** The name is copied to the main thread and to the audit log. */
function checked(name: string): string {
  if (name.length > 0 && name.length <= MAX_NAME_LENGTH) return name;
  throw badRequest(`a node's id or address has 1 to ${MAX_NAME_LENGTH} characters`);
}
