/**
 * Replicates a node's durable databases; docs/internals/cluster.md has the protocol. This class
 * exists once the cluster has such a database, and runs on the main thread. It drives `Master`
 * through each topology change, in these steps:
 *
 *   all threads have it ─▶ a cut ─▶ the partitions that this node loses are delivered ─▶ settled
 *   the other nodes have settled ─▶ `Takeover` of those that it gains ─▶ `CatchUp` of their owners
 *
 * A node has *settled* when it has given up the partitions of which it is no longer the master.
 */
import { backoffMs } from '../../base/backoff.js';
import { coalesce } from '../../base/coalesce.js';
import { SLOTS } from '../../base/slot.js';
import { attempt, runTask, type Task } from '../../base/task.js';
import type { Timer } from '../../base/timers.js';
import {
  CONDITION,
  type Position,
  type PositionTable,
  UNKNOWN,
} from '../../persistence/wal/positionTable.js';
import { changeSequence } from '../../store/consistentCut.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { StoreLane } from '../../store/lane.js';
import type { Store } from '../../store/store.js';
import { mayTakeOver, type ReplicaSet, replicaSetsOf } from '../../topology/replicaSets.js';
import { membersOf, type Topology } from '../../topology/topology.js';
import { topologyDigest } from '../../topology/topologyCodec.js';
import { versionsOf } from '../../topology/versions.js';
import type { ClusterClear } from '../repair/clusterClear.js';
import { PHASE, SERVES } from '../shared/durableState.js';
import { Forwarder, type ForwarderDeps } from '../transport/forwarder.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import type { DurableContext } from './context.js';
import { CutReader } from './cutReader.js';
import { Delegator } from './delegator.js';
import { type DurableStatus, durableStatusOf, type TermState } from './durableStatus.js';
import { Master, QUORUM_WAIT_MS } from './master.js';
import { type ConsentTerm, MasterConsent } from './masterConsent.js';
import { PartitionLogs } from './partitionLogs.js';
import { StampExchange, type StampExchangeDeps } from './stampExchange.js';
import { firstTermOf, Takeover } from './takeover.js';
import { askAll } from './unanimousVote.js';

export interface DurableReplicationDeps
  extends Omit<
      DurableContext,
      'logs' | 'arenas' | 'forwarder' | 'clears' | 'afterCut' | 'isUrgent'
    >,
    Pick<StampExchangeDeps, 'stamps'>,
    Pick<ForwarderDeps, 'credentials' | 'makeLink'> {
  readonly lane: Pick<StoreLane, 'index' | 'arenaLanes'>;
  readonly positions: PositionTable;
  /**
   * The last topology without a durable database. Undefined if this node has started in a topology
   * that already had one.
   */
  readonly earlierTopology: Topology | undefined;
  readonly store: Pick<Store, 'openAllFeeds' | 'arenas'>;
  readonly clusterClear: Pick<ClusterClear, 'versions' | 'hasLocalClears'>;
  readonly rpc: Rpc;
  readonly hasUnsavedTopology: () => boolean;
  /** The lowest topology version in use by any thread of this node. */
  readonly topologyVersion: () => number;
}

/**
 * This node's progress under one topology version, which is not the term of a position. Times are
 * on the monotonic clock.
 */
interface Term extends TermState, ConsentTerm {
  readonly digest: string;
  readonly databases: number;
  readonly sets: ReadonlyMap<number, ReplicaSet>;
  readonly startMs: number;
  /** The first round that began after all threads had the topology. */
  firstRound: number | undefined;
  isSettled: boolean;
  /** See `TakeoverOptions`. It holds until this node has taken over all of its partitions. */
  hasNewKeys: boolean;
  /** The nodes from which this one gains partitions. */
  predecessors: Set<string>;
  /** Whether each peer has settled; see `askAll`. */
  readonly settledPeers: Map<string, boolean>;
  takeovers: number;
  /** When the next takeover may start. Infinity while one is running. */
  takeoverAtMs: number;
}

