/**
 * The pipeline stage that routes requests and applies their consistency level, like the coordinator
 * in Dynamo and Cassandra. A request for a key is forwarded to the key's master, or where a
 * session allows that, to any owner. Above level `one`, a request involves several owners.
 *
 *   frame ─▶ give requests without a level the default (`defaultLevel.ts`)
 *            its token is ahead of this node? ─▶ hold (`readYourWrites.ts`)
 *            all local? (`fastPath.ts`) ──yes──▶ executor
 *              │ no: per request
 *              ├─ local ─▶ executor
 *              ├─ level `one`, and one peer runs all requests for its key ─▶ `relay.ts`
 *              ├─ behind requests that wait: a scan or clear, or any request if memory is short
 *              │     ─▶ hold the rest of the session
 *              ├─ a client's clear ─▶ `coordinatedClear.ts`, and hold the rest of the session
 *              └─ any other request for a key ─▶ `dispatcher.ts`
 *
 * A peer's request is never forwarded again, because two nodes with different topologies could
 * bounce it between them. On a single node, frames pass through without being parsed.
 * `docs/internals/cluster.md#order-of-requests` lists all places where a request can wait.
 */

import { copyInto } from '../../base/byteRanges.js';
import type { Timer } from '../../base/timers.js';
import type { Router } from '../../pipeline/router.js';
import { FrameQueue } from '../../pipeline/sessions/frameQueue.js';
import type { Session } from '../../pipeline/sessions/session.js';
import { DIRECT, type Stage } from '../../pipeline/stage.js';
import {
  isCallPart,
  isRead,
  isRouted,
  isRoutedWrite,
  requiredPermissions,
} from '../../protocol/commands.js';
import { type ConsistencyLevel, decodeLevel, isLevelOne } from '../../protocol/consistencyLevel.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_PEEK,
  FLAG_VERSION,
  LEVEL_ALL,
  LEVEL_DEFAULT,
  LEVEL_QUORUM,
  OP_CHECK_WATERMARK,
  OP_CLEAR,
  OP_FOR_MASTER,
  OP_INDIRECT,
  OP_MERGE,
  OP_READ_CALL,
  OP_SCAN,
  OP_WATCH_TOPOLOGY,
  REQUEST_OPCODE_AT,
} from '../../protocol/wire.js';
import type { Store } from '../../store/store.js';
import type { Member } from '../../topology/topology.js';
import type { RequestSampler } from '../rebalance/requestSampler.js';
import { applyClockChecks, type ClockChecksDeps } from './clockChecks.js';
import { CoordinatedClear, type CoordinatedClearDeps } from './coordinatedClear.js';
import { applyDefaultLevel } from './defaultLevel.js';
import { ReadYourWrites } from './delivery/readYourWrites.js';
import { RecentWrites } from './delivery/recentWrites.js';
import { Dispatcher, type DispatcherDeps } from './dispatcher.js';
import { checkFence, isFenced } from './fenceCheck.js';
import { handleIndirect } from './forwarding/indirect.js';
import { FOR_MASTER } from './forwarding/peerRequests.js';
import { Relay } from './forwarding/relay.js';
import { FrameCopier, KeyRequest } from './keyRequest.js';
import { PeerHealth } from './peerHealth.js';
import type { DurableAcks } from './quorum/durableAcks.js';
import { isCurrentPeekFrame } from './quorum/peekFrame.js';
import { hasCommonRoutes, hasDurableKey } from './routing/durableRouting.js';
import { hasEvictedRead, isEvictedRead } from './routing/evictedRead.js';
import { FailoverRouting } from './routing/failoverRouting.js';
import { detectTimeJumps, hasSteadyRoles, isLocalFrame } from './routing/fastPath.js';
import { LocalReads } from './routing/localReads.js';
import type { WaitingRequests } from './waitingRequests.js';

export interface CoordinatorDeps
  extends Omit<DispatcherDeps, 'readYourWrites' | 'health' | 'failover' | 'onSessionIdle'> {
  readonly store: ClockChecksDeps['store'] &
    CoordinatedClearDeps['store'] &
    Pick<Store, 'isRejectingWrites' | 'durableDatabases'>;
  readonly durableAcks: Pick<DurableAcks, 'merge'>;
  /** The level of the requests that name none, which can change at any time. */
  readonly defaultLevel: () => ConsistencyLevel;
  /** Samples client requests for load-based range splitting. */
  readonly sampler?: RequestSampler | undefined;
}

