/**
 * The lease under which a node acts as a master (Gray and Cheriton, "Leases", SOSP 1989). It covers
 * all keys of the node, and a majority of the members renews it:
 *
 *   holder    asks at time t ─▶ a majority grants ─▶ may stamp writes until t + length
 *   grantor   grants while the holder is in sync, and remembers that for the length
 *
 * The length is that of the holder's topology (`leaseOf`), and a request names it.
 *
 * A successor starts once a majority knows of the holder's demotion and has no running grant to it
 * (`masterHandover.ts`). The two majorities intersect, so the lease has ended by then.
 *
 * With `--on-lost-majority continue`, a node without a majority *acts alone*: it grants itself the
 * lease, and *bypasses* the members that are missing. It refuses them a lease until they have been
 * demoted, because they lack its writes.
 *
 * Of two members, the one with the casting vote is a majority (`castingVote.ts`). A member without
 * that vote acts alone only if it knows that the other does not edit the same keys (`#isPassive`).
 * Silence proves nothing, since a partition looks like a crash.
 */
import * as field from '../../base/fieldCodec.js';
import { invariant } from '../../base/invariant.js';
import type { Timer } from '../../base/timers.js';
import type { ClusterConfig } from '../../config/config.js';
import type { MasterState } from '../../topology/masters.js';
import {
  isMoreThanHalfIn,
  leaseOf,
  MIN_MASTER_LEASE_MS,
  memberOf,
  type Topology,
} from '../../topology/topology.js';
import { hasFeature } from '../../topology/versions.js';
import type { LinkMonitor } from '../membership/linkMonitor.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import type { Wait } from './roleState.js';

export interface MasterLeaseDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'log' | 'view' | 'progress'> {
  readonly rpc: Rpc;
  readonly links: Pick<LinkMonitor, 'isBroken'>;
  readonly config: Pick<ClusterConfig, 'failureTimeoutMs' | 'onLostMajority'>;
  /** Whether a live member has restarted without its state, and so cannot vote. */
  readonly hasLostState: (id: string) => boolean;
  /** Gives the store the Unix time in ms at which the lease ends; 0 if there is none. */
  readonly setEnd: (endMs: number) => void;
  /** Called whenever `MasterLease.state` may have changed. */
  readonly onChange: () => void;
}

const RENEW_MS = 500;
/** A member that has not answered this many requests is overloaded, and gets no further one. */
const PENDING_MAX = MIN_MASTER_LEASE_MS / RENEW_MS;
/**
 * After this many renewal periods without being able to act as a master, a node counts as
 * *stalled*. That is less than a request's default timeout, so waiting requests can still be
 * served.
 */
const STALLED_TICKS = 6;

export const leaseRequestCodec = field.struct({
  cluster: field.hex64,
  version: field.count,
  /** The holder's Unix time in ms; 0 if it only wants to know whether it reaches a majority. */
  timeMs: field.count,
  /** Absent while the topology has the default length. */
  lengthMs: field.trailing(field.u32),
});
export const leaseResponseCodec = field.oneOf([
  'granted',
  'refused',
  'bypassed',
  'noVote',
] as const);
type LeaseResponse = field.ValueOf<typeof leaseResponseCodec>;

/**
 * One instant on both clocks. Durations are measured on the monotonic clock, which does not jump.
 * The wall clock is needed too, because the versions of writes come from it.
 */
interface Instant {
  readonly monotonicMs: number;
  readonly unixMs: number;
}

interface Grant {
  /** The topology in which the holder was in sync. */
  readonly version: number;
  /** When the grant ends, on this node's monotonic clock and on the holder's wall clock. */
  readonly end: Instant;
}

/** One attempt to renew the lease. If a majority grants it, the lease runs until `end`. */
interface Round {
  readonly end: Instant;
  readonly term: number;
  readonly responders: Set<string>;
  readonly grantors: Set<string>;
}

