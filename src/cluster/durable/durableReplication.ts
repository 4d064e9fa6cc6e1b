/**
 * Replicates a node's durable databases; docs/internals/cluster.md has the protocol. It exists once
 * the cluster has such a database, and runs on the main thread. After each topology change:
 *
 *   all threads have it ─▶ a cut ─▶ the partitions that this node loses are delivered ─▶ settled
 *   the other nodes have settled ─▶ `Takeover` of those that it gains ─▶ `CatchUp` of their owners
 */
import { backoffMs } from '../../base/backoff.js';
import { coalesce } from '../../base/coalesce.js';
import * as field from '../../base/fieldCodec.js';
import { tryDecode } from '../../base/fields.js';
import { attempt, runTask } from '../../base/task.js';
import type { Timer } from '../../base/timers.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { Store } from '../../store/store.js';
import type { Topology } from '../../topology/topology.js';
import type { ClusterClear } from '../repair/clusterClear.js';
import { PHASE, SERVES } from '../replication/durableState.js';
import { Forwarder, type ForwarderDeps } from '../transport/forwarder.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import type { DurableContext } from './context.js';
import { CutReader } from './cutReader.js';
import { type DurableStatus, durableStatusOf } from './durableStatus.js';
import { Master } from './master.js';
import { clearRequests, restorationCodec } from './messages.js';
import { PartitionLogs } from './partitionLogs.js';
import { type ReplicaSet, replicaSetsOf } from './replicaSets.js';
import { Takeover } from './takeover.js';

export interface DurableReplicationDeps
  extends Omit<
      DurableContext,
      'logs' | 'arenas' | 'forwarder' | 'clears' | 'afterCut' | 'isUrgent'
    >,
    Pick<ForwarderDeps, 'credentials' | 'makeLink'> {
  readonly lane: { readonly index: number };
  readonly store: Pick<Store, 'openAllFeeds' | 'arenas'>;
  readonly clusterClear: Pick<ClusterClear, 'versions' | 'hasLocalClears'>;
  readonly rpc: Rpc;
  /** The lowest topology version in use by any thread of this node. */
  readonly topologyVersion: () => number;
}

/** This node's progress under one topology. Times are on the monotonic clock. */
interface Term {
  readonly topology: Topology;
  readonly databases: number;
  readonly sets: ReadonlyMap<number, ReplicaSet>;
  readonly distinctSets: readonly ReplicaSet[];
  /** Those of which this node is the master. */
  readonly own: ReadonlyMap<number, ReplicaSet>;
  readonly startMs: number;
  /** The first round that began after all threads had the topology. */
  firstRound: number | undefined;
  isSettled: boolean;
  /** Each has false while the question is under way, and true once the node has agreed. */
  readonly settledPeers: Map<string, boolean>;
  readonly promises: Map<string, boolean>;
  takeovers: number;
  /** Infinity while one is running. */
  takeoverAtMs: number;
}

const POLL_MS = 5;
const MAX_RETRY_MS = 250;
/** The longest wait for a previous master to deliver, unless it is a source. */
const HANDOVER_MS = 1_000;
const STALLED_MS = 2_000;
const URGENT_MS = 100;
const RPC_TIMEOUT_MS = 500;

/** Two terms with the same scheme put each key into the same partition. */
const schemeOf = ({ topology: { cluster, target }, databases }: Term): string =>
  `${cluster} ${databases} ${databases & (target.unsharded ?? 0)} ${target.ranges.length}`;

export class DurableReplication {
  readonly #deps: DurableReplicationDeps;
  readonly #context: DurableContext;
  readonly #forwarder: Forwarder;
  readonly #master: Master;
  readonly #feeds: readonly FeedReader[];
  readonly #stepSoon: () => void;
  #term: Term;
  /** The latest term that has settled. Its scheme is the reader's. */
  #settled: Term | undefined;
  #reader: CutReader;
  /** Partitions whose keys may have changed without an entry, so that their positions are void. */
  readonly #outdated = new Set<number>();
  #cutWaiters: (() => void)[] = [];
  #clears: Uint8Array | undefined;
  #down: readonly string[];
  #unsteadySinceMs: number | undefined;
  /** Looking at all partitions takes milliseconds, so it is done only after a change. */
  #reviewAtMs = 0;
  #urgentUntilMs = 0;
  #timer: Timer | undefined;
  #cutRetry: Timer | undefined;
  #isStopped = false;

