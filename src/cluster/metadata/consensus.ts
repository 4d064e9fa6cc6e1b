/**
 * Consensus on the cluster topology, as a pure state machine: an event goes in, effects come out.
 * The driver must persist the hard state before it sends the messages.
 *
 * All nodes must agree on ownership despite failures and partitions. A ring built from the nodes
 * that look alive would give each side of a partition its own ring and its own quorum. Instead
 * there is one history of topologies. Each version is decided by one instance of single-decree
 * Paxos whose acceptors are the members of the previous version. By induction there is at most one
 * topology per version, and a minority cannot change anything. Of two members, the one with the
 * casting vote is the majority (`castingVote.ts`).
 *
 * Bootstrap is a Paxos instance too. Its acceptors are the nodes that `bootstrapGate.ts` has found,
 * and they become the first members. Proposers may have found different ones, so a quorum is all of
 * them.
 *
 * A node that lost its hard state has a new instance id, so it is not an acceptor under its old
 * name until it is readmitted. (During bootstrap no instance ids are known yet, so a diskless seed
 * that restarts counts as a new node. See docs/operating/cluster.md.)
 *
 * A member changes its cluster in only one way: a one-node cluster is told to dissolve itself, and
 * discards its topology once another cluster has admitted it. That abandons no other member:
 *
 * - Only the sole member of a topology dissolves it. It is the only proposer and the only acceptor
 *   of the next version, and such a round ends within one step, so no later version was chosen.
 * - None is chosen afterwards. A dissolved node neither proposes nor votes, and `joinTargets` is
 *   hard state, so this holds before the first join request is sent, and after a restart.
 * - If two dissolved nodes ask to join each other, the one with the lower cluster id resumes its
 *   cluster. It has kept its topology and its acceptor state, so to Paxos it was only unavailable.
 */

import { FormatError } from '../../base/fields.js';
import { invariant } from '../../base/invariant.js';
import { initialTopology } from '../../topology/bootstrap.js';
import { checkCastingVote } from '../../topology/castingVote.js';
import { applyChange, type Change, ChangeError } from '../../topology/change.js';
import {
  isMajorityIn,
  type Member,
  memberOf,
  NO_DIGEST,
  type Topology,
} from '../../topology/topology.js';
import { decodeTopology, encodeTopology } from '../../topology/topologyCodec.js';
import { canRun, haveSameVersions } from '../../topology/versions.js';
import { compareBallots, higherBallot } from '../paxos/ballot.js';
import {
  handleRequest,
  handleResponse,
  isMajority,
  type ProposerRules,
  startRound,
} from '../paxos/paxos.js';
import {
  type Attempt,
  bootstrapVoters,
  type ConsensusState,
  type Effects,
  type Event,
  excludingSelf,
  hasLostMajority,
  includesChange,
  isAlone,
  isJoinTarget,
  isSuccessor,
  isValidRequest,
  isVoter,
  MAX_PROPOSALS,
  type OutgoingMessage,
  proposalsAfter,
  valueChosenAlone,
  withoutDemotionsOf,
  withoutRemovalsOf,
} from './consensusState.js';
import {
  type EncodedTopology,
  type HardState,
  isDissolved,
  isSamePaxosInstance,
  MAX_JOIN_TARGETS,
  type PaxosInstanceId,
} from './hardState.js';
import type { Message, MessageOf } from './message.js';

/** Processes one event, collecting the new state and the outgoing messages. */
class MetadataConsensus {
  state: ConsensusState;
  readonly #before: HardState;
  readonly #sends: OutgoingMessage[] = [];
  /** Messages addressed to this node, handled within the same step. */
  readonly #loopback: Message[] = [];
  #rejected: Effects['rejected'];
  #unsupported: Topology | undefined;

  constructor(state: ConsensusState) {
    this.state = state;
    this.#before = state.hardState;
  }

  effects(): Effects {
    for (let local = this.#loopback.shift(); local !== undefined; local = this.#loopback.shift()) {
      this.onMessage(this.state.self.id, local);
    }
    const { state } = this;
    invariant(
      valueChosenAlone(state) === undefined,
      'the holder of the casting vote knows each topology that it has accepted',
    );
    const { current } = state.hardState;
    const learned = current === this.#before.current ? undefined : current;
    const persist = state.hardState !== this.#before;
    const problems = { rejected: this.#rejected, unsupported: this.#unsupported };
    return { state, persist, sends: this.#sends, learned, ...problems };
  }

  #send(to: string, message: Message): void {
    if (to === this.state.self.id) this.#loopback.push(message);
    else this.#sends.push({ to, message });
  }

  update(changes: Partial<ConsensusState>): void {
    this.state = { ...this.state, ...changes };
  }

  #updateHardState(changes: Partial<HardState>): void {
    this.update({ hardState: { ...this.state.hardState, ...changes } });
  }

