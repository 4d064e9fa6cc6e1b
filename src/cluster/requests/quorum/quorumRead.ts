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
 * write that few owners had. The read then briefly waits for the remaining owners too. If only
 * owners that may have missed writes have that version, it is a miss (`repair/forgetting.ts`).
 *
 * Requests carry the topology version that named the owners. A replica with a newer topology
 * responds VERSION_MISMATCH, because other nodes may have taken over the key and changed it. A
 * coordinator with an outdated topology therefore gets no quorum, and retries once it has the new
 * one.
 */

import { invariant } from '../../../base/invariant.js';
import type { Timer } from '../../../base/timers.js';
import { versionTimeMs } from '../../../base/versionTime.js';
import type { ResponseCallback } from '../../../pipeline/sessions/localClient.js';
import type { MemoryReservation } from '../../../pipeline/sessions/memoryBudget.js';
import { type ConsistencyLevel, encodeLevel } from '../../../protocol/consistencyLevel.js';
import { metaFlagsFor, responseMessage } from '../../../protocol/response.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { STATUS } from '../../../protocol/status.js';
import {
  decodeTaggedEntry,
  type TaggedEntry,
  type TagSnapshot,
} from '../../../protocol/taggedEntry.js';
import {
  FLAG_INSPECT,
  FLAG_NO_VALUE,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  OP_GET,
  RESPONSE_CURSOR,
  RESPONSE_HAS_VALUE,
  RESPONSE_TAGGED,
  TYPE_MASK,
  TYPE_TAGGED,
} from '../../../protocol/wire.js';
import { VERDICT } from '../../../store/core.js';
import type { Member } from '../../../topology/topology.js';
import { type OwnerGroups, QuorumTracker } from '../../replication/consistencyLevel.js';
import { resolveVersions } from '../../replication/readRepair.js';
import {
  decodeReplicaResponse,
  mergeRequest,
  quorumPeekRequest,
  type ReplicaResponse,
} from '../../replication/replicaRequests.js';
import { hasOtherSiblings, joinReplicas } from '../../replication/siblingReplicas.js';
import { canReach } from '../peerHealth.js';
import type { ReplicaAccess } from '../requestContext.js';
import { countedOwners } from '../routing/cacheRouting.js';
import { TopologyRetry } from '../topologyRetry.js';

export interface QuorumReadRequest {
  readonly key: Uint8Array;
  /** The flags of the client's request. */
  readonly flags: number;
  /** The item type that the client asks for. Default: 0, a plain value. */
  readonly type?: number;
  /** Whether the owners report only their versions. Needs `onResolved`. */
  readonly omitsValues?: boolean;
  readonly groups: readonly (readonly Member[])[];
  readonly level: ConsistencyLevel;
  /** Nodes that must respond in addition to the quorum; they need not be owners. */
  readonly required?: ReadonlySet<string>;
  /** A response that exceeds the memory budget counts as a failure. */
  readonly reservation: Pick<MemoryReservation, 'tryReserve'>;
  /** Whether to leave stale owners as they are. */
  readonly skipsRepair?: boolean;
  /** See `TagJudge`. Without it, a tagged entry is an item of another type. */
  readonly judge?: (tags: TagSnapshot) => Promise<number>;
  /** If set, gets the owners' responses once the level is met. */
  readonly onResolved?: (replicas: readonly ReplicaResponse[]) => void;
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
  new QuorumRead(deps, read, deadlineMs, new TopologyRetry(deps, deadlineMs, done)).start();
}

/** How long to wait for the remaining owners after the quorum is reached. */
const STRAGGLER_WAIT_MS = 250;
/** Longer values are kept for only `STRAGGLER_WAIT_MS` to repair owners that respond late. */
const MAX_RETAINED_BYTES = 16 * 1024;

class QuorumRead {
  readonly #deps: ReplicaAccess;
  readonly #read: QuorumReadRequest;
  readonly #deadlineMs: number;
  readonly #retry: TopologyRetry<Uint8Array>;
  readonly #owners: OwnerGroups;
  readonly #tracker: QuorumTracker;
  readonly #replicas: ReplicaResponse[] = [];
  readonly #required: Set<string>;
  /** Reachable nodes that have not responded yet. */
  readonly #outstanding = new Set<string>();
  #stragglerTimer: Timer | undefined;
  #isDone = false;

