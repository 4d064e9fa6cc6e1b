/**
 * Takes a request for a key from its arrival to its response or its local execution.
 *
 *   earlier requests of the session hold the key? ─▶ queue (`keyOrder.ts`)
 *   route (`route.ts`) ───┬─ another node ─▶ `failoverRouting.ts` ─▶ `forwarding.ts`, or wait
 *                         ├─ its master is changing ─▶ wait
 *                         ├─ read above `one` ─▶ `readBatch.ts`, or `quorumRead.ts`
 *                         ├─ READ_CALL above `one` ─▶ `versionCheck.ts` ─▶ execute
 *                         ├─ write above `one` ─▶ `versionCheck.ts` ─▶ execute ─▶ `writeAcks.ts`
 *                         └─ otherwise ─▶ execute
 *
 * After a wait, `#resume` routes the request again from the start, because the topology or the
 * key's master may have changed. `KeyRequest` records the steps that it has completed.
 */

import { invariant } from '../../base/invariant.js';
import type { Timer } from '../../base/timers.js';
import { MemoryReservation } from '../../pipeline/sessions/memoryBudget.js';
import type { Session } from '../../pipeline/sessions/session.js';
import { responseWithId } from '../../pipeline/stages/responses.js';
import { commandOf, isCall } from '../../protocol/commands.js';
import { responseMessage } from '../../protocol/response.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import {
  FLAG_NO_VALUE,
  FLAG_WITH_META,
  ID_AT,
  OP_FILL,
  OP_LEASE,
  RESPONSE_STATUS_AT,
  TYPE_SIBLINGS,
} from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import { isLevelMet } from '../replication/consistencyLevel.js';
import type { Delivery } from './delivery/delivery.js';
import { latestTimeMs, type ReadYourWrites, skewDelayMs } from './delivery/readYourWrites.js';
import { Forwarding, HEDGE_MS } from './forwarding/forwarding.js';
import { type KeyClaim, KeyOrder } from './keyOrder.js';
import { frameOf, type KeyRequest } from './keyRequest.js';
import { canReach, type PeerHealth } from './peerHealth.js';
import { AckConditions } from './quorum/ackConditions.js';
import { OwnerSets } from './quorum/ownerSets.js';
import { PeekBatcher } from './quorum/peekBatch.js';
import { type QuorumReadRequest, readFromOwners } from './quorum/quorumRead.js';
import { ReadComparison } from './quorum/readBatch.js';
import { VersionCheck } from './quorum/versionCheck.js';
import type { AckCondition, WriteAcks } from './quorum/writeAcks.js';
import type { RequestContext } from './requestContext.js';
import {
  awaitsDemotion,
  countedOwners,
  isCutOff,
  lacksMaster,
  needsNewOwners,
  type Route,
  type RouteDeps,
  readingOwner,
} from './routing/cacheRouting.js';
import { ownerForEvictedRead } from './routing/evictedRead.js';
import type { FailoverRouting } from './routing/failoverRouting.js';
import { detectTimeJumps } from './routing/fastPath.js';
import { route } from './routing/route.js';

export interface DispatcherDeps extends RequestContext {
  readonly acks: Pick<WriteAcks, 'expect' | 'cancel' | 'whenAcknowledged'>;
  readonly readYourWrites: ReadYourWrites;
  readonly delivery: Delivery;
  readonly health: PeerHealth;
  readonly failover: FailoverRouting;
  /** The last of a session's requests that held a key has finished. */
  readonly onSessionIdle: (session: Session) => void;
}

/**
 * The result of a step. `run`: the caller continues with the request, and after the last step has
 * it executed locally. `taken`: the request waits or has finished, and the caller must leave it.
 */
type Decision = 'run' | 'taken';

type ReadTargets = Pick<QuorumReadRequest, 'groups' | 'required'>;

/** Any other flag makes a read invalid or a peek, which a batch does not handle. */
const BATCHED_READ_FLAGS = FLAG_WITH_META | FLAG_NO_VALUE;
/**
 * A write of this size keeps its memory reservation until it is acknowledged. The value stays in
 * memory for that long, and too many at once would overflow the replication queues.
 */
