/**
 * The pipeline stage that routes requests and applies their consistency level, like the coordinator
 * in Dynamo and Cassandra. A request for a key that this node does not own is forwarded to an
 * owner, and a read-modify-write goes to the key's counter leader (`routing.ts`). Above level
 * `one`, a write waits for replica acknowledgements (`writeAcks.ts`) and a read queries several
 * owners (`batchReader.ts`, `quorumRead.ts`).
 *
 *   frame ─▶ all local? (`fastPath.ts`) ──yes──▶ executor
 *              │ no: per request
 *              ├─ local ─▶ executor
 *              ├─ remote ─▶ forwarder ─▶ response under the client's request id
 *              ├─ its token is ahead of this node ─▶ `readYourWrites.ts`
 *              └─ too few owners ─▶ UNAVAILABLE
 *
 * A peer's request is never forwarded again: the peer has already chosen this node, and two nodes
 * with different topologies could bounce it between them. On a single node, frames pass through
 * without being parsed.
 */

import type { Clock } from '../../base/clock.js';
import type { Timers } from '../../base/timers.js';
import type { ResponseCallback } from '../../pipeline/localClient.js';
import { MemoryReservation } from '../../pipeline/memoryBudget.js';
import { responseWithId } from '../../pipeline/responses.js';
import type { Session } from '../../pipeline/session.js';
import type { Stage } from '../../pipeline/stage.js';
import { isRead, isReadModifyWrite, isRouted } from '../../protocol/commands.js';
import { CONSISTENCY_LEVELS, type ConsistencyLevel } from '../../protocol/consistencyLevel.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import {
  FLAG_PEEK,
  FLAG_VERSION,
  ID_AT,
  OP_CHECK_WATERMARK,
  OP_CLEAR,
} from '../../protocol/wire.js';
import type { RequestSampler } from '../rebalance/requestSampler.js';
import { isLevelMet, type OwnerGroups } from '../replication/consistencyLevel.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';
import { type Member, membersOf } from '../topology/topology.js';
import type { ClusterView } from '../topology/view.js';
import type { Forwarder } from '../transport/forwarder.js';
import { BatchReader } from './batchReader.js';
import { applyClockChecks } from './clockChecks.js';
import { writeDirectly } from './directWrite.js';
import { isLocalFrame } from './fastPath.js';
import { FenceCheck, isFenced } from './fenceCheck.js';
import { sendWithFailover } from './hedgedRequest.js';
import { isCurrentPeekFrame } from './peekFrame.js';
import type { QuorumReadRequest } from './quorumRead.js';
import { canReach, readFromOwners } from './quorumRead.js';
import type { ReadBatchDeps, UnresolvedRead } from './readBatch.js';
import { ReadYourWrites } from './readYourWrites.js';
import { countedOwners, routeMultiMaster, routePrimary } from './routing.js';
import type { DirectRetry, WriteAcks } from './writeAcks.js';

export interface CoordinatorDeps {
  readonly view: ClusterView;
  readonly progress: ReplicationProgress;
  readonly forwarder: Forwarder;
  readonly clock: Clock;
  readonly timers: Timers;
  /** Samples client requests for load-based range splitting. */
  readonly sampler?: RequestSampler | undefined;
  /** The limit on one session's waiting request bytes. */
  readonly maxWaitingBytes: number;
  readonly acks: Pick<WriteAcks, 'expect' | 'cancel'>;
  /** Executes a request on this node's store as one of the key's replicas. */
  readonly callLocal: (request: Uint8Array, callback: ResponseCallback) => void;
  readonly callLocalFrame: ReadBatchDeps['callLocalFrame'];
  /** Executes a frame on this node, bypassing the request stages. */
  readonly submit: (session: Session, frame: Uint8Array) => void;
  readonly deliver: (session: Session, responses: Uint8Array) => void;
}

/** Applies to requests without a deadline. */
const DEFAULT_TIMEOUT_MS = 5000;
/** A forwarded read that takes this long is also sent to the next owner. */
const HEDGE_MS = 250;

