/**
 * The quorum read of one key, for the cases that a batch (`readBatch.ts`) does not resolve.
 *
 * The read includes read repair, as in Dynamo. Every owner of the key reports its value or
 * tombstone. Once enough have responded, the newest version is returned and sent to the stale
 * owners. An owner without the key is repaired only if that version is above its eviction
 * watermark, so that evicted keys are not resurrected.
 *
 * Siblings are joined instead, and the result is sent to each owner that has anything else.
 *
 * An owner whose eviction watermark reaches the newest reported version may have evicted a newer
 * write that few owners had. The read then briefly waits for the remaining owners too.
 *
 * Requests carry the topology version that named the owners. A replica with a newer topology
 * responds VERSION_MISMATCH, because other nodes may have taken over the key and changed it. A
 * coordinator with an outdated topology therefore gets no quorum, and retries once it has the new
 * one.
 */

import type { Clock } from '../../base/clock.js';
import type { Timer, Timers } from '../../base/timers.js';
import { versionTimeMs } from '../../base/versionTime.js';
import type { ResponseCallback } from '../../pipeline/localClient.js';
import type { MemoryReservation } from '../../pipeline/memoryBudget.js';
import { type ConsistencyLevel, encodeLevel } from '../../protocol/consistencyLevel.js';
import { metaFlagsFor, responseMessage } from '../../protocol/response.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_NO_VALUE,
  OP_GET,
  RESPONSE_HAS_VALUE,
  TYPE_MASK,
  TYPE_TAGGED,
} from '../../protocol/wire.js';
import { type Member, membersOf } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import { type OwnerGroups, QuorumTracker } from '../replication/consistencyLevel.js';
import { resolveVersions } from '../replication/readRepair.js';
import {
  decodeReplicaResponse,
  mergeRequest,
  quorumPeekRequest,
  type ReplicaResponse,
} from '../replication/replicaRequests.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';
import { hasOtherSiblings, joinReplicas } from '../replication/siblingReplicas.js';
import type { Forwarder } from '../transport/forwarder.js';
import { countedOwners } from './routing.js';
import { TopologyRetry } from './topologyRetry.js';

export interface ReplicaAccess {
  readonly view: ClusterView;
  readonly progress: ReplicationProgress;
  readonly forwarder: Forwarder;
  readonly clock: Clock;
  readonly timers: Timers;
  /** Executes a request on this node's store. Calls back once, asynchronously. */
  readonly callLocal: (request: Uint8Array, callback: ResponseCallback) => void;
}

export function canReach(
  { view, forwarder }: { view: ClusterView; forwarder: Pick<Forwarder, 'canReach'> },
  member: Member,
): boolean {
  return member.id === view.self || (view.isAlive(member.id) && forwarder.canReach(member));
}

/**
 * Runs a quorum read over this thread's links until `deadlineMs` on the monotonic clock. `done` is
 * called once: with the response under request id 0, or with `undefined` if the topology has
 * changed and the read must be routed again.
 */
export function readFromOwners(
  deps: ReplicaAccess,
  read: QuorumReadRequest,
  deadlineMs: number,
  done: (response: Uint8Array | undefined) => void,
): void {
  const { view, progress, forwarder, clock, timers, callLocal } = deps;
  const members = new Map(membersOf(view.topology).map((member) => [member.id, member]));
  const retry = new TopologyRetry(deps, deadlineMs, done);
  startQuorumRead({
    ...read,
    owners: countedOwners(view, read.groups),
    topologyVersion: view.topology?.version ?? 0,
    nowMs: () => clock.nowMs(),
    maxSkewMs: progress.maxVersionLeadMs(clock.nowMs()),
    readRepair: !view.hasPrimaries && !read.skipsRepair,
    timers,
    isReachable: (id) => {
      const member = members.get(id);
      return member !== undefined && canReach(deps, member);
    },
    send: (owner, request, callback) => {
      const member = members.get(owner);
      const isSelf = owner === view.self;
      // A replica that does not count for quorums must not count for its own reads either.
      const counts = read.level !== 'quorum' || progress.countsForQuorum;
      if (isSelf && counts) callLocal(request, callback);
      else if (!isSelf && member !== undefined)
        forwarder.request(member, request, deadlineMs, callback);
      else timers.soon(() => callback(undefined));
    },
    onOutdated: () => retry.markOutdated(),
    done: (response, isReached) => retry.end(response, isReached),
  });
}