const LARGE_WRITE_BYTES = 4096;
/** Requests are joined to frames of at most this size, which fits into any inbox. */
const RUN_BYTES = 16 * 1024;
/** A request that waits for a master or a new owner is retried after this share of the wait. */
const RETRY = { share: 0.25, minMs: 5, maxMs: 100 };
/** In a minority a master is not to be expected soon, and later replies wait for this one. */
const MINORITY_WAIT_MS = 500;
/** The longest wait of a Redis command, with its last delay. redis-py gives up after 5 s. */
const REDIS_WAIT_MS = 4000 - RETRY.maxMs;
/** A new owner that takes no part this long after a topology change counts as failed. */
const NEW_OWNERS_WAIT_MS = 5000;

function retryDelayMs(ageMs: number): number {
  return Math.min(RETRY.maxMs, Math.max(RETRY.minMs, Math.ceil(RETRY.share * ageMs)));
}

/**
 * Invariants:
 *
 * - `state` moves forward: `new`, `queued`, `waiting`, `finished`, and may skip the middle
 *   two. A `queued` or `waiting` request has a memory reservation and counts in `#unfinished`. A
 *   request that can be executed at once stays `new`, and leaves nothing here. It goes back to
 *   `queued` only to let earlier requests pass that were routed again.
 * - A request waits for one step at a time, so it is resumed once. The exception is a version check
 *   that starts while the request is queued: whichever of the two ends last resumes it.
 * - A read of several owners starts after the session's earlier local requests have run. Forwarding
 *   waits for them too if this node has a copy of the key, and always waits until the session's
 *   earlier writes of the key are acknowledged. A write that this node coordinates above `one`
 *   passes the version check, waits for the clock, is registered with `acks`, and is submitted.
 * - A client's requests for one key keep their order, except that reads may overtake each other.
 *   The executor orders the requests that never wait. A `waiting` request holds its key, and later
 *   ones queue behind it. The key is released only after the request has been submitted or
 *   responded to, so the next one reaches the executor behind it.
 */