/**
 * A node that forms a one-node cluster may have lost its state and belong to another. So its
 * cluster is *unconfirmed*, and has no quorums and perhaps no lease, until the node's `Controller`
 * has waited long enough to hear from that other cluster. This limit is above that wait, and below
 * the default deadline.
 */
const CONFIRMATION_WAIT_MS = 4_000;
const CONFIRMATION_POLL_MS = 20;

/**
 * - `forMaster`: a peer's requests that follow FOR_MASTER, and must run on their keys' masters.
 * - `earlier`: a frame that waited to run here and is routed again after a cluster change, while
 *   later requests of its session wait for other nodes. It must not be queued behind those.
 */
type FrameKind = 'plain' | 'forMaster' | 'earlier';

/** A frame that is routed request by request. `nowMs` is on the monotonic clock. */
interface RoutedFrame {
  readonly session: Session;
  readonly kind: FrameKind;
  readonly reader: RequestReader;
  readonly copier: FrameCopier;
  readonly nowMs: number;
}

export class Coordinator implements Stage, Router {
  readonly #deps: CoordinatorDeps;
  readonly readYourWrites: ReadYourWrites;
  readonly #dispatcher: Dispatcher;
  readonly #waiting: WaitingRequests;
  readonly #relay: Relay;
  readonly #localReads: LocalReads;
  readonly #health: PeerHealth;
  readonly #recentWrites: RecentWrites;
  readonly #clears: CoordinatedClear;
  /** The frames that are held until the earlier requests of their session have finished. */
  readonly #blocked = new Map<Session, FrameQueue>();
  readonly #unsubscribes: readonly (() => void)[];
  #hasTopology = false;
  #hasPeers = false;
  /** Defined only under range partitioning, which splits ranges by their load. */
  #sampler: RequestSampler | undefined;
  /** Runs while frames wait because the cluster is unconfirmed (see `CONFIRMATION_WAIT_MS`). */
  #confirmationPoll: Timer | undefined;
  #isConfirmationOverdue = false;