  constructor(deps: DurableReplicationDeps) {
    this.#deps = deps;
    const { view, progress, timers, rpc, clusterClear } = deps;
    this.#stepSoon = coalesce(timers, () => this.#step());
    this.#forwarder = new Forwarder({ ...deps, self: () => view.self });
    this.#context = {
      ...deps,
      logs: new PartitionLogs(progress.durable.logMemory, deps.lane.index),
      arenas: deps.store.arenas.length,
      forwarder: this.#forwarder,
      clears: () => (this.#clears ??= clearRequests(clusterClear.versions, view.durable)),
      migrationRate: () => deps.migrationRate() / this.masters.length,
      isUrgent: () => this.isUrgent,
      afterCut: (callback) => {
        this.#cutWaiters.push(callback);
        this.#stepSoon();
      },
    };
    this.#master = new Master(this.#context, () => this.#reviewSoon());
    this.#feeds = deps.store.openAllFeeds('peers');
    this.#term = this.#createTerm();
    this.#reader = this.#createReader(0);
    this.#down = view.down;
    const runs = new Map<string, string>();
    this.#forwarder.onRun = (id, run) => {
      const follower = this.#master.followerOf(id);
      if ((runs.get(id) ?? run) !== run) follower.unlinkAll();
      runs.set(id, run);
      follower.retryNow();
      this.#reviewSoon();
    };
    this.#forwarder.setPeers(view.peers);
    view.onLiveness(() => this.#onLiveness());
    rpc.serve(RPC_TOPICS.durable, (from, body, reply) =>
      reply(Uint8Array.of(Number(this.#mayRestore(from, body)))),
    );
    this.#stepSoon();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#cutRetry?.cancel();
    for (const follower of this.#master.followers.values()) follower.unlinkAll();
    this.#forwarder.stop();
  }

  // The stream.

  /** The mask of the databases whose writes the fan-out must not send to this cluster. */
  get databases(): number {
    return (this.#settled?.databases ?? 0) & this.#term.databases;
  }

  /** Sends the writes that have been made. */
  pump(): void {
    if (this.#isStopped) return;
    if (this.#master.replicate(this.#reader)) {
      for (const waiter of this.#cutWaiters.splice(0)) waiter();
      return;
    }
    this.#cutRetry?.cancel();
    this.#cutRetry = this.#deps.timers.after(1, () => this.pump());
  }

  beforeRelease(feedIndex: number): void {
    this.#reader.readAll(feedIndex);
  }

  /** A request may be waiting for all owners, and not only for a quorum. */
  hurry(): void {
    this.#urgentUntilMs = this.#deps.clock.monotonicMs() + URGENT_MS;
  }

  get isUrgent(): boolean {
    const untilMs = Math.max(this.#urgentUntilMs, this.#term.startMs + HANDOVER_MS);
    return this.#deps.clock.monotonicMs() < untilMs;
  }

  get isSending(): boolean {
    return this.#master.isSending();
  }

  /** The latest round of which a peer has all durable writes that it owns. */
  deliveredRound(id: string): number {
    const { awaitedRound, missedRound } = this.#master.followerOf(id);
    return Math.min(this.#master.cutRound, awaitedRound - 1, missedRound - 1);
  }

  /** Whether all peers have the writes from before the latest topology. */
  get hasDeliveredEarlierTerms(): boolean {
    const { firstRound = Number.POSITIVE_INFINITY } = this.#term;
    return this.#deps.view.peerIds.every((id) => this.deliveredRound(id) >= firstRound);
  }

  #createReader(databases: number): CutReader {
    const { view, clock } = this.#deps;
    const master = this.#master;
    return new CutReader({
      clock,
      feeds: this.#feeds,
      topology: this.#term.topology,
      databases,
      // Merges at a master come from a restore, a remote cluster or a rollback.
      accepts: (partition, { fromPeer, memory, keyAt, valueAt }) =>
        master.sets.has(partition) || (!fromPeer && view.isDurable(memory, keyAt, valueAt)),
      onClear: () => {
        this.#clears = undefined;
      },
    });
  }

  // Topology changes.

  #createTerm(): Term {
    const { view, clock } = this.#deps;
    const topology = view.topology as Topology;
    const sets = replicaSetsOf(topology, view.durable);
    return {
      topology,
      databases: view.durable,
      sets,
      distinctSets: [...new Set(sets.values())],
      own: new Map([...sets].filter(([, { master }]) => master === view.self)),
      startMs: clock.monotonicMs(),
      firstRound: undefined,
      isSettled: false,
      settledPeers: new Map(),
      promises: new Map(),
      takeovers: 0,
      takeoverAtMs: 0,
    };
  }

  /** Must be called before any other thread has the topology. */
  onTopology(): void {
    const { view, progress } = this.#deps;
    const before = this.#term;
    const term = this.#createTerm();
    this.#term = term;
    progress.durable.settledVersion = 0;
    // Another node may have been the master in a version that this one has not seen.
    const isNext = term.topology.version === before.topology.version + 1;
    this.#master.retain(isNext && schemeOf(term) === schemeOf(before) ? term.own : new Map());
    const hasSameKeys =
      term.databases === before.databases && term.topology.cluster === before.topology.cluster;
    for (const [partition, { owners }] of term.sets) {
      const wasOwner = hasSameKeys && before.sets.get(partition)?.owners.includes(view.self);
      if (!wasOwner && owners.includes(view.self)) this.#outdated.add(partition);
    }
    this.#forwarder.setPeers(view.peers);
    this.#clears = undefined;
    this.#unsteadySinceMs = undefined;
    this.#publish(term.startMs);
    this.#reviewSoon();
  }

  /** Fails the batch for a node that is declared dead, and spares one that returns the backoff. */
  #onLiveness(): void {
    const { view } = this.#deps;
    const changed = view.peers.filter(({ id }) => view.isAlive(id) === this.#down.includes(id));
    this.#down = view.down;
    for (const member of this.#isStopped ? [] : changed) {
      const { id } = member;
      if (!view.isAlive(id)) this.#master.followers.get(id)?.unlinkAll();
      if (!view.isAlive(id) || !this.#forwarder.canReach(member)) this.#forwarder.reconnect(id);
      this.#reviewSoon();
    }
  }

  #reviewSoon(): void {
    this.#reviewAtMs = 0;
    this.#stepSoon();
  }

  /** Does all that is due, and schedules itself for whatever no event announces. */
  #step(): void {
    if (this.#isStopped) return;
    const { clock, timers, progress, view, clusterClear, topologyVersion } = this.#deps;
    const term = this.#term;
    const nowMs = clock.monotonicMs();
    const { version } = term.topology;
    if (view.isMember && topologyVersion() === version) term.firstRound ??= progress.round + 1;
    this.pump();
    if (!term.isSettled) this.#settle(term);
    // Until its own clears have ended, this node would reject a master's older keys.
    const isOpen = term.isSettled && !clusterClear.hasLocalClears;
    if (isOpen) progress.durable.settledVersion = version;
    if (term.isSettled && nowMs >= term.takeoverAtMs) this.#takeOver(term, nowMs);
    this.#master.abandonOverdue();
    if (nowMs >= this.#reviewAtMs) {
      this.#reviewAtMs = this.#master.catchUp(nowMs);
      this.#publish(nowMs);
    }
    let delayMs = this.#reviewAtMs - nowMs;
    if (this.#unsteadySinceMs !== undefined || !isOpen) {
      const ageMs = nowMs - (this.#unsteadySinceMs ?? term.startMs);
      delayMs = Math.min(delayMs, MAX_RETRY_MS, POLL_MS + ageMs / 4);
    }
    this.#timer?.cancel();
    if (Number.isFinite(delayMs))
      this.#timer = timers.after(Math.ceil(delayMs), () => this.#step()).unref();
  }

  #settle(term: Term): void {
    const master = this.#master;
    const { firstRound = Number.POSITIVE_INFINITY } = term;
    if (master.cutRound < firstRound) return;
    if (master.draining.size > 0 && master.isSending(firstRound)) return;
    master.release();
    for (const partition of this.#outdated) this.#context.logs.reset(partition);
    this.#outdated.clear();
    if (this.#settled === undefined || schemeOf(this.#settled) !== schemeOf(term))
      this.#reader = this.#createReader(term.databases);
    this.#settled = term;
    term.isSettled = true;
    this.#reviewAtMs = 0;
  }

  #takeOver(term: Term, nowMs: number): void {
    const { view, clock } = this.#deps;
    const master = this.#master;
    if (master.sets.size === term.own.size) return;
    if (nowMs < term.startMs + HANDOVER_MS && !this.#havePeersSettled(term)) return;
    const isDue = ([partition, { sources }]: [number, ReplicaSet]): boolean =>
      !master.sets.has(partition) && sources.every((id) => view.isAlive(id));
    const sets = new Map([...term.own].filter(isDue));
    if (sets.size === 0) return;
    term.takeoverAtMs = Number.POSITIVE_INFINITY;
    const takeover = new Takeover(this.#context, {
      sets,
      followerOf: master.followerOf,
      shouldContinue: () => this.#term === term && !this.#isStopped,
      onTakenOver: (partition) => master.sets.set(partition, sets.get(partition) as ReplicaSet),
    });
    runTask(attempt(takeover.run()), () => {
      const delayMs = backoffMs(term.takeovers++, POLL_MS, MAX_RETRY_MS);
      term.takeoverAtMs = clock.monotonicMs() + delayMs;
      this.#reviewSoon();
    });
  }

  /** An earlier claim would be safe, but would fail the last requests of a planned hand-over. */
  #havePeersSettled({ settledPeers }: Term): boolean {
    return askAll(settledPeers, this.#deps.view.livePeerIds, (id, answer) =>
      runTask(this.#master.followerOf(id).claim([]), (reply) => {
        answer(reply !== undefined);
        if (reply !== undefined) this.#stepSoon();
      }),
    );
  }

  /** Tells the threads what they may serve. */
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
    if (hasChanged) progress.invalidateRoutes();
    if (phase === PHASE.changing) this.#reviewAtMs = Math.min(this.#reviewAtMs, stalledAtMs);
  }

  // The consent to restorations and to the end of a migration.

  /** Whether this demoted node may be restored. Asks the masters, so call it only to do that. */
  hasCaughtUp(): boolean {
    const { view, progress, rpc } = this.#deps;
    const { topology, distinctSets, promises } = this.#term;
    const joined = distinctSets.filter((set) => becomesSource(set, view.self));
    const request = field.encode(restorationCodec, { ...topology, runId: progress.runId });
    return askAll(
      promises,
      joined.map(({ master }) => master),
      (id, answer) =>
        rpc.request(id, RPC_TOPICS.durable, request, RPC_TIMEOUT_MS, (body) =>
          answer(body?.[0] === 1),
        ),
    );
  }

  #mayRestore(id: string, body: Uint8Array): boolean {
    const { topology, own, isSettled } = this.#term;
    const request = tryDecode(() => field.decode(restorationCodec, body));
    if (request?.cluster !== topology.cluster || request.version !== topology.version) return false;
    if (!isSettled || request.runId !== this.#forwarder.runOf(id)) return false;
    for (const [partition, set] of own)
      if (becomesSource(set, id) && !this.#master.has(id, partition)) return false;
    return this.#master.promise((set) => {
      if (!becomesSource(set, id)) return { sources: [], quorum: set.quorum };
      return { sources: [id], quorum: set.needsAll ? { voters: [id], size: 1 } : set.quorum };
    });
  }

  /** Whether writes would stop if this node were demoted before another that is catching up. */
  get awaitsRestoration(): boolean {
    const { view } = this.#deps;
    const isReturning = (id: string): boolean =>
      !view.isInSync(id) && view.isAlive(id) && !view.isStopping(id);
    return this.#term.distinctSets.some(
      ({ owners, quorum, hasSpare }) =>
        !hasSpare && quorum.voters.includes(view.self) && owners.some(isReturning),
    );
  }

  /** The nodes that must agree to the end of a migration. */
  get masters(): string[] {
    return [...new Set(this.#term.distinctSets.map(({ master }) => master))];
  }

  /** Whether the target owners have all partitions of which this node is the master. */
  mayCommitMigration(): boolean {
    const { own, isSettled, topology } = this.#term;
    if (topology.previous === undefined || own.size === 0) return true;
    if (!isSettled || this.#master.sets.size < own.size) return false;
    return this.#master.promise(({ target }) => target);
  }

  status(): DurableStatus {
    return durableStatusOf(this.#deps, this.#master, this.#term.own);
  }
}

/** The restoration of an owner that is a source already leaves the sources as they are. */
function becomesSource({ owners, sources }: ReplicaSet, id: string): boolean {
  return owners.includes(id) && !sources.includes(id);
}

/** Whether all `ids` have agreed. Asks those that have not, unless a question is under way. */
function askAll(
  answers: Map<string, boolean>,
  ids: readonly string[],
  ask: (id: string, answer: (agrees: boolean) => void) => void,
): boolean {
  for (const id of ids) {
    if (answers.has(id)) continue;
    answers.set(id, false);
    ask(id, (agrees) => (agrees ? answers.set(id, true) : answers.delete(id)));
  }
  return ids.every((id) => answers.get(id));
}
