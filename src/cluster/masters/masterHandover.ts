/**
 * The hand-over of keys between masters. A node may not act as the master of keys that it has
 * gained until its view of the cluster is *confirmed* (`topology/masters.ts`). Otherwise two nodes
 * could update a key concurrently, or the new master could continue from an old value. So after
 * each change, a node polls the live members until it has these answers:
 *
 *   each in-sync member   "all my threads use that topology, and you have my earlier writes"
 *   each stopping one     the same, and so each live one that the controller has just demoted
 *   a majority            "the leases that I granted to demoted members have ended"
 *
 * The node then serves the keys that it has gained. A member that does not respond is demoted by a
 * further change, and so is no longer waited for.
 *
 * Each change of the topology, of the live peers or of `MasterState` begins a *generation* of the
 * view. The polls also carry the `ReplicaState` flags, and so they go on after the confirmation
 * while a peer is catching up or has no link.
 */
import { isDeepStrictEqual } from 'node:util';
import * as field from '../../base/fieldCodec.js';
import type { Timer } from '../../base/timers.js';
import { type MasterState, NORMAL_STATE } from '../../topology/masters.js';
import { leaseOf, membersOf, NO_DIGEST, type Topology } from '../../topology/topology.js';
import type { LinkMonitor } from '../membership/linkMonitor.js';
import type { CatchUpGate } from '../repair/rejoin/catchUpGate.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { PHASE } from '../shared/durableState.js';
import { hasOldTopologyFlag } from '../shared/replicaState.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import type { MasterLease } from './masterLease.js';
import { confirmationWait, type Wait } from './roleState.js';

export interface MasterHandoverDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'view' | 'progress'> {
  /** The lowest `ClusterView.generation` that any thread of this node routes by. */
  readonly minThreadGeneration: () => number;
  /** See `ReplicationFailover.hasDelivered`. */
  readonly hasDelivered: (id: string, generation: number) => boolean;
  readonly links: Pick<LinkMonitor, 'reaches' | 'isBroken'>;
  readonly catchUpGate: Pick<CatchUpGate, 'onMissedWritesOf'>;
  readonly rpc: Rpc;
  readonly lease: Pick<MasterLease, 'state' | 'actsAlone' | 'release' | 'haveGrantsEnded'>;
  /** Why this node's own data does not allow it to take up roles, if it does not. */
  readonly ownDataWait: () => Wait | undefined;
}

/** The message that nodes exchange, as both request and response. */
export const handoverStatusCodec = field.struct({
  cluster: field.hex64,
  version: field.count,
  instanceId: field.hex64,
  /** The sender's Unix time in ms. */
  timeMs: field.count,
  /** The bits of `FLAG` that hold for the sender. */
  flags: field.u8,
  /** The sender's `ReplicaState` flags. */
  state: field.u8,
});
type HandoverStatus = field.ValueOf<typeof handoverStatusCodec>;

const FLAG = {
  stopping: 1,
  /** All threads of the sender use its topology, and the receiver has all its earlier writes. */
  delivered: 2,
  /** In a response: see `MasterLease.haveGrantsEnded`. */
  grantsEnded: 4,
  /** The sender serves all keys of which it is the master. */
  serving: 8,
  /** The sender has been confirmed in sync since it started. */
  rejoined: 16,
  /** The sender takes the receiver for alive, and replicates to it. */
  connected: 32,
  /** The sender delivers its writes before it proposes its own demotion. */
  steppingDown: 64,
  /** All threads of the sender use its topology. */
  applied: 128,
} as const;

const RPC_TIMEOUT_MS = 500;
/**
 * The interval between polls grows with the age of a hand-over. It also starts longer in a larger
 * cluster, because every member polls every other.
 */
const POLL_MS = { min: 4, perMember: 2, perAgeMs: 0.25, max: 500 };
/**
 * The view is *settled* once all peers serve their keys, which a stopping node waits for. These are
 * the longest waits for a peer that has not answered under this topology, and for one that has, but
 * does not serve yet.
 */
const SETTLE_TIMEOUT_MS = { silent: 2_000, agreeing: 10_000 };

function movesNoRole(before: MasterState, after: MasterState): boolean {
  const rolesOf = (it: MasterState): unknown => [it.stopping, it.bypassed, it.isSteppingDown];
  return isDeepStrictEqual(rolesOf(before), rolesOf(after));
}