  constructor(
    deps: ReplicaAccess,
    read: QuorumReadRequest,
    deadlineMs: number,
    retry: TopologyRetry<Uint8Array>,
  ) {
    this.#deps = deps;
    this.#read = read;
    this.#deadlineMs = deadlineMs;
    this.#retry = retry;
    this.#owners = countedOwners(deps.view, read.groups);
    this.#tracker = new QuorumTracker(this.#owners, read.level);
    this.#required = new Set(read.required);
  }

  start(): void {
    const { view } = this.#deps;
    const { key, level, omitsValues } = this.#read;
    const topologyVersion = view.topology?.version ?? 0;
    const request = quorumPeekRequest(key, encodeLevel(level), topologyVersion, !omitsValues);
    for (const id of new Set([...this.#owners.flat(), ...this.#required])) {
      const member = view.memberOf(id);
      if (member !== undefined && canReach(this.#deps, member)) this.#outstanding.add(id);
      this.#send(id, request, (response) => this.#onResponse(id, response));
    }
  }

  /** Sends to an owner, possibly this node. Calls back once, asynchronously. */
  #send(id: string, request: Uint8Array, callback: ResponseCallback): void {
    const { view, progress, forwarder, timers, callLocal } = this.#deps;
    const peer = id === view.self ? undefined : view.memberOf(id);
    // A replica that does not count for quorums must not count for its own reads either.
    const counts = this.#read.level !== 'quorum' || progress.countsForQuorum;
    if (id === view.self && counts) callLocal(request, callback);
    else if (peer !== undefined) forwarder.request(peer, request, this.#deadlineMs, callback);
    else timers.soon(() => callback(undefined));
  }

  #onResponse(id: string, response: ResponseReader | undefined): void {
    this.#outstanding.delete(id);
    if (response?.status === STATUS.VERSION_MISMATCH) this.#retry.markOutdated();
    const fitsBudget =
      response && this.#read.reservation.tryReserve(response.bodyEnd - response.bodyAt);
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
    else if (this.#outstanding.size === 0 || !this.#mayHaveEvictedNewer()) this.#finish(true);
    else
      this.#stragglerTimer ??= this.#deps.timers.after(STRAGGLER_WAIT_MS, () => this.#finish(true));
  }

  /** Whether an owner may have evicted a version newer than any that was reported. */
  #mayHaveEvictedNewer(): boolean {
    const { version } = resolveVersions(this.#replicas).newest ?? {};
    return version !== undefined && this.#mayHaveEvicted(version);
  }

  #mayHaveEvicted(version: bigint): boolean {
    return this.#replicas.some(
      (replica) => replica.version === undefined && replica.evictionWatermark >= version,
    );
  }

  #finish(isReached: boolean): void {
    invariant(!this.#isDone, 'a quorum read finishes once');
    this.#isDone = true;
    this.#stragglerTimer?.cancel();
    if (isReached) this.#respond();
    else this.#retry.end(statusResponse(STATUS.UNAVAILABLE), false);
    const isLong = this.#replicas.some(({ value }) => value.length > MAX_RETAINED_BYTES);
    if (isLong) this.#deps.timers.after(STRAGGLER_WAIT_MS, () => this.#replicas.splice(0));
  }

  #newest(): ReplicaResponse | undefined {
    return resolveVersions(this.#trusted()).newest;
  }

  /** The responses without the values that may have been replaced by an evicted write. */
  #trusted(): ReplicaResponse[] {
    const { view, progress } = this.#deps;
    const mayBeStale = (id: string): boolean =>
      !view.isInSync(id) || progress.mayBeStale(id, view.self);
    return this.#replicas.filter(
      ({ id, version, tombstone }) =>
        version === undefined || tombstone || !mayBeStale(id) || !this.#mayHaveEvicted(version),
    );
  }

  #resolved(): ReplicaResponse | undefined {
    return joinReplicas(this.#read.key, this.#newest(), this.#trusted());
  }