export class MasterLease {
  readonly #deps: MasterLeaseDeps;
  readonly #grants = new Map<string, Grant>();
  readonly #pendingRequests = new Map<string, number>();
  /** The end of the lease, as of its last renewal. */
  #end: Instant | undefined;
  /** Increases when this node gives its lease up, which voids the rounds under way. */
  #term = 0;
  /** The peers that made the majority of the latest round. Only they are asked in the next. */
  #quorum: readonly string[] | undefined;
  /** The members that have granted the lease in the latest two rounds. */
  #grantors: readonly ReadonlySet<string>[] = [];
  #unansweredTicks = 0;
  #stalledTicks = 0;
  #bypassed: readonly string[] = [];
  /** The peers that announced their shutdown while this node had all their writes. */
  #stopped: readonly string[] = [];
  #absentee: string | undefined;
  #cluster: string | undefined;
  /** The voters and the casting vote, while there are two voters. */
  #pair = '';
  /**
   * Whether the other of two members may have acted alone, or have writes from an absence of this
   * node. The casting vote then gives no lease until that member grants one, or is demoted.
   */
  #needsConsent = true;
  #wasSoleMember = false;
  #wasIsolated = false;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(deps: MasterLeaseDeps) {
    this.#deps = deps;
    const { view, rpc } = deps;
    rpc.serve(RPC_TOPICS.lease, (from, body, reply) => {
      const request = field.decodeIfValid(leaseRequestCodec, body);
      if (request) reply(field.encode(leaseResponseCodec, this.#grant(from, request)));
    });
    view.onTopology(() => this.renew());
    let down = view.down.length;
    view.onLiveness(() => {
      const { mayBeStale } = deps.progress.replicaState;
      this.#stopped = view.peerIds.filter((id) =>
        view.isAlive(id) ? view.isStopping(id) && !mayBeStale : this.#stopped.includes(id),
      );
      if (down === view.down.length) return;
      down = view.down.length;
      this.renew();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  get state(): Pick<MasterState, 'bypassed' | 'isIsolated' | 'unreachable' | 'isStalled'> {
    const { view, progress, config, links } = this.#deps;
    // Renewal periods are counted instead of time. If this process was paused, much time has passed
    // without an answer, but that says nothing about its peers.
    const patienceMs = Math.max(config.failureTimeoutMs, leaseOf(view.topology).ms);
    const isUnanswered = this.#unansweredTicks * RENEW_MS >= patienceMs;
    const broken = view.peerIds.filter((id) => links.isBroken(view.self, id));
    const lacksLinks = view.isMajority((id) => broken.includes(id));
    // A node whose links to a majority are broken keeps using them until it is demoted. Until then,
    // all nodes may have the same fault, as with a wrong MTU everywhere. No other path would then
    // be better, and small requests may still pass.
    const unreachable = lacksLinks && !view.isDemoted ? [] : broken;
    const isIsolated =
      (lacksLinks && view.isDemoted) ||
      (!progress.replicaState.isStarting && (isUnanswered || !view.hasMajority));
    const isStalled = this.#stalledTicks >= STALLED_TICKS;
    return { bypassed: this.#bypassed, isIsolated, unreachable, isStalled };
  }

  /** Names a member that does not grant the lease, while this node has none. */
  get wait(): Wait | undefined {
    const { view, progress, clock } = this.#deps;
    if (progress.replicaState.hasLease(clock.nowMs())) return undefined;
    const isMissing = (id: string): boolean => !this.#grantors.some((ids) => ids.has(id));
    const peer = view.livePeerIds.find(isMissing) ?? view.peerIds.find(isMissing);
    return peer === undefined ? { waitsFor: 'admission' } : { waitsFor: 'lease', peer };
  }

  /**
   * The other of two members, if it has been away and is not demoted yet. It lacks the blind writes
   * of that time, so it gets no lease until it has caught up, as in a larger cluster.
   */
  get absentee(): string | undefined {
    return this.#absentee;
  }

  get #prefersAvailability(): boolean {
    const { view, config } = this.#deps;
    return config.onLostMajority === 'continue' && !view.hasPrimaries;
  }

  /** Whether this node, and so its peers too, can ever go on as a master without a majority. */
  get mayActAlone(): boolean {
    // One of two members may, unless it is demoted: it then knows that the other has newer data.
    return this.#prefersAvailability || (this.#voters.length === 2 && !this.#deps.view.isDemoted);
  }

  get actsAlone(): boolean {
    const { view, progress } = this.#deps;
    // Just after the start, members may only seem to be missing, because gossip has not found them.
    if (!this.mayActAlone || progress.replicaState.isStarting) return false;
    return view.isMember && !view.isMajority((id) => !this.#isMissing(id));
  }

  readonly #isMissing = (id: string): boolean => {
    const { view, progress, hasLostState } = this.#deps;
    if (id === view.self) return false;
    const cannotSave = progress.isReadOnly(id, view.self) && !progress.replicaState.isReadOnly;
    if (view.isAlive(id)) return hasLostState(id) || cannotSave;
    return this.#prefersAvailability || this.#isPassive(id);
  };

  /**
   * Whether the other of two members, which is down, certainly edits none of the keys that this
   * node would. Without a casting vote, every topology needs both votes, so the other is at most
   * one version ahead. No single change reverses who is demoted or who owns the keys.
   */
  #isPassive(id: string): boolean {
    const { view } = this.#deps;
    const topology = view.topology as Topology;
    if (!view.isInSync(id)) {
      invariant(
        topology.castingVote !== id || view.isDemoted,
        'a demoted member has passed the casting vote to one in sync',
      );
      return true;
    }
    // The other has the casting vote, or may have got it in that version.
    if (hasFeature(topology, 'castingVote')) return false;
    // With primaries no member is bypassed, so each of the two keeps to its own keys.
    if (view.hasPrimaries) return true;
    // A node that has not been confirmed since its start may lack the other's edits.
    if (!view.hasRejoined) return false;
    if (this.#stopped.includes(id) && !view.isStopping(view.self)) return true;
    // A standby owns no keys, and neither does a node that is still joining.
    const { target, previous = target } = topology;
    return !memberOf(previous, id)?.weight && !!memberOf(target, view.self)?.weight;
  }

  get #voters(): string[] {
    return this.#deps.view.topology?.target.members.map(({ id }) => id) ?? [];
  }

  get #isEligible(): boolean {
    const { view, progress } = this.#deps;
    if (!view.isMember || progress.replicaState.mayRejoin) return false;
    return !view.isDemoted || this.actsAlone;
  }

  #after(ms: number): Instant {
    const { clock } = this.#deps;
    return { monotonicMs: clock.monotonicMs() + ms, unixMs: Math.floor(clock.nowMs()) + ms };
  }