interface KeyRequest {
  readonly session: Session;
  readonly id: number;
  readonly opcode: number;
  readonly flags: number;
  readonly key: Uint8Array;
  readonly level: ConsistencyLevel;
  readonly bytes: Uint8Array;
  readonly deadlineMs: number;
}

type ReadTargets = Pick<QuorumReadRequest, 'groups' | 'required'>;

export class Coordinator implements Stage {
  readonly #deps: CoordinatorDeps;
  readonly readYourWrites: ReadYourWrites;
  readonly #fenceCheck: FenceCheck;
  readonly #batchReader: BatchReader;
  readonly #unsubscribe: () => void;
  #hasTopology = false;
  #hasPeers = false;
  /** Set only under range partitioning. */
  #sampler: RequestSampler | undefined;
  /** This node is a replica of every key. */
  #ownsAll = false;

  constructor(deps: CoordinatorDeps) {
    this.#deps = deps;
    const resume = (session: Session, frame: Uint8Array): void => {
      const rest = this.#routeFrame(session, frame);
      if (rest !== undefined) deps.submit(session, rest);
    };
    this.readYourWrites = new ReadYourWrites({ ...deps, resume });
    this.#fenceCheck = new FenceCheck(deps);
    this.#batchReader = new BatchReader({ ...deps, fallBack: (read) => this.#readAlone(read) });
    this.#unsubscribe = deps.view.onTopology(() => this.#applyTopology());
    this.#applyTopology();
  }