export class Dispatcher {
  readonly #deps: DispatcherDeps;
  readonly #routeDeps: RouteDeps;
  readonly #ownerSets: OwnerSets;
  readonly #reads: PeekBatcher;
  readonly #versionCheck: VersionCheck;
  readonly #forwarding: Forwarding;
  /** The locks of each session that holds a key. A peer orders its own requests, and has none. */
  readonly #orders = new Map<Session, KeyOrder<KeyRequest>>();
  readonly #conditions: AckConditions;
  /** Peers' requests for durable keys that wait for a takeover, or behind one that does. */
  readonly #parked: KeyRequest[] = [];
  readonly #awaitingMaster = new Map<KeyRequest, Timer>();
  #unfinished = 0;
  /** On the monotonic clock. */
  #topologySinceMs = 0;
  readonly #reachable = (members: readonly Member[]): Member[] =>
    members.filter((member) => canReach(this.#deps, member));

  constructor(deps: DispatcherDeps) {
    this.#deps = deps;
    const { view, progress, calls, health } = deps;
    const isDown = (member: Member): boolean => health.verdictOn(member) === 'down';
    this.#routeDeps = { view, progress, calls, isDown, reachable: this.#reachable };
    const ownerSets = new OwnerSets(deps);
    this.#ownerSets = ownerSets;
    const finish = (request: KeyRequest): void => this.#finish(request);
    this.#reads = new PeekBatcher({
      ...deps,
      ownerSets,
      // These peeks count as accesses, so that the peers do not evict keys that are being read.
      peerFlags: FLAG_NO_VALUE,
      createComparison: (requests) =>
        new ReadComparison({ deliver: deps.deliver, finish }, requests),
      fallBack: (request) => {
        request.hasLeftBatch = true;
        this.#resume(request);
      },
    });
    this.#conditions = new AckConditions(deps);
    this.#versionCheck = new VersionCheck({
      ...deps,
      ownerSets,
      onChecked: (requests, outcome) => this.#resumeChecked(requests, outcome),
    });
    this.#forwarding = new Forwarding({
      ...deps,
      respond: (request, response) => {
        this.#orders.get(request.session)?.markRemote(request);
        this.#respond(request, response);
      },
      reject: (request, status) => this.#reject(request, status),
      retry: (request) => this.#awaitHandover(request),
      runLocally: (request) => {
        if (this.#applyLevel(request) === 'run') this.#execute([request]);
      },
    });
  }

  /** True when no request waits. */
  get idle(): boolean {
    return this.#unfinished === 0;
  }

  /** Whether some of a session's requests are still to be responded to or executed. */
  holdsKeys(session: Session): boolean {
    return this.#orders.size > 0 && this.#orders.has(session);
  }

  /** Handles a new request. After `run`, the caller must have the request executed. */
  accept(request: KeyRequest): Decision {
    invariant(request.state === 'new', 'a request is accepted once');
    const order = this.#orders.get(request.session);
    if (!order?.mustWait(request.keyHash, request.isRead)) return this.#dispatch(request);
    if (!this.#reserve(request)) return 'taken';
    request.state = 'queued';
    // The requests ahead in the key's queue have not been submitted yet.
    request.followsLocalRequests = false;
    order.enqueue(request);
    // Check the version while queued, or each pipelined write of one key would cost a round trip.
    const needsCheck = !request.isPlainRead && request.level !== 'one';
    if (needsCheck && this.#routeOf(request).kind === 'localWithLevel' && this.#hasKeys(request))
      this.#versionCheck.start(request);
    return 'taken';
  }

  /** Whether a request uses any key. Undefined for a call while the commands are not loaded. */
  #hasKeys(request: KeyRequest): boolean | undefined {
    if (!isCall(request.opcode)) return true;
    request.callKeys ??= this.#deps.calls.keysOf(request.bytes, request.key);
    return request.callKeys && request.callKeys.length > 0;
  }

  /** Whether a new request would be queued behind earlier ones of its session. */
  mustWait(session: Session, keyHash: number, isRead: boolean): boolean {
    return this.#orders.get(session)?.mustWait(keyHash, isRead) ?? false;
  }

  /** Holds a key for relayed requests (`relay.ts`). */
  lock(session: Session, claim: KeyClaim): void {
    this.#orderOf(session).acquire(claim);
  }

  /** Undoes `lock`. The `retries` then run in their order, ahead of the queued requests. */
  unlock(session: Session, claim: KeyClaim, retries: readonly KeyRequest[]): void {
    const order = this.#orderOf(session);
    for (const request of retries.toReversed()) {
      if (!this.#reserve(request)) continue;
      request.state = 'queued';
      order.enqueueFirst(request);
    }
    order.markRemote(claim);
    order.release(claim);
    this.#removeIfIdle(session, order);
  }

  /** Whether a request that is routed again can keep its place among the local ones. */
  mayStayHere(request: KeyRequest): boolean {
    if (this.#orders.get(request.session)?.hasPredecessor(request)) return false;
    const { kind } = this.#routeOf(request);
    return !['forward', 'unavailable', 'handover', 'takeover'].includes(kind);
  }

  /** Reserves memory for a request that has to wait, or responds BUSY. */
  #reserve(request: KeyRequest): boolean {
    invariant(request.state === 'new', 'a request reserves memory once');
    const { session } = request;
    request.reservation = MemoryReservation.open(session, request, this.#deps.maxWaitingBytes);
    if (request.reservation === undefined) {
      this.#reject(request, STATUS.BUSY);
      return false;
    }
    this.#unfinished++;
    return true;
  }

  /** Must precede any wait: makes the request hold its key. Returns false if it was rejected. */
  #beginWait(request: KeyRequest): boolean {
    if (request.state !== 'new') return true;
    if (!this.#reserve(request)) return false;
    request.state = 'waiting';
    if (!request.session.isPeer) this.#orderOf(request.session).acquire(request);
    return true;
  }

  #orderOf(session: Session): KeyOrder<KeyRequest> {
    let order = this.#orders.get(session);
    if (order === undefined) {
      order = new KeyOrder((request) => {
        invariant(request.state === 'queued', 'only a queued request is given its key');
        request.state = 'waiting';
        if (request.versionCheck !== 'running') this.#resume(request);
      });
      this.#orders.set(session, order);
    }
    return order;
  }

  #resume(request: KeyRequest): void {
    detectTimeJumps(this.#deps);
    if (this.#proceed(request, this.#deps.clock.monotonicMs()) === 'run') this.#execute([request]);
  }

  /** Continues after a wait. */
  #proceed(request: KeyRequest, nowMs: number): Decision {
    invariant(request.state === 'waiting', 'only a waiting request is resumed');
    if (!request.session.isOpen) {
      this.#finish(request);
      return 'taken';
    }
    const order = this.#orders.get(request.session);
    if (order?.mustYield(request)) {
      request.state = 'queued';
      request.followsLocalRequests = false;
      order.yield(request);
      return 'taken';
    }
    // A check made in the queue cannot have seen that write, and fetching its result may fail.
    if (request.followsRemoteWrite) request.versionCheck = 'due';
    request.followsRemoteWrite = false;
    if (request.versionCheck === 'failed') return this.#onTooFewOwners(request);
    this.#allowForLongCall(request, nowMs);
    if (nowMs >= request.deadlineMs) return this.#reject(request, STATUS.TIMEOUT);
    return this.#dispatch(request);
  }

  /** A Redis command waits for a long call, as it would in Redis, and then has half of its time. */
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
        this.#execute(run.splice(0));
        runBytes = request.length;
      }
      // Set after `#execute`, which may pass the key to this request and must not resume it too.
      request.versionCheck = outcome;
      if (request.state === 'waiting' && this.#proceed(request, nowMs) === 'run') run.push(request);
    }
    this.#execute(run);
  }

  /** Submits requests of one session as one frame. */
  #execute(run: readonly KeyRequest[]): void {
    if (run[0] === undefined) return;
    this.#deps.submit(run[0].session, frameOf(run));
    for (const request of run) {
      invariant(request.state === 'waiting', 'a request holds its key until it is submitted');
      if (!request.isRead && request.level !== 'one' && request.length >= LARGE_WRITE_BYTES)
        this.#reserveUntilAcknowledged(request);
      this.#finish(request);
    }
  }

  /** Keeps a submitted write's memory reserved until it is acknowledged, but not its key locked. */
  #reserveUntilAcknowledged(request: KeyRequest): void {
    const { session, reservation, keyHash } = request;
    const order = this.#orders.get(session);
    request.reservation = undefined;
    if (order !== undefined) order.unacknowledged++;
    const release = (): void => {
      reservation?.close();
      if (order === undefined) return;
      order.unacknowledged--;
      invariant(order.unacknowledged >= 0, 'a large write is released once');
      this.#removeIfIdle(session, order);
    };
    this.#deps.whenExecuted(session, request.deadlineMs, () => {
      if (!this.#deps.acks.whenAcknowledged(session, keyHash, release)) release();
    });
  }

  #respond(request: KeyRequest, response: Uint8Array): void {
    const { session, id, isRead } = request;
    // A write that was first routed to this node (`Pipeline.reroute`) may be registered for acks.
    if (!isRead) this.#deps.acks.cancel(session, id);
    this.#deps.deliver(session, response);
    this.#finish(request);
  }

  #reject(request: KeyRequest, status: number): 'taken' {
    this.#respond(request, responseMessage({ id: request.id, opcode: request.opcode, status }));
    return 'taken';
  }

  #finish(request: KeyRequest): void {
    const { session, state } = request;
    invariant(state !== 'finished', 'a request finishes once');
    invariant(state !== 'queued', 'a request leaves its queue before it finishes');
    request.state = 'finished';
    if (state !== 'waiting') return;
    request.reservation?.close();
    this.#unfinished--;
    invariant(this.#unfinished >= 0, 'every waiting request is counted');
    const order = this.#orders.get(session);
    if (order === undefined) return;
    order.release(request);
    this.#removeIfIdle(session, order);
  }

  #removeIfIdle(session: Session, order: KeyOrder<KeyRequest>): void {
    // Releasing a key can finish further requests, and one of them may have removed this entry.
    if (!order.idle || this.#orders.get(session) !== order) return;
    this.#orders.delete(session);
    this.#deps.onSessionIdle(session);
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
    if (request.isPlainRead && !isDurable && this.#readWithToken(request) === 'taken')
      return 'taken';
    const route = this.#routeOf(request);
    if (
      isDurable &&
      request.session.isPeer &&
      (route.kind === 'takeover' || this.#parked.length > 0)
    )
      return this.#park(request);
    if (route.kind === 'durable') return this.#writeDurable(request);
    const isLocal = route.kind === 'local' || route.kind === 'localWithLevel';
    if (isLocal && request.writtenBeforeMs !== undefined) return this.#forwardToSelf(request);
    if (route.kind === 'local') return 'run';
    if (route.kind === 'localWithLevel') return this.#runHere(request);
    if (route.kind === 'chain')
      return this.#awaitAcks(request, this.#conditions.following(route.owners, 'all'));
    if (route.kind === 'handover' || route.kind === 'takeover') return this.#awaitHandover(request);
    return this.#forward(request, route.kind === 'forward' ? route.targets : []);
  }

  /** For a read whose response has to be checked, which the executor would send at once. */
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
    return this.#applyLevel(request);
  }

  #forward(request: KeyRequest, routed: readonly Member[]): Decision {
    const { view, failover } = this.#deps;
    const targets = failover.targetsOf(request, routed);
    if (targets === 'wait') return this.#awaitHandover(request);
    const isLocal = targets.areCopies && targets.members[0]?.id === view.self;
    if (isLocal && request.writtenBeforeMs === undefined) return this.#applyLevel(request);
    if (targets.members.length === 0) {
      const mayWait = awaitsDemotion(view, request.key);
      return mayWait ? this.#awaitHandover(request) : this.#reject(request, STATUS.UNAVAILABLE);
    }
    const mayOvertake = !request.followsLocalRequests && this.#deps.view.holds(request.key);
    if (!this.#beginWait(request) || (mayOvertake && this.#awaitLocalRequests(request) === 'taken'))
      return 'taken';
    if (this.#awaitEarlierWrites(request) === 'taken') return 'taken';
    this.#forwarding.start(request, targets);
    return 'taken';
  }

  /** A refusal would not do, because the peer may have relayed later requests, which could run. */
  #park(request: KeyRequest): 'taken' {
    if (this.#beginWait(request) && this.#parked.push(request) === 1) {
      this.#deps.timers.after(RETRY.minMs, () => {
        for (const parked of this.#parked.splice(0)) this.#resume(parked);
      });
    }
    return 'taken';
  }

  /** The master has every acknowledged write, so no level needs a version check. */
  #writeDurable(request: KeyRequest): Decision {
    const owners = request.level === 'all' ? this.#ownerSets.ofRequest(request) : undefined;
    if (owners !== undefined && !this.#conditions.isWritable(owners, 'all'))
      return this.#onTooFewOwners(request);
    return this.#awaitAcks(request, this.#conditions.ofDurable(owners));
  }

  /** Retries a client's request while its key changes master. A peer retries its own requests. */
  #awaitHandover(request: KeyRequest): 'taken' {
    if (request.session.isPeer) return this.#reject(request, STATUS.NOT_MASTER);
    const nowMs = this.#deps.clock.monotonicMs();
    this.#allowForLongCall(request, nowMs);
    const leftMs = request.deadlineMs - nowMs;
    const ageMs = request.timeoutMs - leftMs;
    const delayMs = retryDelayMs(ageMs);
    if (delayMs >= leftMs || ageMs >= this.#maxWaitMs(request))
      return this.#reject(request, request.isPlainRead ? STATUS.UNAVAILABLE : STATUS.NO_MASTER);
    if (!this.#beginWait(request)) return 'taken';
    const timer = this.#deps.timers.after(delayMs, () => this.#retry(request));
    this.#awaitingMaster.set(request, timer);
    return 'taken';
  }

  /**
   * A level counts the new owners from the start of a migration, when they may not be connected or
   * know the topology yet. No owner has failed then, so the request waits for them.
   */
  #onTooFewOwners(request: KeyRequest): 'taken' {
    const { view, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    const ageMs = nowMs - this.#topologySinceMs;
    const delayMs = retryDelayMs(ageMs);
    const isInTime = ageMs < NEW_OWNERS_WAIT_MS && nowMs + delayMs < request.deadlineMs;
    if (!isInTime || !needsNewOwners(view, request, this.#reachable))
      return this.#reject(request, STATUS.UNAVAILABLE);
    request.versionCheck = 'due';
    if (this.#beginWait(request)) this.#resumeAfter(request, delayMs);
    return 'taken';
  }

  #retry(request: KeyRequest): void {
    this.#awaitingMaster.get(request)?.cancel();
    if (this.#awaitingMaster.delete(request)) this.#resume(request);
  }

  onTopology(): void {
    this.#topologySinceMs = this.#deps.clock.monotonicMs();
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

  /**
   * A peek at this node's copy could overtake the session's earlier requests in the executor.
   * The request therefore waits for them.
   */
  #awaitLocalRequests(request: KeyRequest): Decision {
    if (request.followsLocalRequests) return 'run';
    request.followsLocalRequests = true;
    this.#deps.whenExecuted(request.session, request.deadlineMs, () => this.#resume(request));
    return 'taken';
  }

  /**
   * Other nodes may lack a write that this node has executed for the session, until they have
   * acknowledged it. The request waits for those acknowledgements.
   */
  #awaitEarlierWrites(request: KeyRequest): Decision {
    const { session, keyHash } = request;
    const waits = this.#deps.acks.whenAcknowledged(session, keyHash, () => this.#resume(request));
    return waits ? 'taken' : 'run';
  }

  /** Involves as many owners as the level requires, for a request that this node coordinates. */
  #applyLevel(request: KeyRequest): Decision {
    if (!request.isPlainRead) return this.#checkAndExecute(request);
    if (request.level === 'one') return this.#readEvicted(request);
    if (!this.#beginWait(request) || this.#awaitLocalRequests(request) === 'taken') return 'taken';
    // A batch compares only versions, and two different joins of siblings can have the same one.
    const isPlain = request.type === 0 && (request.flags & ~BATCHED_READ_FLAGS) === 0;
    if (isPlain && !request.hasLeftBatch) {
      this.#reads.add(request);
      return 'taken';
    }
    const { view, progress } = this.#deps;
    const groups = view.groupsOf(request.key);
    const reachable = new Set(this.#reachable(groups.flat()).map(({ id }) => id));
    if (!isLevelMet(countedOwners(view, groups), request.level, (id) => reachable.has(id)))
      return this.#onTooFewOwners(request);
    // Include this node in the quorum: it may be the only one with the session's write at `one`.
    const counts =
      view.holds(request.key) && view.countsCopyOf(view.self) && progress.countsForQuorum;
    if (!counts && this.#awaitEarlierWrites(request) === 'taken') return 'taken';
    this.#readFromOwners(request, { groups, required: new Set(counts ? [view.self] : []) });
    return 'taken';
  }

  /** Asks the first owner for a key that was evicted here. */
  #readEvicted(request: KeyRequest): Decision {
    const { session, key, bytes, deadlineMs } = request;
    const owner = ownerForEvictedRead(this.#deps, session, key);
    if (owner === undefined || this.#deps.health.verdictOn(owner) !== 'up') return 'run';
    if (!this.#beginWait(request) || this.#awaitLocalRequests(request) === 'taken') return 'taken';
    const nowMs = this.#deps.clock.monotonicMs();
    // A miss is a valid response, so a slow or failing owner must not fail the read.
    const untilMs = nowMs + Math.min(HEDGE_MS, (deadlineMs - nowMs) / 2);
    this.#deps.forwarder.request(owner, bytes, untilMs, (response) => {
      if (response === undefined || response.status >= FIRST_ERROR) this.#execute([request]);
      else this.#respond(request, responseWithId(request.id, response));
    });
    return 'taken';
  }

  /**
   * If the serving replica may lack writes that the client's token covers, also reads from the
   * nodes that executed them, or from witnesses.
   */
  #readWithToken(request: KeyRequest): Decision {
    const { view, progress, readYourWrites, health } = this.#deps;
    const { tokenState } = request.session;
    // The tail of a chain has every acknowledged write.
    if (tokenState === undefined || view.rules.reads === 'tail') return 'run';
    const { key, level, deadlineMs } = request;
    const base = readingOwner({ view, progress, reachable: this.#reachable }, key);
    if (base === undefined) return 'run';
    const { ids, unreachable, lost } = readYourWrites.requiredNodes(tokenState, base.id);
    // A token adds to what the master has, and so does not replace it.
    const master = request.routesToMaster ? view.masterOf(key) : undefined;
    if (master && master.id !== base.id && health.verdictOn(master) === 'up') ids.add(master.id);
    // A primary has every acknowledged write, so a plain read is enough. The exception is a
    // failover: a node that issued the token is unreachable or demoted, and its successor may lack
    // its writes.
    const hasAll = view.hasPrimaries
      ? [...ids].every((id) => view.isInSync(id))
      : ids.size === 0 && !lost;
    if (unreachable.length === 0 && hasAll) return 'run';
    if (!this.#beginWait(request) || this.#awaitLocalRequests(request) === 'taken') return 'taken';
    if (lost) for (const { id } of this.#reachable(view.route(key))) ids.add(id);
    ids.add(base.id);
    const groups = level === 'one' ? [[base]] : view.groupsOf(key);
    // A node that restarted during the read may have responded without its earlier writes.
    const isValid = (): boolean => lost || !readYourWrites.requiredNodes(tokenState, base.id).lost;
    const peers = this.#reachable(view.candidatesFor('read', key)).filter(
      ({ id }) => id !== view.self,
    );
    const { topology } = view;
    readYourWrites.findWitnesses(unreachable, peers, deadlineMs, (witnesses) => {
      if (view.topology !== topology) this.#resume(request);
      else if (witnesses === undefined) this.#reject(request, STATUS.UNAVAILABLE);
      else {
        const required = new Set([...ids, ...witnesses]);
        this.#readFromOwners(request, { groups, required }, isValid);
      }
    });
    return 'taken';
  }

  /** Routes the read again if the topology has changed or `isValid` returns false. */
  #readFromOwners(request: KeyRequest, from: ReadTargets, isValid = () => true): void {
    invariant(request.followsLocalRequests, 'a quorum read follows earlier local requests');
    const { id, key, flags, type, level, deadlineMs } = request;
    const reservation = request.reservation as MemoryReservation;
    const read = { key, flags, type, level, reservation, ...from };
    readFromOwners(this.#deps, read, deadlineMs, (response) => {
      if (response === undefined || !isValid()) this.#resume(request);
      else if (response[RESPONSE_STATUS_AT] === STATUS.UNAVAILABLE) this.#onTooFewOwners(request);
      else {
        new DataView(response.buffer, response.byteOffset).setUint32(ID_AT, id, true);
        this.#respond(request, response);
      }
    });
  }

  /** Takes a local write or call through the version check and the wait for the clock. */
  #checkAndExecute(request: KeyRequest): Decision {
    const { level, isRead } = request;
    // A script without keys has no owners to wait for.
    const needsOwners = level !== 'one' && this.#hasKeys(request);
    if (needsOwners === false) return isRead ? 'run' : this.#awaitClock(request);
    if (needsOwners === undefined) {
      if (this.#beginWait(request)) this.#deps.calls.whenLoaded(() => this.#resume(request));
      return 'taken';
    }
    const owners = this.#ownerSets.ofRequest(request);
    if (!isRead && !this.#conditions.isWritable(owners, level))
      return this.#onTooFewOwners(request);
    if (request.versionCheck === 'due') {
      if (this.#beginWait(request)) this.#versionCheck.start(request);
      return 'taken';
    }
    invariant(request.versionCheck === 'passed', 'a request runs after its version check');
    if (isRead) return 'run';
    if (this.#awaitClock(request) === 'taken') return 'taken';
    return this.#awaitAcks(request, this.#conditions.ofWrite(request, owners));
  }

  /**
   * Delays a write until this node's clock has passed the versions of earlier writes that this node
   * lacks, so that it wins over them.
   */
  #awaitClock(request: KeyRequest): Decision {
    const { view, progress, clock } = this.#deps;
    const { tokenState } = request.session;
    const tokenMs = tokenState && !view.hasPrimaries ? latestTimeMs(tokenState.unmet) : 0;
    const timeMs = Math.max(request.notBeforeMs, tokenMs);
    const delayMs = timeMs === 0 ? 0 : skewDelayMs(progress, timeMs, clock.nowMs());
    if (delayMs === 0) return 'run';
    const untilDeadlineMs = Math.ceil(request.deadlineMs - clock.monotonicMs());
    if (this.#beginWait(request)) this.#resumeAfter(request, Math.min(delayMs, untilDeadlineMs));
    return 'taken';
  }

  #resumeAfter(request: KeyRequest, delayMs: number): void {
    this.#deps.timers.after(delayMs, () => this.#resume(request));
  }

  /** Makes the response to a write that is executed now wait until enough owners have it. */
  #awaitAcks(request: KeyRequest, condition: AckCondition): 'run' {
    invariant(!request.isRead, 'only a write waits for acknowledgements');
    this.#deps.acks.expect(request.session, request, condition);
    return 'run';
  }
}
