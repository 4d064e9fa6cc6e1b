/**
 * Takes a request for a key from its arrival to its response or its local execution.
 *
 *   earlier requests of the session hold the key? ─▶ queue (`waitingRequests.ts`)
 *   route (`route.ts`) ───┬─ another node ─▶ `failoverRouting.ts` ─▶ `forwarding.ts`, or wait
 *                         ├─ its master is changing ─▶ wait
 *                         └─ this node ─▶ `levels.ts` ─▶ execute
 *
 * After a wait, `#resume` routes the request again from the start, because the topology or the
 * key's master may have changed. `KeyRequest` records the steps that it has completed.
 *
 * A request waits for one step at a time, so it is resumed once. The exception is a version check
 * that starts while the request is queued: whichever of the two ends last resumes it.
 */

import { invariant } from '../../base/invariant.js';
import type { Timer } from '../../base/timers.js';
import { commandOf } from '../../protocol/commands.js';
import { STATUS } from '../../protocol/status.js';
import { OP_FILL, OP_LEASE, TYPE_SIBLINGS } from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import type { Delivery } from './delivery/delivery.js';
import { Forwarding } from './forwarding/forwarding.js';
import type { KeyRequest } from './keyRequest.js';
import type { LevelsDeps } from './levels.js';
import { Levels, RETRY, retryDelayMs } from './levels.js';
import { canReach } from './peerHealth.js';
import type { WriteAcks } from './quorum/writeAcks.js';
import {
  awaitsDemotion,
  isCutOff,
  lacksMaster,
  type Route,
  type RouteDeps,
} from './routing/cacheRouting.js';
import type { FailoverRouting } from './routing/failoverRouting.js';
import { detectTimeJumps } from './routing/fastPath.js';
import { route } from './routing/route.js';
import { type Decision, WaitingRequests, type WaitingRequestsDeps } from './waitingRequests.js';

export interface DispatcherDeps
  extends Omit<WaitingRequestsDeps, 'resume'>,
    Pick<LevelsDeps, 'readYourWrites' | 'health'> {
  readonly acks: Pick<WriteAcks, 'expect' | 'cancel' | 'whenAcknowledged'>;
  readonly delivery: Delivery;
  readonly failover: FailoverRouting;
}

/** Requests are joined to frames of at most this size, which fits into any inbox. */
const RUN_BYTES = 16 * 1024;
/**
 * A node in a minority gives up after this time. It cannot expect a master soon, and the later
 * replies of the connection wait behind this request.
 */
const MINORITY_WAIT_MS = 500;
/** The longest wait of a Redis command, with its last delay. redis-py gives up after 5 s. */
const REDIS_WAIT_MS = 4000 - RETRY.maxMs;

export class Dispatcher {
  readonly waiting: WaitingRequests;
  readonly levels: Levels;
  readonly #deps: DispatcherDeps;
  readonly #routeDeps: RouteDeps;
  readonly #forwarding: Forwarding;
  /** Peers' requests for durable keys that wait for a takeover, or behind one that does. */
  readonly #parked: KeyRequest[] = [];
  readonly #awaitingMaster = new Map<KeyRequest, Timer>();

  constructor(deps: DispatcherDeps) {
    this.#deps = deps;
    const { view, progress, calls, health } = deps;
    const isDown = (member: Member): boolean => health.verdictOn(member) === 'down';
    const reachable = (members: readonly Member[]): Member[] =>
      members.filter((member) => canReach(deps, member));
    this.#routeDeps = { view, progress, calls, isDown, reachable };
    this.waiting = new WaitingRequests({ ...deps, resume: this.#resume });
    this.levels = new Levels({
      ...deps,
      reachable,
      waiting: this.waiting,
      resume: this.#resume,
      onChecked: (requests, outcome) => this.#resumeChecked(requests, outcome),
    });
    this.#forwarding = new Forwarding({
      ...deps,
      respond: (request, response) => {
        this.waiting.orders.get(request.session)?.markRemote(request);
        this.waiting.respond(request, response);
      },
      reject: (request, status) => this.waiting.reject(request, status),
      retry: (request) => this.#awaitHandover(request),
      runLocally: (request) => {
        if (this.levels.applyLevel(request) === 'run') this.waiting.execute([request]);
      },
    });
  }

  /** Handles a new request. After `run`, the caller must have the request executed. */
  accept(request: KeyRequest): Decision {
    invariant(request.state === 'new', 'a request is accepted once');
    const order = this.waiting.orders.get(request.session);
    if (!order?.mustWait(request.keyHash, request.isRead)) return this.#dispatch(request);
    if (!this.waiting.reserve(request)) return 'taken';
    request.state = 'queued';
    // The requests ahead in the key's queue have not been submitted yet.
    request.followsLocalRequests = false;
    order.enqueue(request);
    // Check the version while queued, or each pipelined write of one key would cost a round trip.
    const needsCheck = !request.isPlainRead && request.level !== 'one';
    if (
      needsCheck &&
      this.#routeOf(request).kind === 'localWithLevel' &&
      this.levels.hasKeys(request)
    )
      this.levels.versionCheck.start(request);
    return 'taken';
  }