export interface QuorumReadDeps {
  readonly key: Uint8Array;
  /** The flags of the client's request. */
  readonly flags: number;
  /** The item type that the client asks for. Default: 0, a plain value. */
  readonly type?: number;
  /** Whether the owners report only their versions. Needs `onResolved`. */
  readonly omitsValues?: boolean;
  readonly owners: OwnerGroups;
  readonly level: ConsistencyLevel;
  /** The version of the topology that names the owners. */
  readonly topologyVersion: number;
  /** Nodes that must respond in addition to the quorum; they need not be owners. */
  readonly required?: ReadonlySet<string>;
  /** A response that exceeds the memory budget counts as a failure. */
  readonly reservation: Pick<MemoryReservation, 'tryReserve'>;
  /** Whether to send the newest version to stale owners. */
  readonly readRepair: boolean;
  readonly nowMs: () => number;
  /** Versions further in the future than this are not spread by read repair. */
  readonly maxSkewMs: number;
  readonly timers: Pick<Timers, 'after'>;
  /** Whether a node is believed to be reachable. */
  readonly isReachable: (id: string) => boolean;
  /** Sends to an owner, possibly this node. Calls back once, asynchronously. */
  readonly send: (
    id: string,
    request: Uint8Array,
    callback: (response: ResponseReader | undefined) => void,
  ) => void;
  /** A replica has a newer topology. May be called more than once. */
  readonly onOutdated: () => void;
  readonly onResolved?: (replicas: readonly ReplicaResponse[]) => void;
  /** Called once, with the response under request id 0 and whether the level was met. */
  readonly done: (response: Uint8Array, isReached: boolean) => void;
}

/** How long to wait for the remaining owners after the quorum is reached. */
const STRAGGLER_WAIT_MS = 250;
/** Longer values are kept for only `STRAGGLER_WAIT_MS` to repair owners that respond late. */
const MAX_RETAINED_BYTES = 16 * 1024;

export interface QuorumReadRequest
  extends Pick<QuorumReadDeps, 'key' | 'flags' | 'type' | 'omitsValues' | 'level' | 'required'> {
  readonly groups: readonly (readonly Member[])[];
  readonly reservation: MemoryReservation;
  readonly skipsRepair?: boolean;
  /** If set, gets the owners' responses once the level is met. */
  readonly onResolved?: (replicas: readonly ReplicaResponse[]) => void;
}

export function startQuorumRead(deps: QuorumReadDeps): void {
  new QuorumRead(deps).start();
}

class QuorumRead {
  readonly #deps: QuorumReadDeps;
  readonly #tracker: QuorumTracker;
  readonly #replicas: ReplicaResponse[] = [];
  readonly #required: Set<string>;
  /** Reachable nodes that have not responded yet. */
  readonly #outstanding = new Set<string>();
  #stragglerTimer: Timer | undefined;
  #isDone = false;

  constructor(deps: QuorumReadDeps) {
    this.#deps = deps;
    this.#tracker = new QuorumTracker(deps.owners, deps.level);
    this.#required = new Set(deps.required);
  }

