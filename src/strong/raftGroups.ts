/**
 * The Raft groups of one node. Keeps a replica for each shard of the topology, ticks them, connects
 * them to the storage and the other nodes, and has each leader move its group towards the voters
 * that the topology wants. It runs on the main thread, and does its I/O once per event loop tick.
 *
 * A group whose voters are all idle is *quiescent*, as in CockroachDB: it is not ticked, and the
 * links and gossip stand in for its heartbeats. Raft's safety does not depend on ticks.
 *
 * A node stops being idle when it gets a request, a Raft message or a new topology, and when its
 * link to a voter fails or gossip suspects one. Every Raft request repeats the sender's state, so a
 * lost announcement costs at most an election.
 */
import type { Logger } from '../base/logger.js';
import type { Runtime } from '../base/runtime.js';
import type { Timer } from '../base/timers.js';
import type { Forwarder } from '../cluster/transport/forwarder.js';
import { nodeOfRaftId, raftIdOf, wantedVoters } from '../topology/shards.js';
import { type Member, membersOf, type Topology } from '../topology/topology.js';
import type { ClusterView } from '../topology/view.js';
import { type GroupView, nextConfiguration, nextLeader } from './membership.js';
import { ELECTION_TICKS, type Role } from './raft/raft.js';
import { initialState } from './raft/types.js';
import { Replica, type ReplicaDeps } from './replica.js';
import { inheritedState, isSelfContained, replay } from './savedReplicas.js';
import type { SavedReplica } from './storage.js';
import type { StrongRequest } from './strongRequest.js';
import { decodeRaftRequest, type NodeState, RaftTransport } from './transport.js';

export interface RaftGroupsDeps
  extends Runtime,
    Pick<ReplicaDeps, 'storage' | 'leases' | 'retainedBytes'> {
  readonly view: ClusterView;
  /** For Raft messages and locks, on links without bulk data. Absent on a standalone node. */
  readonly forwarder: () => Pick<Forwarder, 'canReach' | 'request' | 'sendOneWay'> | undefined;
  /** For all other forwarded requests. */
  readonly dataForwarder: RaftGroupsDeps['forwarder'];
  readonly log: Logger;
  /** The quota of all shards together. */
  readonly memoryBytes: number;
  /** Whether a shard that begins empty may follow one whose disks are lost, with its locks. */
  readonly mayFollowLostDisks?: boolean | undefined;
  /** While this returns true, the node may belong to another cluster, and requests wait. */
  readonly mayBeInOtherCluster?: (() => boolean) | undefined;
  /** Whether a node has missed a probe of gossip. */
  readonly isSuspect?: ((id: string) => boolean) | undefined;
  /** See `LinkMonitor.isCutFrom`. */
  readonly isCutFrom?: ((id: string) => boolean) | undefined;
  /** See `ClusterNode.needsBootstrap`. While this returns true, requests for keys fail. */
  readonly needsBootstrap?: (() => boolean) | undefined;
  /** Called whenever `isCatchingUp` changes. */
  readonly onCatchingUp?: ((isCatchingUp: boolean) => void) | undefined;
}

export interface RaftGroupsHooks {
  readonly retry: (request: StrongRequest) => void;
  /** Called when the replicas have done their work. It may give them more. */
  readonly onIdle: () => void;
  /** Called after each flush. */
  readonly onFlushed: () => void;
}

/** One node's knowledge of a shard. Nodes are given by name. */
export interface ShardStatus {
  readonly shard: number;
  readonly generation: number;
  readonly role: Role;
  /** Whether this node is a voter or a learner. Otherwise the other fields may be out of date. */
  readonly isMember: boolean;
  readonly leader: string | undefined;
  readonly term: number;
  readonly commitIndex: number;
  readonly voters: readonly string[];
  /** The Raft ids of the voters, which tell a node from an earlier one with its name. */
  readonly voterIds: readonly string[];
  readonly learners: readonly string[];
  /** For how long this node has known no leader. */
  readonly leaderlessMs: number;
  readonly keys: number;
  /** The owners in the queues of its locks. */
  readonly waiters: number;
  readonly bytes: number;
  readonly quotaBytes: number;
}