  // The holder.

  /**
   * Begins a round of renewal. A timer and changes of the view call this. Also call it at the
   * start, and when the node learns, or begins to doubt, which cluster it belongs to.
   */
  renew(): void {
    const { view, timers, onChange } = this.#deps;
    if (this.#isStopped) return;
    if (view.topology?.cluster !== this.#cluster) this.#enterCluster();
    this.#updatePair();
    this.#updateBypassed();
    this.#updateAbsentee();
    if (!this.#isEligible) {
      // A stopping node keeps the rest of its lease, so that its threads can serve until they learn
      // of its demotion. That is safe because this process will not be restored.
      if (!view.isStopping(view.self)) this.#giveUp();
    }
    // A node that acts alone grants itself the lease. So does, one last time, a node that was the
    // sole member: it was a majority until now, and the node that joins cannot grant yet.
    else if (this.actsAlone || this.#wasSoleMember)
      this.#end = this.#after(leaseOf(view.topology).ms);
    this.#wasSoleMember = !view.hasPeers;
    this.#startRound();
    this.#publish();
    if (view.hasPeers) this.#timer ??= timers.every(RENEW_MS, () => this.#tick()).unref();
    onChange();
  }

  #enterCluster(): void {
    this.#cluster = this.#deps.view.topology?.cluster;
    this.#wasSoleMember = false;
    this.#needsConsent = true;
    this.#giveUp();
    this.#grants.clear();
    // An earlier process of this node may have granted leases just before it ended.
    this.#assumeGrants();
  }

  #updatePair(): void {
    const { view, progress } = this.#deps;
    const { topology } = view;
    if (!view.hasPeers) this.#needsConsent = false;
    else if (progress.replicaState.isReadOnly || this.#prefersAvailability)
      this.#needsConsent = true;
    if (topology === undefined || !hasFeature(topology, 'castingVote')) return;
    const pair = this.#voters.length === 2 ? [...this.#voters, topology.castingVote].join() : '';
    // The next majority may have no member that knows of the leases which the last one has granted.
    if (pair !== this.#pair) this.#assumeGrants();
    this.#pair = pair;
  }

  /** Assumes that every peer has just been granted the longest lease. */
  #assumeGrants(): void {
    const { topology, peerIds } = this.#deps.view;
    const end = this.#after(leaseOf(topology).longestMs);
    for (const id of peerIds) this.#recordGrant(id, { version: 0, end });
  }

  #giveUp(): void {
    this.#end = undefined;
    this.#term++;
  }

  #tick(): void {
    const { view, progress, clock, log } = this.#deps;
    const { replicaState } = progress;
    const canAct =
      view.hasConfirmedRoles && replicaState.hasLease(clock.nowMs()) && !replicaState.isReadOnly;
    this.#stalledTicks = canAct || view.isDemoted ? 0 : this.#stalledTicks + 1;
    this.#unansweredTicks++;
    this.renew();
    const { isIsolated, bypassed } = this.state;
    if (isIsolated && !this.#wasIsolated) log.warn({ bypassed }, 'no majority confirms this node');
    if (!isIsolated && this.#wasIsolated) log.info({}, 'a majority confirms this node again');
    this.#wasIsolated = isIsolated;
  }

  #updateBypassed(): void {
    const { view } = this.#deps;
    if (this.actsAlone && !view.hasPrimaries) {
      const missing = view.peerIds.filter(this.#isMissing);
      this.#bypassed = [...new Set([...this.#bypassed, ...missing])];
      return;
    }
    const behind = this.#bypassed.filter((id) => id !== view.self && view.isInSync(id));
    // The members that were bypassed lack this node's writes, and stay bypassed until they are
    // demoted. But if they are a majority, or have demoted this node, it may be this node that was
    // away and is behind, so it stops bypassing them.
    const mayBeBehind =
      view.isDemoted || isMoreThanHalfIn(view.topology, (id) => behind.includes(id));
    this.#bypassed = mayBeBehind ? [] : behind;
  }

  #updateAbsentee(): void {
    const { view } = this.#deps;
    const isPair = this.#voters.length === 2 && !view.hasPrimaries;
    const isAhead = isPair && view.hasRejoined && !view.isDemoted;
    const isAbsent = (id: string): boolean => id === this.#absentee || !view.isAlive(id);
    this.#absentee = isAhead ? view.inSyncPeerIds.find(isAbsent) : undefined;
  }

  #startRound(): void {
    const { view, rpc } = this.#deps;
    if (view.topology === undefined) return;
    const { cluster, version, castingVote, lease } = view.topology;
    const { ms } = leaseOf(view.topology);
    const end = this.#after(ms);
    const round: Round = { end, term: this.#term, responders: new Set(), grantors: new Set() };
    this.#grantors = [round.grantors, ...this.#grantors.slice(0, 1)];
    const timeMs = this.#isEligible ? end.unixMs - ms : 0;
    const request = field.encode(leaseRequestCodec, {
      cluster,
      version,
      timeMs,
      lengthMs: lease?.ms,
    });
    const quorum = this.#quorum?.filter((id) => view.isAlive(id)) ?? [];
    const suffices = castingVote === undefined && view.isMajority((id) => quorum.includes(id));
    const asked = suffices ? quorum : this.#voters;
    this.#quorum = undefined;
    this.#onResponse(round, view.self, timeMs === 0 ? 'refused' : 'granted');
    for (const id of asked.filter((it) => it !== view.self && view.isAlive(it))) {
      const pending = this.#pendingRequests.get(id) ?? 0;
      if (pending >= PENDING_MAX) continue;
      this.#pendingRequests.set(id, pending + 1);
      rpc.request(id, RPC_TOPICS.lease, request, ms, (body) => {
        this.#pendingRequests.set(id, (this.#pendingRequests.get(id) ?? 1) - 1);
        const response = field.decodeIfValid(leaseResponseCodec, body);
        if (response && response !== 'noVote') this.#onResponse(round, id, response);
      });
    }
  }

  #onResponse(round: Round, from: string, response: LeaseResponse): void {
    const { view, progress, onChange } = this.#deps;
    const { responders, grantors, end } = round;
    responders.add(from);
    if (response === 'granted') grantors.add(from);
    if (view.topology?.castingVote === view.self && from !== view.self)
      this.#onConsent(round, response);
    // The responder has acted alone for longer than this node, and has taken over this node's keys.
    // So this node bypasses itself, and leaves those keys to the responder.
    if (response === 'bypassed' && this.actsAlone && !this.#bypassed.includes(from))
      this.#bypassed = [...new Set([...this.#bypassed, view.self])];
    if (!view.isMajority((id) => responders.has(id))) return;
    this.#unansweredTicks = 0;
    // A pause of a majority demotes none of it, although the other owners take its plain writes.
    const isCurrent = round.term === this.#term && !progress.replicaState.isResuming;
    if (isCurrent && this.#isGranted(round)) {
      this.#quorum ??= [...grantors];
      if (end.monotonicMs >= (this.#end?.monotonicMs ?? 0)) this.#end = end;
      this.#publish();
    }
    if (view.isIsolated) onChange();
  }

  /** Handles the other member's response to the holder of the casting vote. */
  #onConsent({ term }: Round, response: LeaseResponse): void {
    if (term !== this.#term) return;
    this.#needsConsent = response !== 'granted';
    if (response !== 'bypassed' || this.#deps.view.inSyncPeerIds.length === 0) return;
    this.#giveUp();
    this.#publish();
  }

  #isGranted({ grantors }: Round): boolean {
    const { view } = this.#deps;
    if (!view.isMajority((id) => grantors.has(id))) return false;
    if (view.topology?.castingVote !== view.self || !this.#needsConsent) return true;
    return view.inSyncPeerIds.every((id) => grantors.has(id));
  }

  #publish(): void {
    const { view, progress, clock, setEnd } = this.#deps;
    let endMs = 0;
    if (this.#end !== undefined) {
      const { monotonicMs, unixMs } = this.#end;
      // A wall clock that has been set back must not extend the lease.
      const earlierMs = Math.min(unixMs, clock.nowMs() - (clock.monotonicMs() - monotonicMs));
      endMs = view.hasPeers ? Math.floor(earlierMs) : Number.POSITIVE_INFINITY;
    }
    setEnd(endMs);
    progress.replicaState.setLeaseEnd(endMs);
  }

  // The grantor.

  #grant(id: string, request: field.ValueOf<typeof leaseRequestCodec>): LeaseResponse {
    const { view, clock } = this.#deps;
    const { topology } = view;
    if (topology?.cluster !== request.cluster || !view.isMember) return 'noVote';
    const { lengthMs = MIN_MASTER_LEASE_MS } = request;
    // After a restart, this node would not wait for so long a grant.
    if (lengthMs > leaseOf(topology).longestMs) return 'noVote';
    if (this.#bypassed.includes(id)) return 'bypassed';
    const isInSync = request.version > topology.version || view.isInSync(id);
    if (request.timeMs === 0 || !isInSync || id === this.#absentee) return 'refused';
    const end = { monotonicMs: clock.monotonicMs() + lengthMs, unixMs: request.timeMs + lengthMs };
    this.#recordGrant(id, { version: request.version, end });
    return 'granted';
  }

  /** Requests can overtake each other, and a late one must not lower the end or the version. */
  #recordGrant(id: string, grant: Grant): void {
    const known = this.#grants.get(id) ?? grant;
    const end = {
      monotonicMs: Math.max(known.end.monotonicMs, grant.end.monotonicMs),
      unixMs: Math.max(known.end.unixMs, grant.end.unixMs),
    };
    this.#grants.set(id, { version: Math.max(grant.version, known.version), end });
  }

  /**
   * Ends the grant to a demoted member early. The member has reported that all its threads use
   * topology `version`, in which it is demoted, so it no longer writes under that grant.
   */
  release(id: string, version: number): void {
    const { view } = this.#deps;
    if (version !== view.topology?.version || view.isInSync(id)) return;
    if (version > (this.#grants.get(id)?.version ?? 0)) this.#grants.delete(id);
  }

  /**
   * Whether this node's grants to demoted or bypassed members have ended, for a successor whose
   * wall clock shows `timeMs`. A grant must have ended on that clock too. Otherwise the successor's
   * first writes could get lower versions than the holder's last ones, and lose against them.
   */
  haveGrantsEnded(timeMs: number): boolean {
    const { view, clock, progress } = this.#deps;
    for (const [id, { end }] of this.#grants) {
      if (view.isInSync(id) && !this.#bypassed.includes(id)) continue;
      const endedForMs = clock.monotonicMs() - end.monotonicMs;
      // Two clocks within `--max-skew` of the median differ by at most twice that. After so long,
      // the grant has ended on the clock of every possible successor.
      if (endedForMs > 2 * progress.clocks.maxSkewMs) this.#grants.delete(id);
      else if (endedForMs < 0 || timeMs < end.unixMs) return false;
    }
    return true;
  }
}