  start(): void {
    const { key, owners, level, topologyVersion, omitsValues, send, isReachable } = this.#deps;
    const levelCode = encodeLevel(level);
    const request = quorumPeekRequest(key, levelCode, topologyVersion, !omitsValues);
    for (const id of new Set([...owners.flat(), ...this.#required])) {
      if (isReachable(id)) this.#outstanding.add(id);
      send(id, request, (response) => this.#onResponse(id, response));
    }
  }

  #onResponse(id: string, response: ResponseReader | undefined): void {
    this.#outstanding.delete(id);
    if (response?.status === STATUS.VERSION_MISMATCH) this.#deps.onOutdated();
    const fitsBudget =
      response && this.#deps.reservation.tryReserve(response.bodyEnd - response.bodyAt);
    const replica = fitsBudget ? decodeReplicaResponse(id, response) : undefined;
    if (replica !== undefined) this.#replicas.push(replica);
    const status = replica === undefined ? this.#tracker.fail(id) : this.#tracker.acknowledge(id);
    if (this.#isDone) {
      if (replica !== undefined) this.#readRepair([replica]);
      return;
    }
    const requiredFailed = replica === undefined && this.#required.has(id);
    if (!requiredFailed) this.#required.delete(id);
    if (!requiredFailed && (status === 'pending' || this.#required.size > 0)) return;
    if (status !== 'reached' || requiredFailed) this.#finish(false);
    else if (this.#outstanding.size === 0 || !this.#mayHaveEvictedNewer) this.#finish(true);
    else
      this.#stragglerTimer ??= this.#deps.timers.after(STRAGGLER_WAIT_MS, () => this.#finish(true));
  }

  /** Whether an owner may have evicted a version newer than any that was reported. */
  get #mayHaveEvictedNewer(): boolean {
    const { version } = this.#newest ?? {};
    if (version === undefined) return false;
    return this.#replicas.some(
      (replica) => replica.version === undefined && replica.evictionWatermark >= version,
    );
  }

  #finish(isReached: boolean): void {
    this.#isDone = true;
    this.#stragglerTimer?.cancel();
    if (isReached) this.#respond();
    else this.#deps.done(statusResponse(STATUS.UNAVAILABLE), false);
    const isLong = this.#replicas.some(({ value }) => value.length > MAX_RETAINED_BYTES);
    if (isLong) this.#deps.timers.after(STRAGGLER_WAIT_MS, () => this.#replicas.splice(0));
  }

  get #newest(): ReplicaResponse | undefined {
    return resolveVersions(this.#replicas).newest;
  }

  get #resolved(): ReplicaResponse | undefined {
    return joinReplicas(this.#deps.key, this.#newest, this.#replicas);
  }

  #respond(): void {
    const newest = this.#resolved;
    this.#deps.onResolved?.([...this.#replicas]);
    this.#deps.done(responseOf(newest, this.#deps), true);
    this.#readRepair(this.#replicas, newest);
  }

  /** Read repair: sends the newest version to the stale owners among `replicas`. */
  #readRepair(replicas: readonly ReplicaResponse[], newest = this.#resolved): void {
    if (newest?.version === undefined || !this.#deps.readRepair) return;
    const { nowMs, maxSkewMs } = this.#deps;
    if (versionTimeMs(newest.version) > nowMs() + maxSkewMs) return;
    const { stale } = resolveVersions(this.#replicas);
    const owners = this.#deps.owners.flat();
    const targets = replicas.filter(
      (it) => (stale.includes(it.id) || hasOtherSiblings(it, newest)) && owners.includes(it.id),
    );
    if (targets.length === 0) return;
    const request = mergeRequest(this.#deps.key, newest, this.#deps.nowMs());
    for (const { id } of targets) this.#deps.send(id, request, () => {});
  }
}

/** Builds the client's GET response, under request id 0. */
function responseOf(
  replica: ReplicaResponse | undefined,
  { flags, type = 0 }: QuorumReadDeps,
): Uint8Array {
  if (replica === undefined || replica.tombstone) return statusResponse(STATUS.NOT_FOUND);
  const { version = 0n, ttlMs, expiryMs, encoding, value } = replica;
  const omitsValue = (flags & FLAG_NO_VALUE) !== 0;
  const stored = encoding & TYPE_MASK;
  const isAccepted = stored === type || (stored === 0 && type === TYPE_TAGGED);
  if (!isAccepted && !omitsValue)
    return statusResponse(STATUS.WRONG_TYPE, stored === TYPE_TAGGED ? TYPE_TAGGED : 0);
  const meta = metaFlagsFor(flags, expiryMs);
  return responseMessage({
    id: 0,
    status: STATUS.OK,
    opcode: OP_GET,
    encoding,
    version,
    expiryMs,
    flags: meta | (omitsValue ? 0 : RESPONSE_HAS_VALUE),
    ...(ttlMs === undefined ? {} : { ttlMs }),
    ...(omitsValue ? {} : { body: value }),
  });
}

function statusResponse(status: number, encoding = 0): Uint8Array {
  return responseMessage({ id: 0, status, opcode: OP_GET, encoding });
}