  /** Whether a request that is routed again can keep its place among the local ones. */
  mayStayHere(request: KeyRequest): boolean {
    if (this.waiting.orders.get(request.session)?.hasPredecessor(request)) return false;
    const { kind } = this.#routeOf(request);
    return !['forward', 'unavailable', 'handover', 'takeover'].includes(kind);
  }

  readonly #resume = (request: KeyRequest): void => {
    detectTimeJumps(this.#deps);
    if (this.#proceed(request, this.#deps.clock.monotonicMs()) === 'run')
      this.waiting.execute([request]);
  };

  /** Continues after a wait. */
  #proceed(request: KeyRequest, nowMs: number): Decision {
    invariant(request.state === 'waiting', 'only a waiting request is resumed');
    if (!request.session.isOpen) {
      this.waiting.finish(request);
      return 'taken';
    }
    const order = this.waiting.orders.get(request.session);
    if (order?.mustYield(request)) {
      request.state = 'queued';
      request.followsLocalRequests = false;
      order.yield(request);
      return 'taken';
    }
    // Another node has executed an earlier write while this request was queued. A version check
    // from that time cannot have seen the write, so it is repeated.
    if (request.followsRemoteWrite) request.versionCheck = 'due';
    request.followsRemoteWrite = false;
    if (request.versionCheck === 'failed') return this.levels.onTooFewOwners(request);
    this.#allowForLongCall(request, nowMs);
    if (nowMs >= request.deadlineMs) return this.waiting.reject(request, STATUS.TIMEOUT);
    return this.#dispatch(request);
  }