/** The heartbeat interval. The election timeout is 1 to 2 seconds. */
const TICK_MS = 200;
/** A node is idle after this many ticks with nothing but heartbeats. */
const IDLE_TICKS = 50;
/** The interval of the check for failed nodes while all groups are quiescent. */
const QUIESCENT_TICK_MS = 500;
/** A server that lacks at most this many committed entries counts as caught up. */
const MAX_LAG_ENTRIES = 256;
/** A leader tries at most this often to hand over to a preferred one, which may fail to win. */
const TRANSFER_INTERVAL_MS = 10_000;
/**
 * How long readiness waits for a shard that has no leader, and may have lost its majority. It must
 * outlast several split votes, or a rolling restart would stop the next voter too early.
 */
const LEADERLESS_GRACE_MS = 10_000;
const HAND_OVER_TIMEOUT_MS = 3_000;
const HAND_OVER_POLL_MS = 5;

export class RaftGroups {
  readonly #deps: RaftGroupsDeps;
  readonly #hooks: RaftGroupsHooks;
  readonly #transport: RaftTransport;
  readonly #unsubscribe: (() => void)[];
  #topology: Topology | undefined;
  #id = '';
  #replicas: Replica[] = [];
  /** The members of the topology, by Raft id. */
  #members = new Map<string, Member>();
  /** By shard, the Raft ids that should vote. */
  #wanted: readonly (readonly string[])[] = [];
  /** This node, and those that should vote in a group with it. */
  #peers: readonly string[] = [];
  /** The nodes that are not `running`, including this one. */
  readonly #states = new Map<string, NodeState>();
  readonly #dirty = new Set<Replica>();
  readonly #lastTransferMs = new WeakMap<Replica, number>();
  readonly #leaderlessTicks = new WeakMap<Replica, number>();
  #quiescent: readonly Replica[] = [];
  #idleTicks = 0;
  #timer: Timer | undefined;
  #periodMs = 0;
  #isFlushScheduled = false;
  #hasTicked = false;
  #isCatchingUp = false;
  #joinedMs = 0;
  #isStopped = false;

