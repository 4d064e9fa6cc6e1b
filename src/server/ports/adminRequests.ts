/** The admin operations of gRPC and Thrift, under the same rules as their HTTP routes. */

import { keyListRequest, type ScanPageRequest } from '../../admin/diagnostics/keyListRequest.js';
import type { AdminArgs, AdminResult, ClusterChange } from '../../admin/operations.js';
import { OUTCOME } from '../../pipeline/requestStats/requestTable.js';
import type { RecordedClient } from '../../pipeline/sessions/localClient.js';
import { StatusError } from '../../protocol/errors.js';
import type { StatusDocument } from '../../protocol/http/clusterDocuments.js';
import type { KeyPage } from '../../protocol/http/diagnostics.js';
import { ROUTE_BY_ID, type RouteId } from '../../protocol/http/httpRoutes.js';
import { STATUS } from '../../protocol/status.js';
import { OP_SCAN } from '../../protocol/wire.js';
import { STATUS_BY_RULE } from '../../security/audit.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { changeStatus, failureStatus } from '../http/adminRoutes.js';
import type { ProtocolHost } from './protocolServer.js';

/**
 * One page of the cluster's keys that the principal may read, recorded as a request of the client.
 * Rejects with `StatusError`.
 */
export async function scanPage(
  host: ProtocolHost,
  { protocol, label }: RecordedClient,
  principal: Principal,
  request: ScanPageRequest,
): Promise<KeyPage> {
  const arrivalMs = host.clock.monotonicMs();
  host.recorder.delays.onArrival(arrivalMs);
  const { database = 0 } = request;
  host.recorder.monitor.offerScan({ protocol, label }, database);
  try {
    authorize(host, principal, 'scanKeys');
    const page = await host.handleAdmin('scanKeys', keyListRequest(request, principal));
    const { slowLog, delays } = host.recorder;
    const series = host.recorder.native(protocol).of(OP_SCAN);
    const durationMs = host.clock.monotonicMs() - arrivalMs;
    series.count(database, OUTCOME.ok);
    series.time(durationMs);
    if (slowLog.isSlow(durationMs)) {
      const wait = delays.causeOf(arrivalMs, { label }, false);
      slowLog.add(series, durationMs, { client: label, batch: 1, ...wait });
    }
    return page;
  } catch (error) {
    const status = error instanceof StatusError ? error.status : STATUS.INTERNAL;
    host.recorder.countFailure(protocol, { opcode: OP_SCAN, database }, status);
    throw error;
  }
}

/** Rejects with `StatusError`. */
export async function clusterStatus(
  host: ProtocolHost,
  principal: Principal,
): Promise<StatusDocument> {
  authorize(host, principal, 'getStatus');
  return host.handleAdmin('getStatus', null);
}

/** Authorizes, runs and audits a change as its HTTP route does. Rejects with `StatusError`. */
export async function changeCluster<Name extends ClusterChange>(
  host: ProtocolHost,
  principal: Principal,
  name: Name,
  args: AdminArgs<Name>,
): Promise<AdminResult<Name>> {
  authorize(host, principal, name);
  const result = host.handleAdmin(name, args);
  // The audit log has the HTTP status of a change, whichever protocol asked for it.
  const status = await result.then(changeStatus, failureStatus);
  if (principal instanceof ClientPrincipal) {
    const path = 'id' in args && { path: `nodes/${args.id}` };
    principal.recordAdmin({ action: ROUTE_BY_ID[name].name, status, ...path });
  }
  return result;
}

/** Throws `StatusError` if a request for the route would be refused. */
function authorize(host: ProtocolHost, principal: Principal, id: RouteId): void {
  const rule =
    principal instanceof ClientPrincipal ? principal.authorize(ROUTE_BY_ID[id]) : undefined;
  if (rule !== undefined) throw new StatusError(STATUS[STATUS_BY_RULE[rule]]);
  if (host.isDraining) throw new StatusError(STATUS.SHUTTING_DOWN);
}