const POLL_MS = 5;
const MAX_RETRY_MS = 250;
/** A successor waits this long for all peers, and longer only in a planned hand-over. */
const HANDOVER_MS = 1_000;
/** A node is ready after this time even if a durable database takes no writes. */
const START_MS = 10_000;
/** After this long without taking writes, a master refuses requests instead of delaying them. */
const STALLED_MS = 2_000;
/** How long a call of `hurry` has an effect. */
const URGENT_MS = 100;
/** Every release that supports this cluster version lists its durable databases in the topology. */
const LISTS_DURABLE_SINCE = 3;

/**
 * Identifies how keys are divided into partitions. Two terms with the same scheme put each key into
 * the same partition, so a master can go on from one to the other without a takeover.
 */
function schemeOf(term: Term): string {
  const { cluster, target } = term.topology;
  return `${cluster} ${term.databases} ${unshardedIn(term)} ${target.ranges.length}`;
}

const unshardedIn = ({ topology, databases }: Term): number =>
  databases & (topology.target.unsharded ?? 0);

export class DurableReplication {
  readonly consent: MasterConsent;
  readonly #deps: DurableReplicationDeps;
  readonly #context: DurableContext;
  readonly #forwarder: Forwarder;
  readonly #master: Master;
  readonly #delegator: Delegator;
  readonly #stamps: StampExchange;
  /** The peers with which this node has exchanged stamps since its start; see `askAll`. */
  readonly #checkedPeers = new Map<string, boolean>();
  readonly #feeds: readonly FeedReader[];
  readonly #stepSoon: () => void;
  readonly #firstTopology: Topology;
  #term: Term;
  /** The latest term that has settled. `#reader` divides the records by this term's scheme. */
  #settled: Term | undefined;
  #reader: CutReader;
  /**
   * The partitions that have become durable since the last settled term, and the positions at which
   * they start. Settling stores those positions.
   */
  readonly #origins = new Map<number, Position>();
  /**
   * The topology version in which this node has started, if `#mayHaveForgotten` holds. The node
   * then takes nothing over in that version, but proposes to end it.
   */
  #doubtfulVersion: number | undefined;
  #cutWaiters: (() => void)[] = [];
  #down: readonly string[];
  #unsteadySinceMs: number | undefined;
  /**
   * When `#step` next looks for lagging followers and publishes what is served. That visits all
   * partitions and takes milliseconds, so it is done only after a change.
   */
  #reviewAtMs = 0;
  #urgentUntilMs = 0;
  #timer: Timer | undefined;
  #cutRetry: Timer | undefined;
  #isStopped = false;