  constructor(deps: RaftGroupsDeps, hooks: RaftGroupsHooks) {
    this.#deps = deps;
    this.#hooks = hooks;
    this.#transport = new RaftTransport({
      sender: () => ({
        cluster: this.#topology?.cluster ?? '',
        id: this.#id,
        state: this.#stateOf(this.#id),
      }),
      sendFrame: (to, frame) => {
        const member = this.#members.get(to);
        if (member !== undefined) deps.forwarder()?.sendOneWay(member, frame);
      },
    });
    const { view } = deps;
    // The instance id may become known after the topology.
    this.#unsubscribe = [view.onTopology(() => this.#sync()), view.onLiveness(() => this.#sync())];
  }

  start(): void {
    this.#sync();
    this.scheduleFlush();
  }

  /** By shard; empty until the node has a cluster. */
  get replicas(): readonly Replica[] {
    return this.#replicas;
  }

  /** The Raft ids that should vote in a shard, the preferred leader first. */
  wantedIn(shard: number): readonly string[] {
    return this.#wanted[shard] ?? [];
  }

  /** The members of the topology, by Raft id. */
  get members(): ReadonlyMap<string, Member> {
    return this.#members;
  }

  /** Whether this node would lose keys or locks in another cluster. */
  get holdsKeys(): boolean {
    return this.savedShards !== undefined || this.#replicas.some(({ holdsKeys }) => holdsKeys);
  }

  /**
   * Until the node has a topology: the number of saved shards, if they have keys and need no other
   * node. A cluster that the node forms by itself, with as many shards, takes these keys over.
   */
  get savedShards(): number | undefined {
    const { recovered } = this.#deps.storage;
    const hasKeys = (saved: SavedReplica): boolean => replay(saved).keys > 0;
    const isKept = isSelfContained(recovered) && [...recovered.values()].some(hasKeys);
    return isKept ? recovered.size : undefined;
  }

  #stateOf(id: string): NodeState {
    return this.#states.get(id) ?? 'running';
  }

  readonly #isIdle = (id: string): boolean => this.#stateOf(id) === 'idle';
  readonly #isStopping = (id: string): boolean =>
    this.#stateOf(id) !== 'running' && !this.#isIdle(id);

  #announce(state: NodeState): void {
    this.#states.set(this.#id, state);
    for (const id of this.#members.keys()) if (id !== this.#id) this.#transport.announce(id);
    this.#updateTimer();
  }

  /** Ends or postpones the quiescence of this node's groups, on all their voters. */
  wake(): void {
    this.#idleTicks = 0;
    if (this.#isIdle(this.#id)) this.#announce('running');
  }

  #sync(): void {
    const { view, storage, clock } = this.#deps;
    const { topology, self, instanceId } = view;
    if (topology === undefined || instanceId === '' || topology === this.#topology) return;
    const isNewCluster = topology.cluster !== this.#topology?.cluster;
    const wasMember = this.#members.has(this.#id);
    this.#topology = topology;
    this.#id = raftIdOf({ id: self, instanceId });
    this.#members = new Map(membersOf(topology).map((member) => [raftIdOf(member), member]));
    this.#wanted = wantedVoters(topology).map((members) => members.map(raftIdOf));
    const groups = this.#wanted.filter((ids) => ids.includes(this.#id));
    this.#peers = [...new Set([this.#id, ...groups.flat()])];
    for (const id of this.#states.keys())
      if (!this.#members.has(id) && id !== this.#id) this.#states.delete(id);
    const old = this.#replicas;
    const { shards = [] } = topology;
    const mayInherit = this.savedShards === shards.length;
    this.#replicas = shards.map(({ generation }, shard) => {
      const known = isNewCluster ? undefined : old[shard];
      if (known?.generation === generation) return known;
      const replica = this.#createReplica(topology, shard, mayInherit);
      if (known !== undefined) replica.beginGrace();
      return replica;
    });
    const replaced = old.filter((replica) => !this.#replicas.includes(replica));
    this.#setAside([...storage.recovered.values(), ...replaced.map(({ capture }) => capture())]);
    for (const replica of replaced) replica.stop();
    storage.recovered.clear();
    storage.track(this.#replicas.map(({ capture }) => capture));
    if (isNewCluster || !wasMember) {
      this.#joinedMs = clock.monotonicMs();
      this.#setCatchingUp(this.#members.size > 1);
    }
    this.wake();
    this.#updateTimer();
    for (const replica of this.#replicas) this.scheduleFlush(replica);
  }

  /** Takes the shard's saved state out of the storage's `recovered`, if it can be used. */
  #createReplica({ cluster, shards = [] }: Topology, shard: number, mayInherit: boolean): Replica {
    const { storage, view, memoryBytes, clock } = this.#deps;
    const { generation = 0, founder } = shards[shard] ?? {};
    const id = this.#id;
    const isFounder = founder === view.instanceId;
    const saved = storage.recovered.get(shard);
    const isOwn = saved?.cluster === cluster && saved.generation === generation && saved.id === id;
    const inherits = mayInherit && isFounder && saved !== undefined && saved.cluster !== cluster;
    if (isOwn || inherits) storage.recovered.delete(shard);
    const first = inherits ? inheritedState(saved, id) : initialState(isFounder ? id : undefined);
    const state = isOwn ? saved.state : first;
    const replica = new Replica(
      {
        ...this.#deps,
        shard,
        shardCount: shards.length,
        quotaBytes: Math.floor(memoryBytes / shards.length),
        transport: this.#transport,
        scheduleFlush: (dirty) => this.scheduleFlush(dirty),
        retry: this.#hooks.retry,
      },
      { cluster, generation, id, state },
    );
    if (this.#deps.mayFollowLostDisks && !inherits) replica.beginGrace(clock.nowMs() - generation);
    if (!isOwn) storage.saveState(shard, replica.capture());
    if (replica.raft.log.configuration.voters.length === 1) replica.raft.campaign();
    return replica;
  }

  /** Only an operator's command replaces a replica that has keys. */
  #setAside(replicas: readonly SavedReplica[]): void {
    const { storage, log } = this.#deps;
    const machines = replicas.map(replay).filter(({ keys }) => keys > 0);
    if (machines.length === 0) return;
    const file = storage.setAside(machines.map((machine) => machine.dump()));
    const keys = machines.reduce((sum, machine) => sum + machine.keys, 0);
    const message = 'dropped strong keys: their shards were reset, or the node is a new member';
    log.warn({ keys, savedTo: file }, message);
  }

  /** A node that is alone in its cluster and in all its groups needs no timer. */
  #updateTimer(): void {
    const hasPeers = ({ raft }: Replica): boolean => raft.log.configuration.voters.length > 1;
    const isAlone = this.#members.size <= 1 && !this.#replicas.some(hasPeers);
    const tickMs = this.#peers.every(this.#isIdle) ? QUIESCENT_TICK_MS : TICK_MS;
    const periodMs = isAlone ? 0 : tickMs;
    if (periodMs === this.#periodMs || this.#isStopped) return;
    this.#periodMs = periodMs;
    this.#timer?.cancel();
    if (!isAlone) this.#timer = this.#deps.timers.every(periodMs, this.#tick).unref();
  }

  readonly #tick = (): void => {
    const isBusy = !this.#isIdle(this.#id) && !this.#replicas.every(this.#isAtRest);
    if (isBusy || this.#peers.some(this.#mayHaveFailed)) this.wake();
    else if (++this.#idleTicks === IDLE_TICKS && !this.#isStopping(this.#id))
      this.#announce('idle');
    const mayCampaign = !this.#isStopping(this.#id) && this.#deps.storage.failure === 0;
    const wasQuiescent = this.#quiescent;
    const isQuiescent = ({ shard }: Replica): boolean => this.wantedIn(shard).every(this.#isIdle);
    this.#quiescent = this.#isIdle(this.#id) ? this.#replicas.filter(isQuiescent) : [];
    for (const replica of this.#replicas) {
      if (this.#quiescent.includes(replica)) continue;
      const { raft, shard } = replica;
      raft.mayCampaign = mayCampaign;
      const { leaderId = this.#id } = raft;
      // Heartbeats tell more than gossip does, if there were any.
      const isSuspected = wasQuiescent.includes(replica) && this.#mayHaveFailed(leaderId);
      if (leaderId !== this.#id && (isSuspected || !this.#canReach(leaderId))) raft.forgetLeader();
      replica.tick();
      const ticks = raft.leaderId === undefined ? (this.#leaderlessTicks.get(replica) ?? 0) + 1 : 0;
      this.#leaderlessTicks.set(replica, ticks);
      if (ticks === 0 || raft.role === 'candidate') continue;
      // After a restart of all nodes, or a known failure, there is no leader to wait a whole
      // election timeout for. Only the first live voter starts early, so no vote is split.
      const wanted = this.wantedIn(shard);
      const isDue = wanted[0] === this.#id ? this.#isCatchingUp : ticks < ELECTION_TICKS;
      if (isDue && wanted.find((id) => !this.#mayHaveFailed(id)) === this.#id) raft.campaign();
    }
    this.#hasTicked = true;
    this.#updateTimer();
  };

  /**
   * Whether a group may have a leader that this node has no working link to. The others then keep
   * that leader, so there is no election to wait for.
   */
  mayBeCutFromLeader({ raft, shard }: Replica): boolean {
    const isCut = (id: string): boolean => this.#deps.isCutFrom?.(nodeOfRaftId(id)) === true;
    return raft.leaderId === undefined ? this.wantedIn(shard).some(isCut) : isCut(raft.leaderId);
  }

  #canReach(id: string): boolean {
    const member = this.#members.get(id);
    return member !== undefined && this.#deps.forwarder()?.canReach(member) === true;
  }

  readonly #mayHaveFailed = (id: string): boolean => {
    const { view, isSuspect, storage } = this.#deps;
    if (id === this.#id) return storage.failure !== 0;
    const node = nodeOfRaftId(id);
    return !this.#canReach(id) || !view.isAlive(node) || isSuspect?.(node) === true;
  };

  /** Whether a replica is as the topology wants it, with nothing left to replicate. */
  readonly #isAtRest = ({ raft, shard }: Replica): boolean => {
    const { leaderId, leader, commitIndex, log } = raft;
    const wanted = this.wantedIn(shard);
    if (!wanted.includes(raft.id)) return leaderId === undefined;
    const lags = (id: string): boolean =>
      (leader?.progressOf(id)?.matchIndex ?? commitIndex) < log.lastIndex;
    return leaderId === wanted[0] && raft.isVoter && !wanted.some(lags);
  };

  /** Handles the value of a RAFT request. */
  receive(value: Uint8Array): void {
    const { sender, messages = [] } = decodeRaftRequest(value) ?? {};
    if (sender === undefined || sender.cluster !== this.#topology?.cluster) return;
    if (sender.state !== this.#stateOf(sender.id) && this.#members.has(sender.id)) {
      this.#states.set(sender.id, sender.state);
      this.#updateTimer();
      for (const replica of this.#replicas) this.scheduleFlush(replica);
    }
    // A server that cannot save must not look healthy to its leader. A leader can still hand over.
    const isFailing = this.#deps.storage.failure !== 0;
    for (const { shard, generation, message } of messages) {
      const replica = this.#replicas[shard];
      if (replica?.generation !== generation) continue;
      if (isFailing && replica.raft.leader === undefined) continue;
      if (message.type !== 'heartbeat' && message.type !== 'heartbeatResponse') this.wake();
      replica.raft.step(sender.id, message);
      this.scheduleFlush(replica);
    }
  }

  /** Schedules a flush for the end of this event loop tick, with `replica` if one is given. */
  scheduleFlush(replica?: Replica): void {
    if (replica !== undefined) this.#dirty.add(replica);
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#deps.timers.soon(this.#flush);
  }

  readonly #flush = (): void => {
    if (this.#isStopped) return;
    do {
      // A replica that becomes dirty again is visited again.
      for (const replica of this.#dirty) {
        this.#dirty.delete(replica);
        this.#reconcile(replica);
        replica.flush();
      }
      this.#hooks.onIdle();
    } while (this.#dirty.size > 0);
    this.#isFlushScheduled = false;
    this.#transport.flush(this.#hasTicked);
    this.#hasTicked = false;
    this.#deps.storage.flush();
    if (this.#isCatchingUp) this.#setCatchingUp(!this.#replicas.every(this.#hasCaughtUp));
    this.#hooks.onFlushed();
  };

  #reconcile(replica: Replica): void {
    const { raft, shard } = replica;
    const { leader, log } = raft;
    if (leader === undefined || !raft.canChangeConfiguration) return;
    const mustStepDown = this.#isStopping(raft.id) || this.#deps.storage.failure !== 0;
    const wanted = this.wantedIn(shard).filter((id) => this.#stateOf(id) !== 'leaving');
    const { voters, learners } = log.configuration;
    const isSettled = voters.length === wanted.length && wanted.every((id) => voters.includes(id));
    if (isSettled && learners.length === 0 && wanted[0] === raft.id && !mustStepDown) return;
    const group = this.#groupViewOf(replica, wanted);
    const configuration = nextConfiguration(group);
    if (configuration !== undefined) {
      raft.changeConfiguration(configuration);
      return;
    }
    const successor = nextLeader(group, mustStepDown);
    const nowMs = this.#deps.clock.monotonicMs();
    const lastMs = this.#lastTransferMs.get(replica) ?? Number.NEGATIVE_INFINITY;
    if (successor === undefined || (!mustStepDown && nowMs - lastMs < TRANSFER_INTERVAL_MS)) return;
    this.#lastTransferMs.set(replica, nowMs);
    leader.transferTo(successor);
  }

  #groupViewOf({ raft }: Replica, wanted: readonly string[]): GroupView {
    const isActive = (id: string): boolean =>
      id === raft.id || raft.leader?.progressOf(id)?.isActive === true;
    const minIndex = Math.max(raft.log.configurationIndex, raft.commitIndex - MAX_LAG_ENTRIES);
    return {
      leader: raft.id,
      configuration: raft.log.configuration,
      wanted,
      isActive,
      isCaughtUp: (id) =>
        isActive(id) && (raft.leader?.progressOf(id)?.matchIndex ?? 0) >= minIndex,
      isGone: (id) => !this.#members.has(id),
      isStopping: this.#isStopping,
    };
  }

  /**
   * True from joining a cluster or starting until this node votes in all its groups. A rolling
   * restart must wait for that, or it could take the majority of a group away.
   */
  get isCatchingUp(): boolean {
    return this.#isCatchingUp;
  }

  #setCatchingUp(isCatchingUp: boolean): void {
    if (isCatchingUp === this.#isCatchingUp) return;
    this.#isCatchingUp = isCatchingUp;
    this.#deps.onCatchingUp?.(isCatchingUp);
  }

  readonly #hasCaughtUp = ({ raft, shard }: Replica): boolean => {
    if (!this.wantedIn(shard).includes(raft.id)) return true;
    if (raft.leaderId === undefined)
      return this.#deps.clock.monotonicMs() - this.#joinedMs > LEADERLESS_GRACE_MS;
    return raft.isVoter && raft.log.termAt(raft.commitIndex) === raft.term;
  };

  /** Whether any group that has a leader still counts on this node's vote. */
  get isVoter(): boolean {
    return this.#replicas.some(({ raft }) => raft.isVoter && raft.leaderId !== undefined);
  }

  /**
   * Prepares a shutdown: hands over the leadership of all groups and, if the node's state ends with
   * its process, leaves them. Calls `done` when that is finished, impossible or overdue.
   */
  handOver(losesState: boolean, done: () => void): void {
    const { clock, timers } = this.#deps;
    this.#announce(losesState ? 'leaving' : 'stopping');
    for (const replica of this.#replicas) {
      replica.raft.mayCampaign = false;
      this.scheduleFlush(replica);
    }
    const deadlineMs = clock.monotonicMs() + HAND_OVER_TIMEOUT_MS;
    const poll = (): void => {
      const isPending = this.#replicas.some((replica) => this.#canHandOver(replica, losesState));
      if (isPending && clock.monotonicMs() < deadlineMs) timers.after(HAND_OVER_POLL_MS, poll);
      else done();
    };
    poll();
  }

  #canHandOver({ raft, shard }: Replica, losesState: boolean): boolean {
    if (losesState ? !raft.isVoter : raft.leader === undefined) return false;
    const stays = (id: string): boolean => !this.#isStopping(id) && this.#canReach(id);
    const others = raft.log.configuration.voters.filter((id) => id !== raft.id);
    // The only voter of a group waits for a learner to catch up.
    if (others.length === 0) return losesState && this.wantedIn(shard).some(stays);
    const staying = others.filter(stays).length;
    const leaving = others.filter((id) => this.#stateOf(id) === 'leaving' && this.#canReach(id));
    return 2 * staying > (losesState ? others.length - leaving.length : others.length + 1);
  }

  status(): ShardStatus[] {
    const quotaBytes = Math.floor(this.#deps.memoryBytes / this.#replicas.length);
    return this.#replicas.map((replica) => {
      const { shard, generation, raft, machine } = replica;
      const { role, term, commitIndex, leaderId } = raft;
      const { voters, learners } = raft.log.configuration;
      return {
        shard,
        generation,
        role,
        isMember: raft.isVoter || learners.includes(raft.id),
        leader: leaderId && nodeOfRaftId(leaderId),
        term,
        commitIndex,
        voters: voters.map(nodeOfRaftId).sort(),
        voterIds: voters,
        learners: learners.map(nodeOfRaftId).sort(),
        leaderlessMs: TICK_MS * (this.#leaderlessTicks.get(replica) ?? 0),
        keys: machine.keys,
        waiters: machine.waiters,
        bytes: machine.bytes,
        quotaBytes,
      };
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    for (const replica of this.#replicas) replica.stop();
  }
}