  // Learner.

  /** Adopts a newer topology of this cluster, or that of a cluster that has admitted this node. */
  learn(topology: Topology): boolean {
    const { hardState } = this.state;
    const { current } = hardState;
    const isOwnCluster = current?.cluster === topology.cluster;
    if (isOwnCluster && topology.version <= current.version) return false;
    if (!isOwnCluster && current !== undefined && !isDissolved(hardState)) return false;
    if (!canRun(this.state.self, topology)) {
      this.#unsupported = topology;
      return false;
    }
    if (!isOwnCluster && !isVoter(this.state, topology)) return false;
    const proposals = proposalsAfter(this.state, topology);
    const instance = { group: topology.cluster, version: topology.version + 1 };
    this.#updateHardState({ current: topology, instance, acceptor: {}, joinTargets: [] });
    this.update({ attempt: undefined, preemptedBy: undefined, reconcileActions: [], proposals });
    return true;
  }

  #onChosen({ instance, voters, round }: Attempt): void {
    const topology = decodeTopology(round.value as EncodedTopology);
    const before = this.state.hardState.current;
    invariant(
      before ? isMajorityIn(before, (id) => round.votes.has(id)) : isMajority(round.votes, voters),
      'a chosen topology was accepted by a majority',
    );
    if (before !== undefined) checkCastingVote(before, topology);
    this.update({ attempt: undefined });
    if (!this.learn(topology) && instance.group === before?.cluster) return;
    const recipients = new Set([...voters, ...topology.target.members.map(({ id }) => id)]);
    for (const to of excludingSelf(this.state, [...recipients])) {
      this.#send(to, { kind: 'learned', topology });
    }
    this.proposeNext();
  }

  // Proposer.

  #startRound(instance: PaxosInstanceId, voters: readonly string[]): void {
    invariant(this.state.attempt === undefined, 'a proposer runs one round at a time');
    const { self, hardState, preemptedBy } = this.state;
    const highest = higherBallot(preemptedBy, hardState.acceptor.promised);
    const ballot = { round: (highest?.round ?? 0) + 1, id: self.id, instanceId: self.instanceId };
    const round = startRound<EncodedTopology>(ballot);
    this.update({ attempt: { instance, voters, round, promisers: [] } });
    for (const to of voters) this.#send(to, { kind: 'prepare', instance, ballot });
  }

  /**
   * Starts a round for the first pending reconcile action or, failing that, proposal. A proposer
   * that was preempted leaves the other one time to finish, until its next retry.
   */
  proposeNext(isRetry = false): void {
    const { hardState, attempt, preemptedBy } = this.state;
    const { current } = hardState;
    if (preemptedBy !== undefined && !isRetry) return;
    if (attempt !== undefined || current === undefined || !isVoter(this.state, current)) return;
    const reconcileActions = this.#pendingOf(current, this.state.reconcileActions);
    const proposals = this.#pendingOf(current, this.state.proposals);
    this.update({ reconcileActions, proposals });
    if (reconcileActions.length + proposals.length === 0 || isDissolved(hardState)) return;
    const voters = current.target.members.map(({ id }) => id);
    this.#startRound({ group: current.cluster, version: current.version + 1 }, voters);
  }

  /** Drops the leading changes that are already applied or invalid. */
  #pendingOf(current: Topology, changes: readonly Change[]): readonly Change[] {
    const firstPending = changes.findIndex((change) => this.#isPending(current, change));
    return firstPending < 0 ? [] : changes.slice(firstPending);
  }

  #isPending(current: Topology, change: Change): boolean {
    try {
      const next = applyChange(current, change);
      invariant(
        next === current || next.version === current.version + 1,
        'a change raises the topology version by one',
      );
      if (next !== current) encodeTopology(next);
      return next !== current;
    } catch (error) {
      if (!(error instanceof ChangeError || error instanceof FormatError)) throw error;
      this.#rejected = { change, reason: error.message };
      return false;
    }
  }

  /** The value to propose when no acceptor reports an accepted one. */
  #valueToPropose(promisers: readonly Member[]): EncodedTopology | undefined {
    const { hardState, bootstrap, unsharded } = this.state;
    const { current } = hardState;
    if (current === undefined) {
      const first = bootstrap && initialTopology(bootstrap, promisers, unsharded);
      return first === undefined ? undefined : encodeTopology(first);
    }
    this.onMembersAlive(promisers.map(({ id }) => id));
    const [change] = [...this.state.reconcileActions, ...this.state.proposals];
    return change !== undefined && this.#isPending(current, change)
      ? encodeTopology(applyChange(current, change))
      : undefined;
  }

  #rules({ voters }: Attempt, promisers: readonly Member[]): ProposerRules<EncodedTopology> {
    const { current } = this.state.hardState;
    if (current !== undefined) {
      return {
        isQuorum: (responders) => isMajorityIn(current, (id) => responders.has(id)),
        change: (found) => found ?? this.#valueToPropose(promisers),
      };
    }
    return {
      isQuorum: (responders) => voters.every((id) => responders.has(id)),
      change: (found) => {
        const isUsable = found !== undefined && !hasLostMajority(found, promisers);
        return isUsable ? found : this.#valueToPropose(promisers);
      },
    };
  }

  #onResponse(from: string, response: MessageOf<'promised' | 'accepted' | 'refused'>): void {
    const { attempt } = this.state;
    if (attempt === undefined || !isSamePaxosInstance(attempt.instance, response.instance)) return;
    if (!attempt.voters.includes(from)) return;
    // A node that has taken over a voter's address must not be counted for both.
    if (response.kind === 'promised' && response.member.id !== from) return;
    // An acceptor on the other side of a fork may report a value that this side could never accept.
    const found = response.kind === 'promised' ? response.accepted : undefined;
    const { current } = this.state.hardState;
    if (found && current && !isSuccessor(current, attempt.instance, found.value)) return;
    const isNewPromise = response.kind === 'promised' && !attempt.round.votes.has(from);
    const promisers = isNewPromise ? [...attempt.promisers, response.member] : attempt.promisers;
    const round = handleResponse(attempt.round, from, response, this.#rules(attempt, promisers));
    const next = { ...attempt, round, promisers };
    this.update({ attempt: next });
    if (round.phase !== attempt.round.phase) this.#onPhaseChange(next);
  }

  #onPhaseChange(attempt: Attempt): void {
    const { round, instance, voters } = attempt;
    if (round.phase === 'chosen') {
      this.#onChosen(attempt);
    } else if (round.phase === 'lost') {
      const above = higherBallot(this.state.preemptedBy, round.preemptedBy);
      this.update({ attempt: undefined, preemptedBy: above });
    } else if (round.phase === 'accepting' && round.value !== undefined) {
      const { ballot, value } = round;
      for (const to of voters) this.#send(to, { kind: 'accept', instance, ballot, value });
    }
  }

  // Acceptor.

  #onRequest(from: string, request: MessageOf<'prepare' | 'accept'>): void {
    const { hardState } = this.state;
    const { current } = hardState;
    const { instance } = request;
    const isOwnCluster =
      current?.cluster === instance.group && current.version + 1 === instance.version;
    const isAcceptor = isOwnCluster && isVoter(this.state, current) && !isDissolved(hardState);
    const mayVote = isAcceptor || this.#isBootstrapVoter(instance);
    if (!mayVote) this.#syncTopology(from, instance);
    else if (isValidRequest(hardState, request)) {
      const before = isSamePaxosInstance(hardState.instance, instance) ? hardState.acceptor : {};
      const { acceptor, response } = handleRequest(before, request);
      invariant(
        compareBallots(acceptor.promised, before.promised) >= 0,
        'an acceptor never lowers its promise',
      );
      invariant(
        before.accepted === undefined || acceptor.accepted !== undefined,
        'an acceptor never forgets that it has accepted a value',
      );
      this.#updateHardState({ instance, acceptor });
      const message = { ...response, instance, member: this.state.self };
      this.#send(from, message);
      if (from !== this.state.self.id) this.#learnOwnChoice();
    }
  }

  /** A topology is chosen once the holder of the casting vote accepts it, and may end that vote. */
  #learnOwnChoice(): void {
    const value = valueChosenAlone(this.state);
    if (value !== undefined && this.learn(decodeTopology(value))) this.proposeNext();
  }

  /** Whether this node has no topology and may vote in this bootstrap instance. */
  #isBootstrapVoter(instance: PaxosInstanceId): boolean {
    const { bootstrap } = this.state;
    const isSameInstance = bootstrap?.group === instance.group && instance.version === 1;
    return isSameInstance && bootstrapVoters(this.state).length > 0;
  }

  /** Sends the topology to a peer that is behind, or fetches it from one that is ahead. */
  #syncTopology(from: string, { group, version }: PaxosInstanceId): void {
    const { current } = this.state.hardState;
    if (current === undefined) return;
    const ahead = group === current.cluster && version > current.version + 1;
    const { cluster } = current;
    if (ahead) this.#send(from, { kind: 'fetch', cluster, version: current.version });
    else if (version <= current.version || group !== cluster) {
      this.#send(from, { kind: 'learned', topology: current });
    }
  }

  // Joining.

  #onJoin(from: string, { member, dissolved, cluster }: MessageOf<'join'>): void {
    const { self, hardState } = this.state;
    const { current } = hardState;
    if (current === undefined || !isVoter(this.state, current) || member.id === self.id) return;
    // A node that another cluster has removed would not accept the admission.
    if (!dissolved && cluster !== NO_DIGEST && cluster !== current.cluster) return;
    if (isDissolved(hardState)) {
      // Each node dissolved its cluster to join the other's. The lower cluster id survives, which
      // is safe because neither frozen cluster can have admitted the other node. All other joiners
      // wait until this node has been admitted.
      if (!dissolved || !isJoinTarget(this.state, member) || current.cluster > cluster) return;
      this.#updateHardState({ joinTargets: [] });
    }
    const isAdmitted = memberOf(current.target, member.id)?.instanceId === member.instanceId;
    // The topology tells a node that is too old or too new why it is rejected.
    // One of this node's release only has to wait until this node has updated its own entry.
    if (isAdmitted || !(canRun(member, current) || haveSameVersions(member, self))) {
      this.#send(from, { kind: 'learned', topology: current });
    }
    this.propose({ kind: 'admit', member });
  }

  propose(change: Change): void {
    const { proposals } = this.state;
    if (!includesChange(proposals, change) && proposals.length < MAX_PROPOSALS) {
      this.update({ proposals: [...proposals, change] });
    }
    this.proposeNext();
  }

  #sendJoin(to: string): void {
    const { self, hardState } = this.state;
    const cluster = hardState.current?.cluster ?? NO_DIGEST;
    // Saves the instance id first. Admitted under one that a crash loses, the node could not vote.
    if (hardState.current === undefined) this.#updateHardState({});
    this.#send(to, { kind: 'join', member: self, dissolved: isDissolved(hardState), cluster });
  }

  #onFetch(from: string, { cluster, version }: MessageOf<'fetch'>): void {
    const { current } = this.state.hardState;
    if (current === undefined) return;
    if (current.cluster === cluster && current.version <= version) return;
    this.#send(from, { kind: 'learned', topology: current });
  }

  // Events.

  onMessage(from: string, message: Message): void {
    switch (message.kind) {
      case 'prepare':
      case 'accept':
        this.#onRequest(from, message);
        break;
      case 'promised':
      case 'accepted':
      case 'refused':
        this.#onResponse(from, message);
        break;
      case 'learned':
        if (this.learn(message.topology)) this.proposeNext();
        break;
      case 'fetch':
        this.#onFetch(from, message);
        break;
      case 'join':
        this.#onJoin(from, message);
    }
  }

  retry(peers: readonly string[]): void {
    const { hardState } = this.state;
    const { current } = hardState;
    this.update({ attempt: undefined });
    this.proposeNext(true);
    if (current !== undefined && !isDissolved(hardState) && isVoter(this.state, current)) return;
    this.#proposeBootstrap();
    for (const to of new Set([...hardState.joinTargets, ...peers])) this.#sendJoin(to);
  }

  #proposeBootstrap(): void {
    const { bootstrap, self } = this.state;
    const voters = bootstrapVoters(this.state);
    // Any refusal ends a round that needs all voters, so only one of them proposes.
    if (bootstrap === undefined || voters[0] !== self.id) return;
    this.#startRound({ group: bootstrap.group, version: 1 }, voters);
  }

  onMembersAlive(ids: readonly string[]): void {
    this.state = withoutRemovalsOf(this.state, ids);
  }

  dissolve(peers: readonly string[]): void {
    // The list may include this node, which must not admit itself.
    const hosts = excludingSelf(this.state, peers).slice(0, MAX_JOIN_TARGETS);
    if (!isAlone(this.state) || hosts.length === 0) return;
    this.update({ attempt: undefined, reconcileActions: [], proposals: [] });
    this.#updateHardState({ joinTargets: hosts });
    for (const to of hosts) this.#sendJoin(to);
  }
}

/** Applies one event. Pure: the new state is returned in the effects. */
export function consensusStep(state: ConsensusState, event: Event): Effects {
  const machine = new MetadataConsensus(state);
  switch (event.kind) {
    case 'message':
      machine.onMessage(event.from, event.message);
      break;
    case 'propose':
      machine.propose(event.change);
      break;
    case 'reconcile':
      machine.update({ reconcileActions: event.changes });
      machine.proposeNext();
      break;
    case 'retry':
      machine.retry(event.peers);
      break;
    case 'alive':
      machine.onMembersAlive(event.ids);
      machine.update(withoutDemotionsOf(machine.state, event.ids));
      break;
    case 'votersDiscovered':
      machine.update({ discoveredVoters: event.voters, unsharded: event.unsharded });
      break;
    case 'dissolve':
      machine.dissolve(event.peers);
  }
  return machine.effects();
}