  constructor(deps: CoordinatorDeps) {
    this.#deps = deps;
    const resume = (session: Session, frame: Uint8Array): void => this.#resume(session, frame);
    const readYourWrites = new ReadYourWrites({ ...deps, resume });
    const localReads = new LocalReads(deps);
    const recentWrites = new RecentWrites(deps);
    const health = new PeerHealth({
      ...deps,
      onChange: () => {
        // Requests that have run here in place of a peer must not be overtaken by relayed ones.
        this.#relay.routes.invalidate();
        this.#dispatcher.retryWaiting();
      },
    });
    const parts = { ...deps, readYourWrites, localReads, recentWrites, health };
    const failover = new FailoverRouting(parts);
    const onSessionIdle = (session: Session): void => this.#unblock(session);
    this.readYourWrites = readYourWrites;
    this.#localReads = localReads;
    this.#recentWrites = recentWrites;
    this.#health = health;
    this.#dispatcher = new Dispatcher({ ...parts, failover, onSessionIdle });
    this.#waiting = this.#dispatcher.waiting;
    this.#relay = new Relay({ ...parts, failover, waiting: this.#waiting });
    this.#clears = new CoordinatedClear({
      ...deps,
      holdsKeys: (session) => this.#waiting.holdsKeys(session),
      onFinished: (session) => this.#unblock(session),
    });
    this.#unsubscribes = [
      deps.view.onTopology(() => this.#applyTopology()),
      deps.view.onLiveness(() => this.#applyLiveness()),
    ];
    this.#applyTopology();
  }

  #applyTopology(): void {
    this.#dispatcher.levels.onTopology();
    const { view, sampler } = this.#deps;
    this.#sampler = view.topology?.partitioner === 'range' ? sampler : undefined;
    this.#hasTopology = view.placement !== undefined;
    this.#hasPeers = view.hasPeers;
    this.#health.onTopology();
  }

  #applyLiveness(): void {
    if (this.#deps.view.hasConfirmedRoles) this.#dispatcher.retryWaiting();
    this.#health.onLiveness();
  }

  /** Returns the requests of the frame that are to be executed locally, if any. */
  request(session: Session, frame: Uint8Array, isEarlier = false): Uint8Array | undefined {
    if (session.isPeer && isFenced(frame)) {
      const rest = checkFence(this.#deps, session, frame);
      return rest === undefined || !this.#hasPeers ? rest : this.#routeFrame(session, rest);
    }
    const { progress, store, deliver } = this.#deps;
    // Route around a full or failed disk now: the main thread may take half a second to notice it.
    if (this.#hasPeers && store.isRejectingWrites) progress.replicaState.setReadOnly(true);
    if (session.isPeer && frame[REQUEST_OPCODE_AT] === OP_FOR_MASTER)
      return this.#routeForMaster(session, frame.subarray(FOR_MASTER.length));
    if (this.#isBeforeJoin() && !session.isPeer) return rejectBeforeJoin(session, frame, deliver);
    // A peer may reach a recovering node before this thread has a topology that lists any peers.
    const isAlone = !this.#hasPeers && !(session.isPeer && progress.replicaState.isRecovering);
    if (this.#confirmationPoll !== undefined && this.#blocked.has(session))
      return this.#block(session, frame);
    if (isAlone && !session.isPeer && progress.replicaState.mayBeInOtherCluster)
      return this.#awaitConfirmation(session, this.#withLevels(session, frame));
    if (isAlone && this.#hasNoWaitingRequests()) return frame;
    if (this.#sampler !== undefined && !session.isPeer) this.#sampler.sample(frame);
    if (session.routesToMaster) this.#leaveChoiceToClient(session, frame);
    const { tokenState } = session;
    const resolved = this.#withLevels(session, frame);
    if (tokenState !== undefined && this.readYourWrites.hold(session, tokenState, resolved))
      return undefined;
    return this.#routeFrame(session, resolved, isEarlier ? 'earlier' : 'plain');
  }

  /**
   * For a client that watches the topology, or starts to. The two kinds of session lock their keys
   * differently, so no request may be waiting.
   */
  #leaveChoiceToClient(session: Session, frame: Uint8Array): void {
    if (!session.watchesTopology && frame[REQUEST_OPCODE_AT] !== OP_WATCH_TOPOLOGY) return;
    if (session.forwardedBytes + session.heldBytes > 0 || this.#waiting.holdsKeys(session)) return;
    session.routesToMaster = false;
    session.choosesOwners = true;
  }

  /** Makes the same decisions as `request`, for a session with `routesToMaster`. */
  directAccess(session: Session, nowMs: number): number {
    const { view, progress, store, clock, defaultLevel } = this.#deps;
    session.shouldDrain = false;
    if (this.#isBeforeJoin() || this.#blocked.has(session)) return DIRECT.none;
    const isAlone = !this.#hasPeers && this.#hasNoWaitingRequests();
    if (isAlone && !progress.replicaState.mayBeInOtherCluster) return DIRECT.all;
    if (defaultLevel() !== 'one' || this.#clears.isRunning(session)) return DIRECT.none;
    if (isAlone) return DIRECT.reads;
    if (!this.#hasPeers || view.topology?.partitioner === 'range') return DIRECT.none;
    if (store.isRejectingWrites) progress.replicaState.setReadOnly(true);
    detectTimeJumps(this.#deps, nowMs);
    // After a change of the routes, `beginFrame` locks the keys of the session's relayed requests.
    if (session.forwardedBytes > 0) this.#relay.beginFrame(session);
    else this.#relay.routes.refresh();
    if (session.mayReadLocally) this.#localReads.refresh(this.routeGeneration, clock.monotonicMs());
    if (!this.#waiting.holdsKeys(session)) return DIRECT.all;
    session.shouldDrain = view.isSettled;
    return DIRECT.none;
  }

  directAccessTo(session: Session, key: Uint8Array): number | Member {
    const { read, readModifyWrite } = this.#relay.routes.pathsOf(session, key, 0, key.length, true);
    if (typeof read === 'object' && read === readModifyWrite) return read;
    return (
      (read === 'local' ? DIRECT.reads : 0) | (readModifyWrite === 'local' ? DIRECT.writes : 0)
    );
  }

  slotsAround(slot: number): readonly [from: number, to: number] {
    return this.#relay.routes.slotsAround(slot);
  }

  /** A request that the session has submitted since `directAccess` may have to go first. */
  relayCalls(session: Session, frame: Uint8Array, peer: Member, generation: number): boolean {
    if (this.#blocked.has(session) || this.#clears.isRunning(session)) return false;
    const relay = this.#relay.beginFrame(session);
    return generation === this.routeGeneration && relay.sendBatch(peer, frame);
  }

  hasCurrentCopy(slot: number): boolean {
    return this.#localReads.holderFor(slot, slot)?.id === this.#deps.view.self;
  }

  refreshRoutes(): void {
    if (!this.#hasPeers) return;
    detectTimeJumps(this.#deps);
    this.#relay.routes.refresh();
  }

  /** The core knows one route per slot, and confirms only the databases of this node's quotas. */
  get indirectDatabases(): number {
    const { view, store } = this.#deps;
    if (view.durable === 0) return 0;
    return hasCommonRoutes(this.#deps) ? view.durable & ~store.durableDatabases : view.durable;
  }

  get routeGeneration(): number {
    return this.#relay.routes.generation;
  }

  #isBeforeJoin(): boolean {
    return !this.#hasTopology || (!this.#hasPeers && this.#deps.progress.replicaState.isJoining);
  }

  #withLevels({ isPeer }: Session, frame: Uint8Array): Uint8Array {
    return isPeer ? frame : applyDefaultLevel(frame, this.#deps.defaultLevel());
  }

  /**
   * Holds frames that need a quorum or the lease while this node cannot rule out that it belongs to
   * another cluster. After `CONFIRMATION_WAIT_MS`, rejects those requests instead.
   */
  #awaitConfirmation(session: Session, frame: Uint8Array): Uint8Array | undefined {
    const { clock, timers, view, progress, calls, deliver, submit } = this.#deps;
    const needsLease = ({ opcode, at, end }: RequestReader): boolean =>
      progress.replicaState.mayRejoin &&
      (view.hasPrimaries ? isRoutedWrite(opcode) : !calls.isPlain(frame.subarray(at, end)));
    if (this.#isConfirmationOverdue) {
      const rest = rejectUnavailable(session, frame, deliver, needsLease, STATUS.NO_MASTER);
      return rest && rejectBeforeJoin(session, rest, deliver, LEVEL_QUORUM);
    }
    if (!hasRequest(frame, needsQuorum) && !hasRequest(frame, needsLease)) return frame;
    const endMs = clock.monotonicMs() + CONFIRMATION_WAIT_MS;
    this.#confirmationPoll ??= timers.every(CONFIRMATION_POLL_MS, () => {
      this.#isConfirmationOverdue = clock.monotonicMs() >= endMs;
      if (progress.replicaState.mayBeInOtherCluster && !this.#isConfirmationOverdue) return;
      this.#confirmationPoll?.cancel();
      this.#confirmationPoll = undefined;
      for (const waiting of [...this.#blocked.keys()]) {
        this.#unblock(waiting, (bytes) => {
          const rest = this.request(waiting, bytes);
          if (rest !== undefined) submit(waiting, rest);
        });
      }
    });
    return this.#block(session, frame);
  }

  #resume(session: Session, frame: Uint8Array): void {
    const rest = this.#routeFrame(session, frame);
    if (rest !== undefined) this.#deps.submit(session, rest);
  }

  #routeForMaster(session: Session, frame: Uint8Array): Uint8Array | undefined {
    const { routes } = this.#relay;
    detectTimeJumps(this.#deps);
    routes.refresh();
    if (!this.#waiting.holdsKeys(session) && routes.areLocalCalls(session, frame)) return frame;
    return this.#routeEach(session, frame, 'forMaster');
  }

  #routeFrame(session: Session, frame: Uint8Array, kind: FrameKind = 'plain') {
    const holdsKeys = this.#waiting.holdsKeys(session);
    const isBlocked = this.#clears.isRunning(session) || (holdsKeys && this.#blocked.has(session));
    if (isBlocked && kind !== 'earlier') return this.#block(session, frame);
    // A key may have become local while a relayed request for it is still in flight.
    const isWaiting = holdsKeys || (session.forwardedBytes > 0 && !session.isPeer);
    if (
      isWaiting ||
      hasDurableKey(this.#deps.view, frame) ||
      hasEvictedRead(this.#deps, session, frame)
    )
      return this.#routeEach(session, frame, kind);
    const isLocal = isLocalFrame(this.#deps, this.#relay.routes, session, frame);
    if (isLocal || (session.isPeer && isCurrentPeekFrame(this.#deps, frame))) return frame;
    return this.#routeEach(session, frame, kind);
  }

  /** Routes each request separately and returns the local ones. */
  #routeEach(session: Session, frame: Uint8Array, kind: FrameKind): Uint8Array | undefined {
    const reader = new RequestReader(frame);
    const local: number[] = [];
    const copier = new FrameCopier(frame);
    const nowMs = this.#deps.clock.monotonicMs();
    detectTimeJumps(this.#deps);
    const relay = this.#relay.beginFrame(session);
    if (session.mayReadLocally) this.#localReads.refresh(this.routeGeneration, nowMs);
    const routed = { session, kind, reader, copier, nowMs };
    const isForMaster = session.routesToMaster || kind === 'forMaster';
    while (reader.next()) {
      const { opcode, at, end } = reader;
      const isOrdered = kind !== 'earlier' && mustFollow(session, reader);
      if (isOrdered) relay.lockKeys();
      if (isOrdered && this.#waiting.holdsKeys(session)) {
        this.#block(session, frame.subarray(at));
        break;
      }
      let isLocal: boolean;
      if (session.isPeer && kind === 'plain' && this.#isReadOfCopy(reader)) isLocal = true;
      // The runner of calls rejects it as invalid.
      else if (isCallPart(opcode, reader.flags) && !maySendParts(session)) isLocal = true;
      else if (isRouted(opcode)) {
        // A READ_CALL must see the writes of earlier CALLs, which only the master is sure to have.
        const toMaster =
          isForMaster || opcode === OP_READ_CALL || this.#overridesChoice(session, reader);
        const path =
          kind === 'earlier' ? 'dispatcher' : relay.route(frame, reader, copier, nowMs, toMaster);
        isLocal = path === 'local' && !isEvictedRead(this.#deps, session, reader);
        if (path !== 'relayed' && isCallPart(opcode, reader.flags))
          isLocal = this.#checkPart(session, frame, reader, isLocal);
        else if (!isLocal && path !== 'relayed') {
          if (path !== 'localWithLevel') relay.lockKeys();
          isLocal = this.#routeKeyed(routed, local.length > 0, toMaster);
        }
      } else isLocal = this.#routeOther(session, frame, reader, kind);
      if (isLocal) addRange(local, at, end);
      else if (opcode === OP_CLEAR && this.#clears.isRunning(session)) {
        if (end < frame.length) this.#block(session, frame.subarray(end));
        break;
      }
    }
    // The core reports a malformed remainder.
    if (reader.malformed) addRange(local, reader.at, frame.length);
    return local.length === 0 ? undefined : joinRanges(frame, local);
  }

  /** Whether a request needs the master, whichever owner its client has chosen. */
  #overridesChoice({ choosesOwners }: Session, { opcode }: RequestReader): boolean {
    return choosesOwners && (!isRead(opcode) || !hasSteadyRoles(this.#deps));
  }

  /** Without FOR_MASTER, a peer's READ_CALL is for the copy in its zone. */
  #isReadOfCopy(reader: RequestReader): boolean {
    const isRead = reader.opcode === OP_READ_CALL && isLevelOne(reader.level);
    return isRead && this.#localReads.mayServe(reader.key());
  }

  /**
   * The part of a split command never waits: it is relayed, and runs at once on the master of all
   * its slots. Otherwise it is refused, and the Redis port repeats it slot by slot.
   */
  #checkPart(session: Session, frame: Uint8Array, reader: RequestReader, isLocal: boolean) {
    const { id, opcode, keyAt, valueAt, end } = reader;
    const { view, deliver } = this.#deps;
    const mayRun = isLocal && session.isPeer && !view.isDurable(frame, keyAt, valueAt);
    if (mayRun && this.#relay.routes.isMasterOfPart(frame, valueAt, end)) return true;
    deliver(session, responseMessage({ id, opcode, status: STATUS.UNAVAILABLE }));
    return false;
  }

  /** Returns true to execute the request locally. */
  #routeOther(session: Session, frame: Uint8Array, reader: RequestReader, kind: FrameKind) {
    if (reader.opcode === OP_INDIRECT && session.isPeer) {
      handleIndirect(this.#deps, session, reader, kind === 'forMaster');
      return false;
    }
    if (reader.opcode === OP_CHECK_WATERMARK) {
      this.#deps.delivery.handleCheck(session, reader, frame);
      return false;
    }
    if (applyClockChecks(this.#deps, session, reader, frame)) return false;
    // A CLEAR that is routed again (`earlier`) was accepted without peers, so it stays local.
    if (reader.opcode === OP_CLEAR && !session.isPeer && kind !== 'earlier') {
      this.#clears.start(session, reader, frame);
      return false;
    }
    const { opcode, flags, at, keyAt, valueAt, end } = reader;
    if (opcode === OP_MERGE && this.#deps.view.isDurable(frame, keyAt, valueAt)) {
      // The core refuses it. A forwarded request would run with the permissions of a peer.
      if ((requiredPermissions(opcode, flags) & ~session.principal.permissions) !== 0) return true;
      this.#deps.durableAcks.merge(session, frame.subarray(at, end), kind !== 'forMaster');
      return false;
    }
    return true;
  }

  /** Routes a request for a key. Returns true to execute it locally. */
  #routeKeyed(frame: RoutedFrame, hasLocalBefore: boolean, routesToMaster: boolean): boolean {
    const { session, kind, reader, copier, nowMs } = frame;
    const level = decodeLevel(reader.level);
    // A peek (FLAG_PEEK) is an internal read of one node's own copy, and is never forwarded.
    // The core rejects invalid requests, and peeks from clients.
    if (level === undefined || reader.valueAt === reader.keyAt) return true;
    if ((reader.flags & FLAG_PEEK) !== 0)
      return !session.isPeer || this.#checkPeek(session, reader);
    const { unsharded } = this.#deps.view;
    const request = new KeyRequest(session, copier, reader, level, nowMs, unsharded);
    request.routesToMaster = routesToMaster;
    if (kind === 'earlier') {
      request.precedence = session.reroutes;
      if (this.#dispatcher.mayStayHere(request)) return true;
    }
    request.followsLocalRequests = !hasLocalBefore && !session.hasUnexecutedFrames;
    return this.#dispatcher.accept(request) === 'run';
  }

  /** Rejects a peer's read of this node's copy if a stale response could count for a quorum. */
  #checkPeek(session: Session, reader: RequestReader): boolean {
    const { view, progress, deliver } = this.#deps;
    const { id, opcode, level } = reader;
    if (isLevelOne(level)) return true;
    const reject = (status: number): boolean => {
      deliver(session, responseMessage({ id, opcode, status }));
      return false;
    };
    const isOutdated = Number(reader.field(FLAG_VERSION) ?? 0) < (view.topology?.version ?? 0);
    if (isOutdated) return reject(STATUS.VERSION_MISMATCH);
    return level === LEVEL_ALL || progress.countsForQuorum || reject(STATUS.UNAVAILABLE);
  }

  /** Holds a frame until all earlier requests of the session have finished. */
  #block(session: Session, frame: Uint8Array): undefined {
    const queue = this.#blocked.get(session) ?? new FrameQueue();
    this.#blocked.set(session, queue);
    queue.push(Uint8Array.from(frame), 0);
    session.blockedBytes = queue.bytes;
    session.memory?.onBuffered(frame.length);
    if (queue.bytes > this.#deps.maxWaitingBytes) session.overflow();
    return undefined;
  }

  #unblock(session: Session, resume = (frame: Uint8Array) => this.#resume(session, frame)): void {
    const queue = this.#blocked.get(session);
    if (queue === undefined) return;
    this.#blocked.delete(session);
    session.blockedBytes = 0;
    for (const { bytes } of queue.takeAll()) if (session.isOpen) resume(bytes);
  }

  /** True when no request waits for another node. */
  get idle(): boolean {
    const isIdle = this.#deps.forwarder.idle && this.#hasNoWaitingRequests();
    return isIdle && this.#confirmationPoll === undefined;
  }

  #hasNoWaitingRequests(): boolean {
    return this.#waiting.idle && this.#clears.idle && this.#relay.unfinished === 0;
  }

  stop(): void {
    for (const unsubscribe of this.#unsubscribes) unsubscribe();
    this.#confirmationPoll?.cancel();
    this.#relay.routes.stop();
    this.#recentWrites.stop();
    this.#deps.delivery.stop();
    this.#deps.forwarder.stop();
  }
}

/** Appends `[at, end)` to a flat list of starts and ends, and merges adjacent ranges. */
function addRange(ranges: number[], at: number, end: number): void {
  if (ranges.length > 0 && ranges[ranges.length - 1] === at) ranges[ranges.length - 1] = end;
  else ranges.push(at, end);
}

/** Concatenates the `ranges` of a frame. A single range is returned as a view. */
function joinRanges(frame: Uint8Array, ranges: readonly number[]): Uint8Array {
  let length = 0;
  for (let n = 0; n < ranges.length; n += 2)
    length += (ranges[n + 1] as number) - (ranges[n] as number);
  if (length === frame.length) return frame;
  if (ranges.length === 2) return frame.subarray(ranges[0], ranges[1]);
  const joined = Buffer.allocUnsafe(length);
  for (let n = 0, to = 0; n < ranges.length; n += 2)
    to = copyInto(joined, to, frame, ranges[n] as number, ranges[n + 1] as number);
  return joined;
}

/** Only the Redis port splits commands. No other protocol but the native one could forge a part. */
function maySendParts({ isPeer, routesToMaster, protocol }: Session): boolean {
  return isPeer || (routesToMaster && protocol !== 'websocket');
}

function needsQuorum({ opcode, level }: RequestReader): boolean {
  return isRouted(opcode) && !isLevelOne(level);
}

function hasRequest(frame: Uint8Array, matches: (request: RequestReader) => boolean): boolean {
  for (const reader = new RequestReader(frame); reader.next(); ) if (matches(reader)) return true;
  return false;
}

/** Whether a request must not start while earlier ones of its session wait for other nodes. */
function mustFollow(session: Session, { opcode, at, end }: RequestReader): boolean {
  if (opcode === OP_SCAN || opcode === OP_CLEAR) return true;
  return session.memory?.shouldDelay(session.forwardedBytes, end - at) ?? false;
}

/**
 * Rejects requests for keys, and CLEAR, until the topology is known; returns the other requests.
 * Clients reconnect to a restarted node at once, which without its peers would serve reads from
 * partial data and acknowledge `quorum` writes that no other replica receives. A one-node cluster
 * that is unconfirmed (see `CONFIRMATION_WAIT_MS`) rejects only the requests from `fromLevel` up.
 */
export function rejectBeforeJoin(
  session: Session,
  frame: Uint8Array,
  deliver: CoordinatorDeps['deliver'],
  fromLevel = LEVEL_DEFAULT,
): Uint8Array | undefined {
  const needsCluster = ({ opcode, level }: RequestReader): boolean =>
    (isRouted(opcode) || opcode === OP_CLEAR) && level >= fromLevel;
  return rejectUnavailable(session, frame, deliver, needsCluster);
}

/** Responds with `status` to the requests that match, and returns the others, if any. */
export function rejectUnavailable(
  session: Session,
  frame: Uint8Array,
  deliver: CoordinatorDeps['deliver'],
  matches: (request: RequestReader) => boolean,
  status: number = STATUS.UNAVAILABLE,
): Uint8Array | undefined {
  const reader = new RequestReader(frame);
  const rest: number[] = [];
  while (reader.next()) {
    const { id, opcode, at, end } = reader;
    if (!matches(reader)) addRange(rest, at, end);
    else deliver(session, responseMessage({ id, opcode, status }));
  }
  // The core reports a malformed remainder.
  if (reader.malformed) addRange(rest, reader.at, frame.length);
  return rest.length === 0 && frame.length > 0 ? undefined : joinRanges(frame, rest);
}