  #respond(): void {
    invariant(this.#required.size === 0, 'a quorum read waits for its required nodes');
    const newest = this.#resolved();
    this.#read.onResolved?.(this.#trusted());
    const { judge, flags } = this.#read;
    const entry = judge && entryToJudge(newest, this.#read);
    const end = (response: Uint8Array): void => this.#retry.end(response, true);
    if (!judge || !entry || !newest) end(responseOf(newest, this.#read));
    else void judge(entry.tags).then((it) => end(judgedResponse(newest, entry, flags, it)));
    this.#readRepair(this.#replicas, newest);
  }

  /** Read repair: sends the newest version to the stale owners among `replicas`. */
  #readRepair(replicas: readonly ReplicaResponse[], newest = this.#resolved()): void {
    const { progress, clock } = this.#deps;
    if (newest?.version === undefined || this.#read.skipsRepair) return;
    const nowMs = clock.nowMs();
    // A version from a wrong clock must not be spread.
    if (versionTimeMs(newest.version) > nowMs + progress.clocks.maxVersionLeadMs(nowMs)) return;
    const { stale } = resolveVersions(this.#replicas);
    const owners = this.#owners.flat();
    const targets = replicas.filter(
      (it) => (stale.includes(it.id) || hasOtherSiblings(it, newest)) && owners.includes(it.id),
    );
    if (targets.length === 0) return;
    // A client cannot read it whole, and replication or repair brings it.
    if (newest.isOversized) return;
    const request = mergeRequest(this.#read.key, newest, nowMs);
    for (const { id } of targets) this.#send(id, request, () => {});
  }
}

/** The entry of a plain read, unless the reader takes it as stored (`assembly/commands/get.ts`). */
function entryToJudge(
  replica: ReplicaResponse | undefined,
  { flags, type = 0 }: QuorumReadRequest,
): TaggedEntry | undefined {
  if (replica?.encoding !== TYPE_TAGGED || replica.tombstone) return undefined;
  const isPlain = type === 0 && (flags & (FLAG_INSPECT | FLAG_WITH_EXPIRY)) === 0;
  return isPlain ? decodeTaggedEntry(replica.value) : undefined;
}

function judgedResponse(
  replica: ReplicaResponse,
  { tags, staleMs, encoding, value }: TaggedEntry,
  flags: number,
  verdict: number,
): Uint8Array {
  if (verdict !== VERDICT.VALID)
    return statusResponse(verdict === VERDICT.INVALID ? STATUS.NOT_FOUND : verdict);
  if (flags & FLAG_NO_VALUE) return hitOf(replica, flags, RESPONSE_TAGGED);
  const period = staleMs > 0 && flags & FLAG_WITH_META ? RESPONSE_CURSOR : 0;
  const extra = period | (tags.size > 0 ? RESPONSE_TAGGED : 0);
  return hitOf({ ...replica, encoding, value }, flags, extra, BigInt(staleMs));
}

/** Builds the client's GET response, under request id 0. */
function responseOf(
  replica: ReplicaResponse | undefined,
  { flags, type = 0 }: QuorumReadRequest,
): Uint8Array {
  if (replica === undefined || replica.tombstone) return statusResponse(STATUS.NOT_FOUND);
  const omitsValue = (flags & FLAG_NO_VALUE) !== 0;
  const stored = replica.encoding & TYPE_MASK;
  const isAccepted = stored === type || (stored === 0 && type === TYPE_TAGGED);
  if (!isAccepted && !omitsValue)
    return statusResponse(STATUS.WRONG_TYPE, stored === TYPE_TAGGED ? TYPE_TAGGED : 0);
  if (replica.isOversized && !omitsValue) return statusResponse(STATUS.TOO_LARGE);
  return hitOf(replica, flags);
}

function hitOf(replica: ReplicaResponse, flags: number, extraFlags = 0, cursor = 0n): Uint8Array {
  const { version = 0n, ttlMs, expiryMs, encoding, value } = replica;
  const omitsValue = (flags & FLAG_NO_VALUE) !== 0;
  const meta = metaFlagsFor(flags, expiryMs) | extraFlags;
  return responseMessage({
    id: 0,
    status: STATUS.OK,
    opcode: OP_GET,
    encoding,
    version,
    expiryMs,
    cursor,
    flags: meta | (omitsValue ? 0 : RESPONSE_HAS_VALUE),
    ...(ttlMs === undefined ? {} : { ttlMs }),
    ...(omitsValue ? {} : { body: value }),
  });
}

function statusResponse(status: number, encoding = 0): Uint8Array {
  return responseMessage({ id: 0, status, opcode: OP_GET, encoding });
}
