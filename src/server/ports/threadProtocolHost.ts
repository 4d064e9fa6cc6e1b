/** The `ProtocolHost` of a `ServerThread`, under the same rules as the HTTP routes. */

import { keyListRequest, type ScanPageRequest } from '../../admin/diagnostics/keyListRequest.js';
import type { AdminArgs, AdminResult, ClusterChange } from '../../admin/operations.js';
import type { CounterName } from '../../pipeline/counters.js';
import type { RecordedClient } from '../../pipeline/localClient.js';
import { OUTCOME } from '../../pipeline/requests/requestTable.js';
import type { StatusDocument } from '../../protocol/clusterDocuments.js';
import type { KeyPage } from '../../protocol/diagnostics.js';
import { StatusError } from '../../protocol/errors.js';
import { ROUTE_BY_ID, type RouteId } from '../../protocol/httpRoutes.js';
import { STATUS } from '../../protocol/status.js';
import { OP_SCAN } from '../../protocol/wire.js';
import { STATUS_BY_RULE } from '../../security/audit.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { changeStatus, failureStatus } from '../http/adminRoutes.js';
import type { ServerThread } from '../serverThread.js';
import type { Mailbox, ProtocolHost } from './protocolServer.js';

export class ThreadProtocolHost implements ProtocolHost {
  readonly pipeline;
  readonly limits;
  readonly clock;
  readonly timers;
  readonly counters;
  readonly recorder;
  readonly lane;
  readonly sharedState;
  readonly access;
  readonly view;
  readonly progress;
  readonly pubSub;
  readonly waits;
  readonly handleAdmin;
  readonly forwarder;
  readonly followChanges;
  readonly mailbox;
  readonly #thread: ServerThread;

  constructor(thread: ServerThread, mailbox: Mailbox) {
    this.#thread = thread;
    this.pipeline = thread.pipeline;
    this.limits = thread.limits;
    this.clock = thread.clock;
    this.timers = thread.timers;
    this.counters = thread.counters;
    this.recorder = thread.recorder;
    this.lane = thread.lane;
    this.sharedState = thread.sharedState;
    this.access = thread.access;
    this.view = thread.view;
    this.progress = thread.progress;
    this.pubSub = thread.pubSub;
    this.waits = thread.waits;
    this.handleAdmin = thread.handleAdmin;
    this.forwarder = thread.forwarder;
    this.followChanges = thread.followChanges;
    this.mailbox = mailbox;
  }

  get isDraining(): boolean {
    return this.#thread.isDraining;
  }

  get isReady(): boolean {
    return this.#thread.router.isReady;
  }

  guard(work: () => void): void {
    this.#thread.guard(work);
  }

  fail(error: unknown): void {
    this.#thread.fail(error);
  }

  count(name: CounterName): void {
    this.#thread.count(name);
  }

  async scanPage(
    { protocol, label }: RecordedClient,
    principal: Principal,
    request: ScanPageRequest,
  ): Promise<KeyPage> {
    const arrivalMs = this.clock.monotonicMs();
    const { database = 0 } = request;
    try {
      this.#authorize(principal, 'scanKeys');
      const page = await this.#thread.handleAdmin('scanKeys', keyListRequest(request, principal));
      const { slowLog } = this.recorder;
      const series = this.recorder.native(protocol).of(OP_SCAN);
      const durationMs = this.clock.monotonicMs() - arrivalMs;
      series.count(database, OUTCOME.ok);
      series.time(durationMs);
      if (slowLog.isSlow(durationMs)) slowLog.add(series, durationMs, { client: label, batch: 1 });
      return page;
    } catch (error) {
      const status = error instanceof StatusError ? error.status : STATUS.INTERNAL;
      this.recorder.countFailure(protocol, { opcode: OP_SCAN, database }, status);
      throw error;
    }
  }

  async clusterStatus(principal: Principal): Promise<StatusDocument> {
    this.#authorize(principal, 'getStatus');
    return this.#thread.handleAdmin('getStatus', null);
  }

  async changeCluster<Name extends ClusterChange>(
    principal: Principal,
    name: Name,
    args: AdminArgs<Name>,
  ): Promise<AdminResult<Name>> {
    this.#authorize(principal, name);
    const result = this.#thread.handleAdmin(name, args);
    // The audit log has the HTTP status of a change, whichever protocol asked for it.
    const status = await result.then(changeStatus, failureStatus);
    if (principal instanceof ClientPrincipal) {
      const outcome = status < 400 ? 'succeeded' : 'failed';
      const path = 'id' in args && { path: `nodes/${args.id}` };
      principal.record({
        event: 'admin',
        outcome,
        action: ROUTE_BY_ID[name].name,
        status,
        ...path,
      });
    }
    return result;
  }

  /** Throws `StatusError` if a request for the route would be refused. */
  #authorize(principal: Principal, id: RouteId): void {
    const rule =
      principal instanceof ClientPrincipal ? principal.authorize(ROUTE_BY_ID[id]) : undefined;
    if (rule !== undefined) throw new StatusError(STATUS[STATUS_BY_RULE[rule]]);
    if (this.isDraining) throw new StatusError(STATUS.SHUTTING_DOWN);
  }
}