export class MasterHandover {
  readonly #deps: MasterHandoverDeps;
  /** The topology and the live peers of the current generation. */
  #topology: Topology | undefined;
  #peers: readonly string[] = [];
  #changedMs = 0;
  /**
   * Counts the generations that may move a role. Each of those empties `#agreed`, and a response to
   * a poll from before it is not counted.
   */
  #roleChanges = 0;
  /** The latest status of each live peer. */
  readonly #reports = new Map<string, HandoverStatus>();
  /** The latest flags of each peer that has the topology of the current generation. */
  readonly #agreed = new Map<string, number>();
  /** This node's `ReplicaState` flags as each peer is known to have them. */
  readonly #announced = new Map<string, number>();
  readonly #polling = new Set<string>();
  /**
   * The *deposed* masters, which were demoted while alive and without stepping down, and when that
   * happened. One stays here until its writes have arrived, or a repair is to fetch them.
   */
  readonly #deposedMs = new Map<string, number>();
  #own = { isStopping: false, isSteppingDown: false };
  #wait: Wait | undefined;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(deps: MasterHandoverDeps) {
    this.#deps = deps;
    deps.view.onTopology(() => this.refresh());
    deps.view.onLiveness(() => this.refresh());
    deps.rpc.serve(RPC_TOPICS.handover, (from, body, reply) =>
      reply(this.#statusFor(from, this.#receive(from, body))),
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Tells this node's threads and its peers whether it is stopping or stepping down. */
  setOwnState(isStopping: boolean, isSteppingDown: boolean): void {
    this.#own = { isStopping, isSteppingDown };
    this.refresh();
  }

  /** Starts a new generation if an input of routing has changed. Call it periodically too. */
  refresh(): void {
    const { view, clock } = this.#deps;
    const { topology, livePeerIds: peers } = view;
    if (topology === undefined) return;
    // The report of a node that is no longer a peer is dropped. Otherwise it would be taken for
    // that of another node that joins under the same name.
    for (const id of this.#reports.keys()) if (!peers.includes(id)) this.#reports.delete(id);
    const { isStopping, isSteppingDown } = this.#own;
    const stopping = peers.filter((id) => this.#hasReported(id, FLAG.stopping));
    if (isStopping) stopping.push(view.self);
    const state = { ...NORMAL_STATE, ...this.#deps.lease.state, stopping, isSteppingDown };
    const isSame = isDeepStrictEqual([state, peers], [view.masterState, this.#peers]);
    if (isSame && topology === this.#topology) {
      if (!this.#timer && peers.some(this.#needsPoll)) this.#schedule(this.#minPollMs);
      return;
    }
    const hasSameRoles = topology === this.#topology && movesNoRole(view.masterState, state);
    if (!hasSameRoles) this.#roleChanges++;
    if (topology !== this.#topology) this.#noteDeposed();
    this.#topology = topology;
    this.#peers = peers;
    this.#changedMs = clock.monotonicMs();
    // A death alone moves no role, so the answers of the other peers stay valid. If it voided them,
    // every member would poll every other again after each death.
    for (const id of this.#agreed.keys())
      if (!hasSameRoles || !view.isAlive(id)) this.#agreed.delete(id);
    view.setMasterState(state, view.generation + 1);
    this.#schedule(this.#minPollMs);
  }

  #noteDeposed(): void {
    const { view, clock } = this.#deps;
    if (this.#topology?.cluster !== view.topology?.cluster) return;
    for (const { id, demoted } of membersOf(this.#topology)) {
      if (demoted || id === view.self || !view.memberOf(id)?.demoted) continue;
      if (
        this.#hasReported(id, FLAG.rejoined) &&
        !this.#hasReported(id, FLAG.stopping | FLAG.steppingDown)
      )
        this.#deposedMs.set(id, clock.monotonicMs());
    }
  }

  /**
   * Stops waiting for a deposed master that has delivered its writes, or will not. If it is alive
   * and still has them, this asks for a repair that fetches them.
   */
  #checkDeposed(): void {
    const { view, clock, catchUpGate } = this.#deps;
    for (const [id, sinceMs] of this.#deposedMs) {
      const isSettled = this.hasWritesOf(id) || !view.isAlive(id) || this.hasLostState(id);
      const hasLeaseEnded = clock.monotonicMs() - sinceMs >= leaseOf(view.topology).ms;
      if (!isSettled && !hasLeaseEnded && !this.#mayFetchWritesOf(id)) continue;
      this.#deposedMs.delete(id);
      if (!isSettled) catchUpGate.onMissedWritesOf(id);
    }
  }

  #cannotDeliver(id: string): boolean {
    const { view, links } = this.#deps;
    return this.#has(id, FLAG.applied) && links.isBroken(id, view.self);
  }

  /**
   * Whether the writes of a deposed master can be fetched from other members now. That is so if its
   * link to this node is broken, while the members that it does reach already serve their keys, and
   * so have received those writes.
   */
  #mayFetchWritesOf(id: string): boolean {
    const { view, links } = this.#deps;
    if (!this.#cannotDeliver(id)) return false;
    return view.inSyncPeerIds.every((it) => links.isBroken(id, it) || this.#has(it, FLAG.serving));
  }

  /** Whether a live member has restarted without its state, and has not been readmitted. */
  hasLostState(id: string): boolean {
    const report = this.#reports.get(id);
    return report !== undefined && report.instanceId !== this.#deps.view.memberOf(id)?.instanceId;
  }

  /** Whether a peer could take over keys now. */
  canSucceed(id: string): boolean {
    const { view, progress } = this.#deps;
    const isLeaving = view.isStopping(id) || progress.isReadOnly(id, view.self);
    const isInSync = view.isInSync(id) && !this.hasLostState(id);
    return isInSync && !isLeaving && this.#hasReported(id, FLAG.rejoined);
  }

  /** Whether a member has this node's topology, and is connected to it. */
  isReachedBy(id: string): boolean {
    const hasTopology = this.#reports.get(id)?.version === this.#deps.view.topology?.version;
    return hasTopology && this.#hasReported(id, FLAG.connected);
  }

  /**
   * Why the view was not confirmed at the last attempt. The result is stored and not computed here,
   * because the checks have side effects.
   */
  get wait(): Wait | undefined {
    return this.#wait;
  }

  #hasReported(id: string, flag: number): boolean {
    return ((this.#reports.get(id)?.flags ?? 0) & flag) !== 0;
  }

  /** Whether a member has all writes that this node made under earlier views. Poll until true. */
  hasDeliveredTo(id: string): boolean {
    return this.#isApplied && this.#deps.hasDelivered(id, this.#deps.view.generation);
  }

  get #isApplied(): boolean {
    return this.#deps.minThreadGeneration() >= this.#deps.view.generation;
  }

  /** Whether a member agrees with this node's view, and has delivered its earlier writes. */
  hasWritesOf(id: string): boolean {
    return this.#has(id, FLAG.delivered);
  }

  /** Whether a member has been told of this node's current state. */
  knowsState(id: string): boolean {
    return this.#agreed.has(id);
  }

  #has(id: string, flag: number): boolean {
    return ((this.#agreed.get(id) ?? 0) & flag) !== 0;
  }

  #statusFor(id: string, request?: HandoverStatus): Uint8Array {
    const { view, progress, clock, links } = this.#deps;
    const { cluster = NO_DIGEST, version = 0 } = this.#topology ?? {};
    const timeMs = Math.floor(clock.nowMs());
    const { replicaState, durable } = progress;
    let flags = this.#own.isStopping ? FLAG.stopping : 0;
    if (this.#isApplied) flags |= FLAG.applied;
    if (this.#own.isSteppingDown) flags |= FLAG.steppingDown;
    // This node goes on writing the keys of a member that it bypasses, so it is never done.
    if (!view.bypassed.includes(id) && this.hasDeliveredTo(id)) flags |= FLAG.delivered;
    if (request && this.#deps.lease.haveGrantsEnded(request.timeMs)) flags |= FLAG.grantsEnded;
    const isTakingOver = durable.isStarting && durable.phase !== PHASE.steady;
    if (
      view.isDemoted ||
      (view.hasConfirmedRoles && replicaState.hasLease(timeMs) && !isTakingOver)
    )
      flags |= FLAG.serving;
    if (view.hasRejoined) flags |= FLAG.rejoined;
    if (view.isAlive(id) && progress.peers.canAcknowledge(id) && links.reaches(id))
      flags |= FLAG.connected;
    const { instanceId } = view;
    const state = replicaState.flags;
    return field.encode(handoverStatusCodec, {
      cluster,
      version,
      instanceId,
      timeMs,
      flags,
      state,
    });
  }

  /**
   * Records a peer's status, from a request or a response, and returns it. Returns undefined if it
   * is malformed, or if the sender is not in this node's cluster.
   */
  #receive(id: string, body: Uint8Array | undefined): HandoverStatus | undefined {
    const { view, progress } = this.#deps;
    const status = field.decodeIfValid(handoverStatusCodec, body);
    if (status === undefined) return undefined;
    progress.peers.setFlags(id, status.state);
    if (view.memberOf(id) !== undefined && !this.#precedesStop(id, status))
      this.#reports.set(id, status);
    this.refresh();
    if (status.cluster !== this.#topology?.cluster) return undefined;
    if (status.flags & FLAG.delivered) this.#deps.lease.release(id, status.version);
    return status;
  }

  /**
   * Whether a status was sent before the one in which its sender announced that it is stopping.
   * Messages can overtake each other, and such a late one must not undo the announcement.
   */
  #precedesStop(id: string, { version, timeMs, flags }: HandoverStatus): boolean {
    const known = this.#reports.get(id);
    if (known === undefined || (known.flags & ~flags & FLAG.stopping) === 0) return false;
    return version <= known.version && timeMs <= known.timeMs;
  }

  #poll(id: string): void {
    const { view, progress } = this.#deps;
    const changes = this.#roleChanges;
    const { flags } = progress.replicaState;
    const request = this.#statusFor(id);
    this.#polling.add(id);
    this.#deps.rpc.request(id, RPC_TOPICS.handover, request, RPC_TIMEOUT_MS, (body) => {
      this.#polling.delete(id);
      const status = this.#receive(id, body);
      if (status === undefined || changes !== this.#roleChanges) return;
      this.#announced.set(id, flags);
      if (status.version === view.topology?.version) this.#agreed.set(id, status.flags);
      // This member cannot save the new topology, and stays on an old one. It executes no writes
      // until it has saved that, so its answer counts. But it may still grant leases under the old
      // topology, so its word that its grants have ended does not.
      else if (hasOldTopologyFlag(status.state))
        this.#agreed.set(id, status.flags & ~FLAG.grantsEnded);
      this.#advance();
    });
  }

  get #ageMs(): number {
    return this.#deps.clock.monotonicMs() - this.#changedMs;
  }

  get #minPollMs(): number {
    return Math.max(POLL_MS.min, POLL_MS.perMember * this.#peers.length);
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel();
    if (!this.#isStopped)
      this.#timer = this.#deps.timers.after(delayMs, () => this.#tick()).unref();
  }

  readonly #needsPoll = (id: string): boolean => {
    const { view, progress } = this.#deps;
    // Until the view is confirmed, only the members that hold that up are asked again.
    const hasAgreed =
      this.hasWritesOf(id) && this.#has(id, FLAG.grantsEnded) && this.#deposedMs.size === 0;
    const isDone = view.hasConfirmedRoles ? this.#has(id, FLAG.serving) : hasAgreed;
    const isWell = !progress.peers.isCatchingUp(id) && progress.peers.canAcknowledge(id);
    const isInformed = this.#announced.get(id) === progress.replicaState.flags;
    return !(isDone && isWell && isInformed && view.isInSync(id) && !view.isStopping(id));
  };

  #tick(): void {
    const { view } = this.#deps;
    this.#timer = undefined;
    if (this.#topology === undefined) return;
    this.#advance();
    const open = this.#peers.filter(this.#needsPoll);
    for (const id of open) if (!this.#polling.has(id)) this.#poll(id);
    if (open.length === 0 && view.isSettled && view.hasConfirmedRoles) return;
    const delayMs = Math.min(POLL_MS.max, Math.ceil(POLL_MS.perAgeMs * this.#ageMs));
    this.#schedule(Math.max(this.#minPollMs, delayMs));
  }

  #advance(): void {
    const { view } = this.#deps;
    this.#checkDeposed();
    if (!view.hasConfirmedRoles) {
      this.#wait = this.#confirmationWait();
      if (this.#wait === undefined) view.confirm();
    }
    const { silent, agreeing } = SETTLE_TIMEOUT_MS;
    const isAwaited = (id: string): boolean =>
      !this.#has(id, FLAG.serving) && this.#ageMs < (this.#agreed.has(id) ? agreeing : silent);
    if (!this.#peers.some(isAwaited)) view.settle();
  }

  #confirmationWait(): Wait | undefined {
    const { view, clock, lease, ownDataWait } = this.#deps;
    return confirmationWait({
      view,
      ageMs: this.#ageMs,
      actsAlone: lease.actsAlone,
      isApplied: this.#isApplied,
      deposed: [...this.#deposedMs.keys()],
      ownDataWait,
      hasWritesOf: (id) => this.hasWritesOf(id),
      cannotDeliver: (id) => this.#cannotDeliver(id),
      haveGrantsEnded: (id) =>
        id === view.self ? lease.haveGrantsEnded(clock.nowMs()) : this.#has(id, FLAG.grantsEnded),
    });
  }
}