  #applyTopology(): void {
    const { view, forwarder, sampler } = this.#deps;
    const { placement, previousPlacement, selfIndex } = view;
    this.#sampler = view.topology?.partitioner === 'range' ? sampler : undefined;
    const members = placement?.members ?? [];
    this.#hasTopology = placement !== undefined;
    this.#hasPeers = members.length > 1 || previousPlacement !== undefined;
    const owners = members.filter(({ weight }) => weight > 0).length;
    const isOwner = (members[selfIndex]?.weight ?? 0) > 0;
    this.#ownsAll = isOwner && previousPlacement === undefined && placement?.copies === owners;
    const others = membersOf(view.topology).filter(({ id }) => id !== view.self);
    forwarder.retain(new Set(others.map(({ id }) => id)));
    for (const member of others) forwarder.canReach(member);
  }

  /** Returns the requests of the frame that are to be executed locally, if any. */
  request(session: Session, frame: Uint8Array): Uint8Array | undefined {
    if (session.isPeer && isFenced(frame)) {
      const rest = this.#fenceCheck.check(session, frame);
      if (rest === undefined || !this.#hasPeers) return rest;
      return this.#deps.view.hasPrimaries
        ? this.#routeEach(session, rest, true)
        : this.#routeFrame(session, rest);
    }
    const { progress, deliver } = this.#deps;
    if (!this.#hasTopology && !session.isPeer) return rejectBeforeJoin(session, frame, deliver);
    // A peer may learn of the cluster before this thread does.
    if (!this.#hasPeers && !(session.isPeer && progress.replicaState.isRecovering)) return frame;
    if (this.#sampler !== undefined && !session.isPeer) this.#sampler.sample(frame);
    const { tokenState } = session;
    if (tokenState !== undefined && this.readYourWrites.hold(session, tokenState, frame))
      return undefined;
    return this.#routeFrame(session, frame);
  }

  #routeFrame(session: Session, frame: Uint8Array): Uint8Array | undefined {
    const isLocal = isLocalFrame(this.#deps, session, frame, this.#ownsAll);
    if (isLocal || (session.isPeer && isCurrentPeekFrame(this.#deps, frame))) return frame;
    return this.#routeEach(session, frame);
  }

  /** The slow path: routes each request separately and returns the local ones. */
  #routeEach(session: Session, frame: Uint8Array, fenced = false): Uint8Array | undefined {
    const reader = new RequestReader(frame);
    const local: Uint8Array[] = [];
    while (reader.next()) {
      if (reader.opcode === OP_CHECK_WATERMARK)
        this.readYourWrites.handleCheck(session, reader, frame);
      else if (!fenced && this.#batchReader.add(session, frame, reader)) continue;
      else if (applyClockChecks(this.#deps, session, reader, frame)) continue;
      else if (fenced || this.#isLocal(session, frame, reader)) {
        local.push(frame.subarray(reader.at, reader.end));
      }
    }
    // The core reports a malformed remainder.
    if (reader.malformed) local.push(frame.subarray(reader.at));
    return local.length === 0 ? undefined : Buffer.concat(local);
  }

  #isLocal(session: Session, frame: Uint8Array, reader: RequestReader): boolean {
    return isRouted(reader.opcode)
      ? this.#route(session, frame, reader)
      : this.#fenceCheck.allowUnfenced(session, reader);
  }

  /** Routes a read that its batch has not responded to. */
  #readAlone({ session, request, arrivalMs }: UnresolvedRead): void {
    const reader = new RequestReader(request);
    reader.next();
    if (this.#route(session, request, reader, arrivalMs)) this.#deps.submit(session, request);
  }

  /** Routes a request for a key. Returns true to execute it locally. */
  #route(session: Session, frame: Uint8Array, reader: RequestReader, arrivalMs?: number): boolean {
    const { clock } = this.#deps;
    const { opcode, flags, id } = reader;
    const level = CONSISTENCY_LEVELS[reader.level];
    // The core rejects invalid requests, and peeks from clients.
    if (level === undefined || reader.valueAt === reader.keyAt) return true;
    const isPeek = (flags & FLAG_PEEK) !== 0;
    if (isPeek && !session.isPeer) return true;
    const deadlineMs =
      (arrivalMs ?? clock.monotonicMs()) + (reader.deadlineMs || DEFAULT_TIMEOUT_MS);
    const bytes = frame.slice(reader.at, reader.end);
    const key = bytes.subarray(reader.keyAt - reader.at, reader.valueAt - reader.at);
    const request: KeyRequest = { session, id, opcode, flags, key, level, bytes, deadlineMs };
    return isPeek ? this.#checkPeek(request, reader.field(FLAG_VERSION)) : this.#dispatch(request);
  }

  /** Rejects a peek whose response would count towards a quorum although it may be stale. */
  #checkPeek(request: KeyRequest, topologyVersion: bigint | undefined): boolean {
    const { view, progress } = this.#deps;
    if (request.level === 'one') return true;
    const isOutdated = Number(topologyVersion ?? 0) < (view.topology?.version ?? 0);
    if (isOutdated) return this.#reject(request, STATUS.VERSION_MISMATCH);
    const mayRespond = request.level === 'all' || progress.countsForQuorum;
    return mayRespond || this.#reject(request, STATUS.UNAVAILABLE);
  }

  /** Acts on the route of a request. Returns true to execute it locally. */
  #dispatch(request: KeyRequest): boolean {
    const { view, progress } = this.#deps;
    if (!view.hasPrimaries && isRead(request.opcode) && this.#readWithToken(request)) return false;
    const reachable = (owners: readonly Member[]): Member[] => this.#reachable(owners);
    const route = view.hasPrimaries
      ? routePrimary(view, progress, request)
      : routeMultiMaster({ view, progress, reachable }, request);
    if (route.kind === 'local') return true;
    if (route.kind === 'localWithLevel') return this.#routeWithLevel(request);
    if (route.kind === 'chain') return this.#awaitAcks(request, 'all', route.owners);
    return this.#forwardOrReject(request, route.kind === 'forward' ? reachable(route.targets) : []);
  }

  /** Forwards the request, or rejects it if there are no targets. */
  #forwardOrReject(request: KeyRequest, targets: readonly Member[]): boolean {
    // It may have been routed locally before; see `Pipeline.reroute`.
    this.#deps.acks.cancel(request.session, request.id);
    if (targets.length === 0) return this.#reject(request, STATUS.UNAVAILABLE);
    this.#forward(request, targets);
    return false;
  }

  /**
   * If the serving replica may lack writes that the client's token covers, also reads from the
   * nodes that executed them. Returns true if it has taken over the read.
   */
  #readWithToken(request: KeyRequest): boolean {
    const { view } = this.#deps;
    const { key, level, session } = request;
    const { tokenState } = session;
    if (tokenState === undefined) return false;
    const [holder] = this.#reachable(view.candidatesFor('read', key));
    const base = view.holds(key) ? view.memberOf(view.self) : holder;
    if (base === undefined) return false;
    const { ids, lost } = this.readYourWrites.requiredNodes(tokenState, base.id);
    if (ids.size === 0 && !lost) return false;
    if (lost) for (const { id } of this.#reachable(view.route(key))) ids.add(id);
    ids.add(base.id);
    const groups = level === 'one' ? [[base]] : view.groupsOf(key);
    // A node that restarted during the read may have responded without its earlier writes.
    const isValid = (): boolean =>
      lost || !this.readYourWrites.requiredNodes(tokenState, base.id).lost;
    this.#quorumRead(request, { groups, required: ids }, isValid);
    return true;
  }

  #reachable(targets: readonly Member[]): Member[] {
    return targets.filter((member) => canReach(this.#deps, member));
  }

  #reject({ session, id, opcode }: KeyRequest, status: number): boolean {
    this.#deps.deliver(session, responseMessage({ id, opcode, status }));
    return false;
  }

  /** Involves as many owners as the level requires. Returns true to execute locally. */
  #routeWithLevel(request: KeyRequest): boolean {
    const { view, progress } = this.#deps;
    const { key, level } = request;
    if (level === 'one') return true;
    const groups = view.groupsOf(key);
    const owners = countedOwners(view, groups);
    const isReadOnly = isRead(request.opcode);
    const reachable = new Set(this.#reachable(groups.flat()).map(({ id }) => id));
    const has = (id: string): boolean => {
      if (id === view.self) return true;
      const row = progress.rowOf(id);
      return reachable.has(id) && (isReadOnly || (row !== undefined && progress.isConnected(row)));
    };
    if (!isLevelMet(owners, level, has)) return this.#reject(request, STATUS.UNAVAILABLE);
    if (isReadOnly) {
      this.#quorumRead(request, { groups });
      return false;
    }
    if (view.hasPrimaries)
      return this.#awaitAcks(request, level, () => countedOwners(view, view.groupsOf(key)));
    const { version = 0 } = view.topology ?? {};
    const start = (done: () => void): void => writeDirectly(this.#deps, request, done);
    return this.#awaitAcks(request, level, () => owners, { topologyVersion: version, start });
  }

  /** Executes the write locally and holds its response until enough owners have it. */
  #awaitAcks(
    request: KeyRequest,
    level: ConsistencyLevel,
    owners: () => OwnerGroups,
    retry?: DirectRetry,
  ): boolean {
    const { session, id, deadlineMs } = request;
    const generations = this.#deps.progress.generations();
    this.#deps.acks.expect(session, id, {
      owners,
      level,
      deadlineMs,
      generations,
      ...(retry && { retry }),
    });
    return true;
  }

  /** Reserves memory for a request that waits for other nodes, or responds BUSY. */
  #reserve(request: KeyRequest): MemoryReservation | undefined {
    const reservation = MemoryReservation.open(
      request.session,
      request.bytes,
      this.#deps.maxWaitingBytes,
    );
    if (reservation === undefined) this.#reject(request, STATUS.BUSY);
    return reservation;
  }

  /** Routes the read again if the topology has changed or `isValid` returns false. */
  #quorumRead(request: KeyRequest, from: ReadTargets, isValid = () => true): void {
    const { session, id, bytes, deadlineMs } = request;
    const reservation = this.#reserve(request);
    if (reservation === undefined) return;
    readFromOwners(this.#deps, { ...request, ...from, reservation }, deadlineMs, (response) => {
      reservation.close();
      if (session.slot < 0) return;
      if (response !== undefined && isValid()) {
        new DataView(response.buffer, response.byteOffset).setUint32(ID_AT, id, true);
        this.#deps.deliver(session, response);
      } else if (this.#dispatch(request)) this.#deps.submit(session, bytes);
    });
  }

  /** Forwards to the first target that can respond; reads are hedged. */
  #forward(request: KeyRequest, targets: readonly Member[]): void {
    const { forwarder, clock, timers, view, submit } = this.#deps;
    const { session, opcode, flags, bytes, deadlineMs } = request;
    const isReadOnly = isRead(opcode);
    // At level `one`, only a node that may not be counter leader rejects a read-modify-write, and
    // then all coordinators fail over to the same next owner.
    const mayFailOver = request.level === 'one' || !isReadModifyWrite(opcode, flags);
    const reservation = this.#reserve(request);
    if (reservation === undefined) return;
    sendWithFailover({
      targets,
      timers,
      hedgeMs: isReadOnly ? HEDGE_MS : undefined,
      send: (target, callback) => {
        if (session.slot < 0) return;
        if (target.id !== view.self) return forwarder.request(target, bytes, deadlineMs, callback);
        reservation.close();
        if (this.#routeWithLevel(request)) submit(session, bytes);
      },
      shouldRetry: (response) => {
        const isRejected = response?.status === STATUS.UNAVAILABLE && mayFailOver;
        return (response ? isRejected : isReadOnly) && clock.monotonicMs() < deadlineMs;
      },
      done: (response, target) => {
        reservation.close();
        if (session.slot < 0) return;
        if (response === undefined) this.#failUnanswered(request);
        else this.#relay(request, target, response);
      },
    });
  }

  /** Relays a forwarded response. With a token, first fetches the watermark of the write. */
  #relay(request: KeyRequest, target: Member, response: ResponseReader): void {
    const { deliver } = this.#deps;
    const { session, id, opcode } = request;
    const { tokenState } = session;
    const relayed = responseWithId(id, response);
    if (tokenState === undefined || isRead(opcode) || response.status >= FIRST_ERROR) {
      deliver(session, relayed);
      return;
    }
    this.readYourWrites.fetchWatermark(target, (watermark) => {
      if (session.slot < 0) return;
      if (watermark === undefined) this.#reject(request, STATUS.OUTCOME_UNKNOWN);
      else {
        tokenState.unsent.record(watermark);
        tokenState.token.record(watermark);
        deliver(session, relayed);
      }
    });
  }

  /** No owner responded, so the outcome of a write is unknown. */
  #failUnanswered(request: KeyRequest): void {
    const isReadOnly = isRead(request.opcode);
    const late = this.#deps.clock.monotonicMs() >= request.deadlineMs;
    const failed = late ? STATUS.TIMEOUT : STATUS.UNAVAILABLE;
    this.#reject(request, isReadOnly ? failed : STATUS.OUTCOME_UNKNOWN);
  }

  /** True when no request waits for another node. */
  get idle(): boolean {
    return this.#deps.forwarder.idle && this.#batchReader.idle;
  }

  stop(): void {
    this.#unsubscribe();
    this.readYourWrites.stop();
    this.#deps.forwarder.stop();
  }
}

/**
 * Rejects requests for keys, and CLEAR, until the topology is known; returns the other requests.
 * Clients reconnect to a restarted node at once, and on its own it would serve reads from partial
 * data and acknowledge `quorum` writes that no other replica receives.
 */
export function rejectBeforeJoin(
  session: Session,
  frame: Uint8Array,
  deliver: (session: Session, responses: Uint8Array) => void,
): Uint8Array | undefined {
  const reader = new RequestReader(frame);
  const rest: Uint8Array[] = [];
  while (reader.next()) {
    const { id, opcode, at, end } = reader;
    if (!isRouted(opcode) && opcode !== OP_CLEAR) rest.push(frame.subarray(at, end));
    else deliver(session, responseMessage({ id, opcode, status: STATUS.UNAVAILABLE }));
  }
  // The core reports a malformed remainder.
  if (reader.malformed) rest.push(frame.subarray(reader.at));
  return rest.length === 0 ? undefined : Buffer.concat(rest);
}
