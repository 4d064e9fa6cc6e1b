/** The service `Cluster`, which translates to and from the documents of the admin API. */
import type { ClusterRequest } from '../../admin/operations.js';
import { StatusError } from '../../protocol/errors.js';
import { readProblem } from '../../protocol/problem.js';
import { STATUS, type StatusName } from '../../protocol/status.js';
import { badRequest } from '../ports/protocolServer.js';
import type { GrpcCall } from './grpcCall.js';
import { RefusedChange } from './grpcStatus.js';
import { type Long, toNumber } from './schema.js';
import type { ServiceBuilder } from './serviceBuilder.js';

interface AdminDocument {
  readonly message?: string;
  readonly topology_version?: number;
  readonly unconfirmed?: readonly string[];
}

interface RebalanceRequest {
  readonly rate: Long | null;
  readonly threshold: number | null;
}

/** Rejects with `StatusError`. */
async function administer(
  call: GrpcCall,
  operation: string,
  request: Pick<ClusterRequest, 'method' | 'resource'> & Partial<ClusterRequest>,
): Promise<AdminDocument & { readonly committed: boolean }> {
  const whole = { node: undefined, body: undefined, ...request };
  const { status = 200, body } = await call.owner.host.administer(call.principal, operation, whole);
  const document = JSON.parse(body) as AdminDocument;
  if (status < 300) return { ...document, committed: status === 200 };
  const { code = 'INTERNAL', detail = '' } = readProblem(document) ?? {};
  if (code === 'REFUSED') throw new RefusedChange(detail);
  throw new StatusError(STATUS[code as StatusName] ?? STATUS.INTERNAL, detail);
}

export function addClusterService(service: ServiceBuilder): void {
  service.unary('GetStatus', async (_, call, reply) => {
    reply(await administer(call, 'cluster_status', { method: 'GET', resource: 'status' }));
  });
  service.unary<{ address: string }>('AddNode', async ({ address }, call, reply) => {
    const request = { method: 'POST', resource: 'nodes', body: { address: checked(address) } };
    reply({ change: await administer(call, 'change_node', request) });
  });
  service.unary<{ id: string }>('RemoveNode', async ({ id }, call, reply) => {
    const request = { method: 'DELETE', resource: 'nodes', node: checked(id) };
    reply({ change: await administer(call, 'remove_node', request) });
  });
  service.unary<RebalanceRequest>('Rebalance', async ({ rate, threshold }, call, reply) => {
    const body = { rate: rate ? toNumber(rate) : undefined, threshold: threshold ?? undefined };
    const request = { method: 'POST', resource: 'rebalance', body };
    const change = await administer(call, 'rebalance', request);
    reply({ change, unconfirmed: change.unconfirmed });
  });
}

const MAX_NAME_LENGTH = 512;

/** The name is copied to the main thread and to the audit log. */
function checked(name: string): string {
  if (name.length > 0 && name.length <= MAX_NAME_LENGTH) return name;
  throw badRequest(`a node's id or address has 1 to ${MAX_NAME_LENGTH} characters`);
}