  /**
   * Moves the deadline of a Redis command while this node or the key's master runs a long call.
   * The command waits for that, as it would in Redis, and then has half of its timeout left.
   */
  #allowForLongCall(request: KeyRequest, nowMs: number): void {
    const { view, progress } = this.#deps;
    const untilMs = nowMs + request.timeoutMs / 2;
    if (!request.waitsLikeRedis || untilMs <= request.deadlineMs) return;
    const nodes = [view.self, view.masterOf(request.key)?.id ?? view.self];
    if (nodes.some((id) => progress.peers.isBusy(id, view.self))) request.deadlineMs = untilMs;
  }

  /** Consecutive requests of a session are submitted as one frame again. */
  #resumeChecked(requests: readonly KeyRequest[], outcome: 'passed' | 'failed'): void {
    const nowMs = this.#deps.clock.monotonicMs();
    detectTimeJumps(this.#deps);
    const run: KeyRequest[] = [];
    let runBytes = 0;
    for (const request of requests) {
      runBytes += request.length;
      if (request.session !== run[0]?.session || runBytes > RUN_BYTES) {
        this.waiting.execute(run.splice(0));
        runBytes = request.length;
      }
      // Set after `#execute`, which may pass the key to this request and must not resume it too.
      request.versionCheck = outcome;
      if (request.state === 'waiting' && this.#proceed(request, nowMs) === 'run') run.push(request);
    }
    this.waiting.execute(run);
  }

  #isDurable({ buffer, keyAt, keyEnd }: KeyRequest): boolean {
    return this.#deps.view.isDurable(buffer, keyAt, keyEnd);
  }

  #routeOf(request: KeyRequest): Route {
    return route(this.#routeDeps, request, this.#isDurable(request));
  }

  #dispatch(request: KeyRequest): Decision {
    // With primaries, a request for siblings stays on this node, where `ComputedWrites` refuses it.
    const usesSiblings =
      request.type === TYPE_SIBLINGS || commandOf(request.opcode)?.handler === 'siblings';
    if (usesSiblings && this.#deps.view.hasPrimaries) return 'run';
    const isDurable = this.#isDurable(request);
    if (request.isPlainRead && !isDurable && this.levels.readWithToken(request) === 'taken')
      return 'taken';
    const route = this.#routeOf(request);
    if (
      isDurable &&
      request.session.isPeer &&
      (route.kind === 'takeover' || this.#parked.length > 0)
    )
      return this.#park(request);
    if (route.kind === 'durable') return this.levels.writeDurable(request);
    const isLocal = route.kind === 'local' || route.kind === 'localWithLevel';
    if (isLocal && request.writtenBeforeMs !== undefined) return this.#forwardToSelf(request);
    if (route.kind === 'local') return 'run';
    if (route.kind === 'localWithLevel') return this.#runHere(request);
    if (route.kind === 'chain')
      return this.levels.awaitAcks(request, this.levels.conditions.following(route.owners, 'all'));
    if (route.kind === 'handover' || route.kind === 'takeover') return this.#awaitHandover(request);
    return this.#forward(request, route.kind === 'forward' ? route.targets : []);
  }

  /**
   * Sends a local read through `Forwarding`, which checks its response against `writtenBeforeMs`.
   * The executor would send that response to the client unchecked.
   */
  #forwardToSelf(request: KeyRequest): Decision {
    const self = this.#deps.view.memberOf(this.#deps.view.self);
    return this.#forward(request, self === undefined ? [] : [self]);
  }

  #runHere(request: KeyRequest): Decision {
    const { view, failover } = this.#deps;
    const { session, isRead, routesToMaster } = request;
    const self =
      !isRead && routesToMaster && !session.isPeer ? view.memberOf(view.self) : undefined;
    if (self !== undefined) failover.onWrite(request, self);
    return this.levels.applyLevel(request);
  }

  /**
   * Forwarding waits for the session's earlier local requests if this node has a copy of the key,
   * and always until the session's earlier writes of the key are acknowledged.
   */
  #forward(request: KeyRequest, routed: readonly Member[]): Decision {
    const { view, failover } = this.#deps;
    const targets = failover.targetsOf(request, routed);
    if (targets === 'wait') return this.#awaitHandover(request);
    const isLocal = targets.areCopies && targets.members[0]?.id === view.self;
    if (isLocal && request.writtenBeforeMs === undefined) return this.levels.applyLevel(request);
    if (targets.members.length === 0) {
      const mayWait = awaitsDemotion(view, request.key);
      return mayWait
        ? this.#awaitHandover(request)
        : this.waiting.reject(request, STATUS.UNAVAILABLE);
    }
    const mayOvertake = !request.followsLocalRequests && this.#deps.view.holds(request.key);
    if (
      !this.waiting.beginWait(request) ||
      (mayOvertake && this.levels.awaitLocalRequests(request) === 'taken')
    )
      return 'taken';
    if (this.levels.awaitEarlierWrites(request) === 'taken') return 'taken';
    this.#forwarding.start(request, targets);
    return 'taken';
  }

  /**
   * Holds a peer's request for a durable key until the takeover has ended. It is not refused,
   * because the peer may have relayed later requests for the key, which could then run first.
   */
  #park(request: KeyRequest): 'taken' {
    if (this.waiting.beginWait(request) && this.#parked.push(request) === 1) {
      this.#deps.timers.after(RETRY.minMs, () => {
        for (const parked of this.#parked.splice(0)) this.#resume(parked);
      });
    }
    return 'taken';
  }

  /** Retries a client's request while its key changes master. A peer retries its own requests. */
  #awaitHandover(request: KeyRequest): 'taken' {
    if (request.session.isPeer) return this.waiting.reject(request, STATUS.NOT_MASTER);
    const nowMs = this.#deps.clock.monotonicMs();
    this.#allowForLongCall(request, nowMs);
    const leftMs = request.deadlineMs - nowMs;
    const ageMs = request.timeoutMs - leftMs;
    const delayMs = retryDelayMs(ageMs);
    if (delayMs >= leftMs || ageMs >= this.#maxWaitMs(request))
      return this.waiting.reject(
        request,
        request.isPlainRead ? STATUS.UNAVAILABLE : STATUS.NO_MASTER,
      );
    if (!this.waiting.beginWait(request)) return 'taken';
    const timer = this.#deps.timers.after(delayMs, () => this.#retry(request));
    this.#awaitingMaster.set(request, timer);
    return 'taken';
  }

  #retry(request: KeyRequest): void {
    this.#awaitingMaster.get(request)?.cancel();
    if (this.#awaitingMaster.delete(request)) this.#resume(request);
  }

  /** Routes the requests that wait for a master again, without waiting for their timers. */
  retryWaiting(): void {
    if (this.#awaitingMaster.size === 0) return;
    this.#deps.timers.soon(() => {
      for (const request of [...this.#awaitingMaster.keys()]) this.#retry(request);
    });
  }

  /** How long a request waits for a master, if its deadline allows. */
  #maxWaitMs({ waitsLikeRedis, opcode, key }: KeyRequest): number {
    const { view, progress, health } = this.#deps;
    // `getOrSet` can call its loader without these. A master that is only silent may be busy.
    if (opcode === OP_LEASE || opcode === OP_FILL) {
      const master = view.masterOf(key);
      if (!master || lacksMaster(view, progress, key) || !health.mayRespond(master)) return 0;
    }
    const isSplit = view.isInMinority || (!view.hasMajority && view.isInSyncMemberDown);
    if (isSplit && isCutOff(view)) return MINORITY_WAIT_MS;
    return waitsLikeRedis ? REDIS_WAIT_MS : Number.POSITIVE_INFINITY;
  }
}