  constructor(deps: DurableReplicationDeps) {
    this.#deps = deps;
    const { view, progress, timers, rpc } = deps;
    this.#stepSoon = coalesce(timers, () => this.#step());
    const isBusy = (id: string): boolean => deps.progress.peers.isBusy(id, view.self);
    this.#forwarder = new Forwarder({ ...deps, self: () => view.self, isBusy });
    this.#context = {
      ...deps,
      logs: new PartitionLogs(progress.durable.logMemory, deps.positions, deps.lane),
      arenas: deps.store.arenas.length,
      forwarder: this.#forwarder,
      clears: () => this.#reader.clears,
      migrationRate: () => deps.migrationRate() / this.consent.masters.length,
      isUrgent: () => this.isUrgent,
      afterCut: (callback) => {
        this.#cutWaiters.push(callback);
        this.#stepSoon();
      },
    };
    this.#master = new Master(this.#context, {
      onChange: () => this.#reviewSoon(),
      onAck: () => this.#delegator.delegateIfAtRest(),
      mayDefer: () => !this.#delegator.isSteady,
    });
    const term = (): Term => this.#term;
    this.consent = new MasterConsent({ ...deps, forwarder: this.#forwarder, term }, this.#master);
    this.#feeds = deps.store.openAllFeeds('peers');
    const stream = { master: this.#master, feeds: this.#feeds, reader: () => this.#reader };
    this.#delegator = new Delegator({ ...deps, ...stream });
    this.#term = this.#createTerm();
    this.#firstTopology = this.#term.topology;
    const { earlierTopology } = deps;
    progress.durable.isStarting = earlierTopology === undefined;
    if (earlierTopology !== undefined) this.#noteOrigins(earlierTopology, new Map());
    else if (this.#mayHaveForgotten()) this.#doubtfulVersion = this.#term.topology.version;
    this.#reader = this.#createReader(0);
    this.#stamps = this.#createStamps();
    this.#down = view.down;
    const runs = new Map<string, string>();
    this.#forwarder.onRun = (id, run) => {
      const follower = this.#master.followerOf(id);
      if ((runs.get(id) ?? run) !== run) follower.unlinkAll();
      if (runs.get(id) !== run) runTask(this.#stamps.exchange(id));
      runs.set(id, run);
      follower.retryNow();
      this.#reviewSoon();
    };
    this.#forwarder.setPeers(view.peers);
    view.onLiveness(() => this.#onLiveness());
    rpc.serve(RPC_TOPICS.durable, (from, body, reply) => {
      if (this.#stamps.serve(from, body, reply)) return;
      reply(Uint8Array.of(Number(this.consent.mayRestore(from, body))));
    });
    this.#stepSoon();
  }

  #createStamps(): StampExchange {
    const { version } = this.#term.topology;
    return new StampExchange({
      ...this.#deps,
      logs: this.#context.logs,
      runId: this.#deps.progress.runId,
      topologyDigest: () => this.#term.digest,
      changeSequence: () => changeSequence(this.#feeds),
      onOutdated: () => {
        if (this.#mayHaveForgotten()) this.#doubtfulVersion = version;
      },
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#delegator.isSteady = false;
    this.#timer?.cancel();
    this.#cutRetry?.cancel();
    for (const follower of this.#master.followers.values()) follower.unlinkAll();
    this.#stamps.stop();
    this.#forwarder.stop();
  }

  // The stream.

  /**
   * The mask of the databases that this class replicates. The cache's fan-out must not also send
   * their writes to the members of this cluster.
   */
  get databases(): number {
    return (this.#settled?.databases ?? 0) & this.#term.databases;
  }

  /**
   * Takes a cut and sends the writes before it, or has the thread do so that is sending already. If
   * no cut is possible now, it retries in 1 ms.
   */
  pump(): void {
    if (this.#isStopped) return;
    this.#deps.progress.delegation.isUrgent = this.isUrgent;
    if (this.#delegator.requestCut()) return;
    if (this.#delegator.cut()) {
      for (const waiter of this.#cutWaiters.splice(0)) waiter();
      this.#delegator.delegateIfAtRest();
      return;
    }
    this.#cutRetry?.cancel();
    this.#cutRetry = this.#deps.timers.after(1, () => this.pump());
  }

  /**
   * The fan-out calls this before it releases the records of a feed; see `CutReader`. Returns the
   * position from which they must be kept, if there is one.
   */
  beforeRelease(feedIndex: number): number | undefined {
    if (this.#delegator.isDelegated) return this.#deps.progress.delegation.positionOf(feedIndex);
    this.#reader.readAll(feedIndex);
    return undefined;
  }

  /**
   * Reports that a request may be waiting for all owners. The followers that a quorum does not need
   * then get their entries sooner; see `Follower.defer`.
   */
  hurry(): void {
    this.#urgentUntilMs = this.#deps.clock.monotonicMs() + URGENT_MS;
  }

  get isUrgent(): boolean {
    const untilMs = Math.max(this.#urgentUntilMs, this.#term.startMs + HANDOVER_MS);
    return this.#deps.clock.monotonicMs() < untilMs;
  }

  get isSending(): boolean {
    return this.#delegator.isSending;
  }

  /** The latest round up to which a peer has all writes of the durable partitions that it owns. */
  deliveredRound(id: string): number {
    return this.#delegator.deliveredRound(this.#master.followerOf(id));
  }

  /** Whether all peers have the writes from before the latest topology. */
  get hasDeliveredEarlierTerms(): boolean {
    const { firstRound = Number.POSITIVE_INFINITY } = this.#term;
    return this.#deps.view.peerIds.every((id) => this.deliveredRound(id) >= firstRound);
  }

  #createReader(databases: number): CutReader {
    return new CutReader({
      ...this.#deps,
      feeds: this.#feeds,
      topology: this.#term.topology,
      databases,
      sets: this.#master.sets,
      clearVersions: () => this.#deps.clusterClear.versions,
    });
  }

  // Topology changes.

  #createTerm(): Term {
    const { view, clock } = this.#deps;
    const topology = view.topology as Topology;
    const sets = replicaSetsOf(topology, view.durable);
    return {
      topology,
      digest: topologyDigest(topology),
      databases: view.durable,
      sets,
      distinctSets: [...new Set(sets.values())],
      own: new Map([...sets].filter(([, { master }]) => master === view.self)),
      startMs: clock.monotonicMs(),
      firstRound: undefined,
      isSettled: false,
      hasNewKeys: false,
      predecessors: new Set(),
      settledPeers: new Map(),
      promises: new Map(),
      takeovers: 0,
      answered: new Set(),
      isTooLarge: false,
      takeoverAtMs: 0,
    };
  }

  /**
   * Begins the term of a new topology. Call it before any other thread gets that topology, so that
   * no thread routes by it while the partitions that this node loses still count as served.
   */
  onTopology(): void {
    const { view, progress } = this.#deps;
    this.#delegator.isSteady = false;
    const before = this.#term;
    const term = this.#createTerm();
    this.#term = term;
    progress.durable.settledVersion = 0;
    // After a skipped version this node keeps no partition, because another node may have been the
    // master in between. It has to take them all over again.
    const isNext = term.topology.version === before.topology.version + 1;
    const isSharded = (unshardedIn(before) & ~unshardedIn(term) & term.databases) !== 0;
    term.hasNewKeys = isSharded || (before.hasNewKeys && this.#master.sets.size < before.own.size);
    if (this.#master.sets.size < before.own.size) term.predecessors = before.predecessors;
    for (const it of term.own.keys())
      term.predecessors.add(before.sets.get(it)?.master ?? view.self);
    this.#master.retain(isNext && schemeOf(term) === schemeOf(before) ? term.own : new Map());
    if (term.databases !== before.databases || isSharded)
      this.#noteOrigins(before.topology, before.sets);
    this.#forwarder.setPeers(view.peers);
    this.#unsteadySinceMs = undefined;
    this.#publish(term.startMs);
    this.#reviewSoon();
  }

  /**
   * Chooses the starting positions of the partitions that were not durable under `before`. No
   * durable write to them has been acknowledged, so the copy of a member that holds one counts as
   * complete. Its term is that of `before`, which ranks it above any position that is left from an
   * earlier time when the partition was durable.
   *
   * The exception is a topology from an early release, which had durable databases without listing
   * them. Any one copy may then be alone with a write, so the takeover must hear from all owners.
   */
  #noteOrigins(before: Topology, durable: ReadonlyMap<number, ReplicaSet>): void {
    const { self, instanceId } = this.#deps.view;
    const { topology, sets } = this.#term;
    const member = membersOf(before).find((it) => it.instanceId === instanceId);
    const isKnown = member !== undefined && before.cluster === topology.cluster;
    const isEarly = isKnown && versionsOf(member).highest < LISTS_DURABLE_SINCE;
    const condition = isEarly ? CONDITION.truncated : CONDITION.complete;
    const origin = { ...UNKNOWN, term: firstTermOf(before), condition };
    for (const [partition, { holders }] of sets) {
      if (durable.has(partition)) continue;
      this.#origins.set(partition, isKnown && holders.owners.includes(self) ? origin : UNKNOWN);
    }
  }

  /**
   * Whether this node may have made a commitment in this topology before it restarted, and has
   * forgotten it. That can be a promise (`Master.promise`), which is kept only in memory. It can
   * also be a term that the node's log has lost, and that a takeover might not hear of from the
   * majority that answers. Ending the topology version voids both.
   *
   * A cluster of two cannot always end a version. It need not, because each of its changes involves
   * both members.
   */
  #mayHaveForgotten(): boolean {
    const { topology, own } = this.#term;
    if (topology.target.members.length <= 2) return false;
    return [...own].some(([partition, { holders }]) => {
      const { owners, inSync, needsAll } = holders;
      if (topology.previous !== undefined || (needsAll && inSync.length < owners.length))
        return true;
      const { condition } = this.#deps.positions.get(partition);
      return owners.length > 3 && condition !== CONDITION.complete;
    });
  }

  /**
   * Reacts to the verdicts of gossip. The batch in flight to a dead peer fails now, and not at its
   * timeout. A peer that returns is connected to at once, without waiting for the link's backoff.
   */
  #onLiveness(): void {
    const { view } = this.#deps;
    const changed = view.peers.filter(({ id }) => view.isAlive(id) === this.#down.includes(id));
    this.#down = view.down;
    if (this.#deps.progress.durable.isStarting) this.#stepSoon();
    for (const member of this.#isStopped ? [] : changed) {
      const { id } = member;
      if (!view.isAlive(id)) this.#master.followers.get(id)?.unlinkAll();
      if (!view.isAlive(id) || !this.#forwarder.canReach(member)) this.#forwarder.reconnect(id);
      this.#reviewSoon();
    }
  }

  #reviewSoon(): void {
    this.#delegator.isSteady = false;
    this.#reviewAtMs = 0;
    this.#stepSoon();
  }

  /**
   * Advances the current term: settles, takes partitions over, starts catch-ups and publishes the
   * result. It then sets a timer, because some of its conditions change without an event.
   */
  #step(): void {
    if (this.#isStopped) return;
    const { clock, timers, progress, view, clusterClear, topologyVersion } = this.#deps;
    const term = this.#term;
    const nowMs = clock.monotonicMs();
    const { version } = term.topology;
    if (view.isMember && topologyVersion() === version) term.firstRound ??= progress.round + 1;
    this.pump();
    if (!term.isSettled) this.#settle(term);
    // Claims wait until the topology is saved. Otherwise this node could restart in an earlier one,
    // and would then accept the deposed master again.
    const mayClaim = term.isSettled && !this.#deps.hasUnsavedTopology();
    // Clears from before this node joined would make its store reject a master's older keys, so it
    // accepts no claim until those clears have ended.
    const isOpen = mayClaim && !clusterClear.hasLocalClears;
    if (isOpen) progress.durable.settledVersion = version;
    if (mayClaim && nowMs >= term.takeoverAtMs) this.#takeOver(term, nowMs);
    this.#master.abandonOverdue();
    // A thread that is still cutting has kept `pump` from recalling the stream.
    if (nowMs >= this.#reviewAtMs && !this.#delegator.isDelegated) {
      this.#reviewAtMs = this.#master.catchUp(nowMs);
      this.#publish(nowMs);
    }
    const isServing = this.#unsteadySinceMs === undefined && view.isSettled && isOpen;
    if (!view.isDemoted && (isServing || nowMs >= term.startMs + START_MS))
      progress.durable.isStarting = false;
    this.#delegator.isSteady = isOpen && nowMs < this.#reviewAtMs && this.#isSteady(term);
    let delayMs = Math.max(1, this.#reviewAtMs - nowMs);
    if (this.#unsteadySinceMs !== undefined || !isOpen) {
      const ageMs = nowMs - (this.#unsteadySinceMs ?? term.startMs);
      delayMs = Math.min(delayMs, MAX_RETRY_MS, POLL_MS + ageMs / 4);
    }
    this.#timer?.cancel();
    if (Number.isFinite(delayMs))
      this.#timer = timers.after(Math.ceil(delayMs), () => this.#step()).unref();
  }

  /** Whether nothing but entries is due. A migration or a demoted owner may need a promise. */
  #isSteady({ topology, own, distinctSets }: Term): boolean {
    const { view, progress } = this.#deps;
    const isInSync = ({ master, owners, holders }: ReplicaSet): boolean =>
      master !== view.self || holders.inSync.length === owners.length;
    const master = this.#master;
    if (own.size === 0 || master.sets.size < own.size || master.hasLaggingOwners) return false;
    return progress.shares.isOpen && !topology.previous && distinctSets.every(isInSync);
  }

  /**
   * Gives up the partitions that this node has lost. It first waits for a cut after all threads
   * have the topology, which has the last writes to them, and for the delivery of those writes.
   */
  #settle(term: Term): void {
    const master = this.#master;
    const { firstRound = Number.POSITIVE_INFINITY } = term;
    if (master.cutRound < firstRound) return;
    if (master.draining.size > 0 && master.isSending(firstRound)) return;
    master.release();
    this.#context.logs.change(() => this.#adaptPositions(term));
    if (this.#settled === undefined || schemeOf(this.#settled) !== schemeOf(term))
      this.#reader = this.#createReader(term.databases);
    this.#settled = term;
    term.isSettled = true;
    this.#reviewAtMs = 0;
  }

  /** Voids the positions that belong to another cluster, or to keys that are not durable now. */
  #adaptPositions({ topology, sets }: Term): void {
    const { logs } = this.#context;
    const { positions } = logs;
    const isSameCluster = positions.cluster === topology.cluster;
    this.#voidPositions((partition) => !isSameCluster || !sets.has(partition));
    positions.cluster = topology.cluster;
    for (const [partition, origin] of this.#origins)
      if (sets.has(partition)) logs.reset(partition, origin);
    if (!isSameCluster || this.#origins.size > 0) positions.ranges = topology.target.ranges.length;
    this.#origins.clear();
  }

  #voidPositions(isVoid: (partition: number) => boolean): void {
    const { logs } = this.#context;
    for (let partition = 0; partition < SLOTS; partition++)
      if (!logs.positions.isEmpty(partition) && isVoid(partition)) logs.reset(partition, UNKNOWN);
  }

  /**
   * Voids the positions of the partitions that this node no longer owns. Call it before a cleanup
   * drops their keys, or the positions would stand for keys that are gone. Returns false, and does
   * nothing, until the term has settled, because the node may still need the keys.
   */
  voidUnownedPositions(): boolean {
    const { sets, isSettled } = this.#term;
    const isUnowned = (it: number): boolean => !sets.get(it)?.owners.includes(this.#deps.view.self);
    if (isSettled) this.#context.logs.change(() => this.#voidPositions(isUnowned));
    return isSettled;
  }

  #takeOver(term: Term, nowMs: number): void {
    const { view, clock, propose } = this.#deps;
    const { topology } = term;
    const master = this.#master;
    if (master.sets.size === term.own.size) return;
    if (topology.version === this.#doubtfulVersion) {
      term.takeoverAtMs = Number.POSITIVE_INFINITY;
      propose({ kind: 'advance', version: topology.version });
      return;
    }
    const ageMs = nowMs - term.startMs;
    const isEarly = ageMs < HANDOVER_MS;
    // No request waits longer for this, because the hand-over needs these nodes' writes anyway.
    const isHandingOver = (id: string): boolean =>
      term.predecessors.has(id) && (view.isInSync(id) || view.isStopping(id));
    const awaited = view.livePeerIds.filter((id) => isEarly || isHandingOver(id));
    if (ageMs < QUORUM_WAIT_MS && !this.#haveSettled(term, awaited)) return;
    if (isEarly && !this.#havePeersChecked()) return;
    const isAlive = (id: string): boolean => view.isAlive(id);
    const isDue = ([partition, { holders }]: [number, ReplicaSet]): boolean =>
      !master.sets.has(partition) && mayTakeOver(holders, isAlive, isAlive);
    const sets = new Map([...term.own].filter(isDue));
    if (sets.size === 0) return;
    term.takeoverAtMs = Number.POSITIVE_INFINITY;
    const takeover = new Takeover(this.#context, {
      topology,
      sets,
      followerOf: master.followerOf,
      digest: term.digest,
      hasNewKeys: term.hasNewKeys,
      firstTopology: this.#firstTopology,
      stamps: this.#stamps,
      shouldContinue: () => this.#term === term && !this.#isStopped,
      onTakenOver: (takenOver) => master.add(takenOver),
    });
    runTask(attempt(takeover.run()), () => {
      term.answered = takeover.answered;
      term.isTooLarge = takeover.isTooLarge;
      const delayMs = backoffMs(term.takeovers++, POLL_MS, MAX_RETRY_MS);
      term.takeoverAtMs = clock.monotonicMs() + delayMs;
      this.#reviewSoon();
    });
  }

  /**
   * Whether these peers have settled, which it asks them with an empty claim. Taking over
   * earlier would be safe. But the claim would make the followers refuse the previous master's last
   * entries, and so fail the last requests of a planned hand-over.
   */
  #haveSettled({ settledPeers }: Term, ids: readonly string[]): boolean {
    return this.#haveAnswered(ids, settledPeers, (id) => this.#master.followerOf(id).claim([]));
  }

  /**
   * Whether all live peers have checked this node's data directory. A takeover asks only the other
   * owners, and one of two may need none.
   */
  #havePeersChecked(): boolean {
    const { livePeerIds } = this.#deps.view;
    return this.#haveAnswered(livePeerIds, this.#checkedPeers, (id) => this.#stamps.exchange(id));
  }

  #haveAnswered(
    ids: readonly string[],
    answers: Map<string, boolean>,
    ask: (id: string) => Task<unknown>,
  ): boolean {
    return askAll(answers, ids, (id, answer) =>
      runTask(ask(id), (reply) => {
        answer(reply !== undefined);
        if (reply !== undefined) this.#stepSoon();
      }),
    );
  }

  /** Tells the I/O threads, through shared memory, which requests each partition can serve. */
  #publish(nowMs: number): void {
    const { progress } = this.#deps;
    const { durable } = progress;
    let isSteady = true;
    let hasChanged = false;
    for (const partition of [...this.#term.own.keys(), ...this.#master.draining]) {
      const level = this.#master.serves(partition);
      isSteady &&= level === SERVES.writes;
      hasChanged ||= level !== durable.serves(partition);
      durable.setServes(partition, level);
    }
    this.#unsteadySinceMs = isSteady ? undefined : (this.#unsteadySinceMs ?? nowMs);
    const stalledAtMs = (this.#unsteadySinceMs ?? nowMs) + STALLED_MS;
    const phase = isSteady ? PHASE.steady : nowMs >= stalledAtMs ? PHASE.stalled : PHASE.changing;
    hasChanged ||= phase !== durable.phase;
    durable.phase = phase;
    if (hasChanged) progress.peers.invalidateRoutes();
    if (phase === PHASE.changing) this.#reviewAtMs = Math.min(this.#reviewAtMs, stalledAtMs);
  }

  status(): DurableStatus {
    return durableStatusOf(this.#deps, this.#master, this.#term);
  }
}
