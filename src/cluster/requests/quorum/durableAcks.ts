/**
 * The pipeline stage for the writes to durable databases that `writeAcks.ts` cannot track by their
 * ids: Redis commands that run directly in the core, and merges from a restore or a remote cluster.
 */

import { coalesce } from '../../../base/coalesce.js';
import { databaseOf, isInMask } from '../../../base/databases.js';
import type { Pipeline } from '../../../pipeline/pipeline.js';
import type { Session } from '../../../pipeline/sessions/session.js';
import { type Confirm, DIRECT, type Stage } from '../../../pipeline/stage.js';
import { responseWithId } from '../../../pipeline/stages/responses.js';
import { firstRequest } from '../../../protocol/requestReader.js';
import { responseMessage } from '../../../protocol/response.js';
import { STATUS } from '../../../protocol/status.js';
import { OP_SET } from '../../../protocol/wire.js';
import { isRemote } from '../../../security/principal.js';
import { followingOf } from '../../../topology/topology.js';
import type { DelegatedStream } from '../../durable/delegatedStream.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import { ProgressPoller } from '../../replication/progressPoller.js';
import type { Forwarder } from '../../transport/forwarder.js';
import { FOR_MASTER } from '../forwarding/peerRequests.js';
import { DEFAULT_TIMEOUT_MS } from '../keyRequest.js';
import { canReach } from '../peerHealth.js';
import { routeDurable } from '../routing/durableRouting.js';

export interface DurableAcksDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'view' | 'progress'> {
  readonly forwarder: Pick<Forwarder, 'request' | 'canReach'>;
  readonly durableStream: Pick<DelegatedStream, 'requestCut' | 'onCommit'>;
  readonly pipeline: Pick<Pipeline, 'callLocalFrame' | 'respond'>;
}

interface Waiter {
  readonly firstRound: number;
  readonly endRound: number;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  readonly done: Confirm;
}

export class DurableAcks implements Stage {
  readonly #deps: DurableAcksDeps;
  readonly #poller: ProgressPoller;
  readonly #pollSoon: () => void;
  readonly #waiters: Waiter[] = [];
  /** The round in which the latest run of direct commands began. */
  #directRound = 0;

  constructor(deps: DurableAcksDeps) {
    this.#deps = deps;
    this.#poller = new ProgressPoller({ ...deps, poll: () => this.#release() });
    this.#pollSoon = coalesce(deps.timers, () => this.#poller.start());
    deps.durableStream.onCommit(() => this.#release());
  }

  get idle(): boolean {
    return this.#waiters.length === 0;
  }

  stop(): void {
    this.#poller.stop();
  }

  directAccess(): number {
    if (this.#deps.view.durable !== 0) this.#directRound = this.#deps.progress.round;
    return DIRECT.all;
  }

  confirmDirect(_: Session, database: number, done: Confirm): void {
    if (isInMask(this.#deps.view.durable, database)) this.#awaitQuorum(this.#directRound, done);
    else done(STATUS.OK);
  }

  /** Has the master run a MERGE. Its senders repeat one that gets UNAVAILABLE. */
  merge(session: Session, bytes: Uint8Array, mayForward: boolean): void {
    const { view, progress, forwarder, clock, pipeline } = this.#deps;
    const request = firstRequest(bytes);
    const { id, opcode } = request;
    const key = request.key();
    const respond = (response?: Uint8Array): void =>
      pipeline.respond(
        session,
        response ?? responseMessage({ id, opcode, status: STATUS.UNAVAILABLE }),
      );
    const { round } = progress;
    // The core refuses these too, but only at the master, where a forwarded one comes from a peer.
    const isUnwanted =
      isRemote(session.principal) && !isInMask(followingOf(view.topology), databaseOf(key));
    const asWrite = { session, opcode: OP_SET, key, level: 'one', routesToMaster: true } as const;
    const [master] = view.chainOf(key);
    if (isUnwanted)
      this.#deps.timers.soon(() =>
        respond(responseMessage({ id, opcode, status: STATUS.FORBIDDEN })),
      );
    else if (routeDurable(this.#deps, asWrite).kind === 'durable') {
      const onResponse = (response: Uint8Array): void => {
        const copy = Buffer.from(response);
        end();
        this.#awaitQuorum(round, (status) => respond(status === STATUS.OK ? copy : undefined));
      };
      const end = pipeline.callLocalFrame(bytes, onResponse, session.principal);
    } else if (mayForward && master && master.id !== view.self && canReach(this.#deps, master)) {
      const deadlineMs = clock.monotonicMs() + DEFAULT_TIMEOUT_MS;
      forwarder.request(
        master,
        bytes,
        deadlineMs,
        (it) => respond(it && responseWithId(id, it)),
        FOR_MASTER,
      );
    } else this.#deps.timers.soon(respond);
  }

  #awaitQuorum(firstRound: number, done: Confirm): void {
    const { progress, clock } = this.#deps;
    const deadlineMs = clock.monotonicMs() + DEFAULT_TIMEOUT_MS;
    this.#waiters.push({ firstRound, endRound: progress.round + 1, deadlineMs, done });
    this.#deps.durableStream.requestCut();
    this.#pollSoon();
  }

  #release(): boolean {
    const { progress, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    for (let first = this.#waiters[0]; first !== undefined; first = this.#waiters[0]) {
      const verdict = progress.durable.verdictOn(first.firstRound, first.endRound);
      if (verdict === 'pending' && nowMs < first.deadlineMs) break;
      this.#waiters.shift();
      first.done(verdict === 'met' ? STATUS.OK : STATUS.OUTCOME_UNKNOWN);
    }
    return !this.idle;
  }
}
