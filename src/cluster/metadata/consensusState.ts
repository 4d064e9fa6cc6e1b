/**
 * State, events and effects of the metadata consensus state machine (`consensus.ts`), with the
 * predicates over them. Everything here is immutable plain data.
 */

import { tryDecode } from '../../base/fields.js';
import { endpointOf } from '../../base/hosts.js';
import type { Bootstrap } from '../../topology/bootstrap.js';
import { type Change, isRemoval } from '../../topology/change.js';
import { type Member, memberOf, NO_DIGEST, type Topology } from '../../topology/topology.js';
import { decodeTopology, topologyDigest } from '../../topology/topologyCodec.js';
import type { Ballot } from '../paxos/ballot.js';
import type { Round } from '../paxos/paxos.js';
import type { EncodedTopology, HardState, PaxosInstanceId } from './hardState.js';
import type { Message, MessageOf } from './message.js';

/** A Paxos round that this node is running as the proposer. */
export interface Attempt {
  readonly instance: PaxosInstanceId;
  readonly voters: readonly string[];
  readonly round: Round<EncodedTopology>;
  /** The acceptors that have promised, as they describe themselves. */
  readonly promisers: readonly Member[];
}

/** The complete consensus state of one node. */
export interface ConsensusState {
  /** This node, with the instance id from its hard state. */
  readonly self: Member;
  readonly hardState: HardState;
  /** The cluster this node may bootstrap with its seeds. */
  readonly bootstrap?: Bootstrap | undefined;
  /** The sorted ids of the voters of the bootstrap, while the bootstrap gate is open. */
  readonly discoveredVoters?: readonly string[];
  /** The mask of the unsharded databases that those voters start with. */
  readonly unsharded?: number | undefined;
  /** Ordered changes derived from member liveness. Discarded when the topology changes. */
  readonly reconcileActions: readonly Change[];
  /** Requested changes, in order. */
  readonly proposals: readonly Change[];
  readonly attempt?: Attempt | undefined;
  /** The highest ballot that preempted one of this node's rounds. */
  readonly preemptedBy?: Ballot | undefined;
}

/** An input to the state machine. */
export type Event =
  | { readonly kind: 'message'; readonly from: string; readonly message: Message }
  | { readonly kind: 'propose'; readonly change: Change }
  /** Replaces all earlier reconcile actions. */
  | { readonly kind: 'reconcile'; readonly changes: readonly Change[] }
  /** The retry timer fired. `peers` are the ids or addresses to send join requests to. */
  | { readonly kind: 'retry'; readonly peers: readonly string[] }
  /** These members are alive: cancel pending changes that would remove them. */
  | { readonly kind: 'alive'; readonly ids: readonly string[] }
  /** The bootstrap gate has opened with these voters or, if there are none, closed. */
  | {
      readonly kind: 'votersDiscovered';
      readonly voters: readonly string[];
      readonly unsharded?: number;
    }
  /** Dissolves a one-node cluster and sends join requests to `peers`. */
  | { readonly kind: 'dissolve'; readonly peers: readonly string[] };

export interface OutgoingMessage {
  readonly to: string;
  readonly message: Message;
}

/** The result of one event. */
export interface Effects {
  readonly state: ConsensusState;
  /** Whether the hard state must be persisted before any message is sent. */
  readonly persist: boolean;
  readonly sends: readonly OutgoingMessage[];
  /** The new topology, if it changed. */
  readonly learned?: Topology | undefined;
  /** A change that cannot be applied, with the reason. */
  readonly rejected?: { readonly change: Change; readonly reason: string } | undefined;
  /** The topology of this node's cluster, if its release does not support the cluster version. */
  readonly unsupported?: Topology | undefined;
}

/** Maximum number of queued proposals. */
export const MAX_PROPOSALS = 64;

/** The state of a node at startup. */
export function initialState(
  self: Member,
  hardState: HardState,
  bootstrap?: Bootstrap,
): ConsensusState {
  const member = { ...self, instanceId: hardState.instanceId };
  return { self: member, hardState, bootstrap, reconcileActions: [], proposals: [] };
}

/** Whether this node, with its current instance id, is a member of the topology. */
export function isVoter({ self }: ConsensusState, { target }: Topology): boolean {
  return memberOf(target, self.id)?.instanceId === self.instanceId;
}

/** The next topology, if this node has accepted it with the casting vote. */
export function valueChosenAlone({ self, hardState }: ConsensusState): EncodedTopology | undefined {
  const isHolder = hardState.current?.castingVote === self.id;
  return isHolder ? hardState.acceptor.accepted?.value : undefined;
}

/** The voters of the bootstrap; empty if this node may not vote in it now. */
export function bootstrapVoters(state: ConsensusState): readonly string[] {
  return state.hardState.current === undefined ? (state.discoveredVoters ?? []) : [];
}

/**
 * Whether half or more of the members of a first topology have restarted without their state, as
 * the promisers show. Such a cluster could never change its topology, not even to readmit them.
 */
export function hasLostMajority(value: EncodedTopology, promisers: readonly Member[]): boolean {
  const { members } = decodeTopology(value).target;
  const lost = members.filter((member) =>
    promisers.some(({ id, instanceId }) => id === member.id && instanceId !== member.instanceId),
  );
  return 2 * lost.length >= members.length;
}

/** Rejects an accept request whose value is not a direct successor of the current topology. */
export function isValidRequest(
  { current }: HardState,
  request: MessageOf<'prepare' | 'accept'>,
): boolean {
  return request.kind === 'prepare' || isSuccessor(current, request.instance, request.value);
}

export function isSuccessor(
  current: Topology | undefined,
  instance: PaxosInstanceId,
  value: EncodedTopology,
): boolean {
  const step = tryDecode(() => decodeTopology(value));
  if (step === undefined || step.version !== instance.version) return false;
  if (current === undefined) return step.previousDigest === NO_DIGEST;
  return step.cluster === current.cluster && step.previousDigest === topologyDigest(current);
}

/**
 * The proposals that stay queued once `next` is adopted. Admissions are dropped: a joining node
 * retries, and one that does not may have been replaced by another instance. Nothing carries over
 * to another cluster, where the same version means something else.
 */
export function proposalsAfter({ proposals, hardState }: ConsensusState, next: Topology): Change[] {
  const { cluster } = hardState.current ?? next;
  return cluster === next.cluster ? proposals.filter(({ kind }) => kind !== 'admit') : [];
}

export function includesChange(changes: readonly Change[], change: Change): boolean {
  const key = JSON.stringify(change);
  return changes.some((other) => JSON.stringify(other) === key);
}

/** Drops pending changes that remove or replace one of `ids`, except this node's own removal. */
export function withoutRemovalsOf(state: ConsensusState, ids: readonly string[]): ConsensusState {
  const isKept = (change: Change): boolean =>
    !isRemoval(change) || change.id === state.self.id || !ids.includes(change.id);
  const { reconcileActions, proposals } = state;
  return {
    ...state,
    reconcileActions: reconcileActions.filter(isKept),
    proposals: proposals.filter(isKept),
  };
}

/**
 * Takes members that are alive again out of the pending demotions. A demotion can wait long for a
 * majority, and would then depose a master that has regained its lease. The controller proposes it
 * again if it has another reason.
 */
export function withoutDemotionsOf(state: ConsensusState, ids: readonly string[]): ConsensusState {
  const reconcileActions = state.reconcileActions.map((change) =>
    change.kind === 'demote'
      ? { ...change, ids: change.ids.filter((id) => !ids.includes(id)) }
      : change,
  );
  return { ...state, reconcileActions };
}

/** Whether this node is the only member of its cluster. */
export function isAlone(state: ConsensusState): boolean {
  const { current } = state.hardState;
  return current?.target.members.length === 1 && isVoter(state, current);
}

/** A member's gossip address in seed list form. */
export function addressOf({ host, gossipPort }: Member): string {
  return `@${endpointOf(host, gossipPort)}`;
}

/** Filters this node out of a list of ids and addresses. */
export function excludingSelf(
  { self, bootstrap }: ConsensusState,
  peers: readonly string[],
): readonly string[] {
  const own = [self.id, addressOf(self), bootstrap?.self];
  return peers.filter((peer) => !own.includes(peer));
}

/** Whether this node dissolved its cluster in order to join that member. */
export function isJoinTarget({ hardState }: ConsensusState, member: Member): boolean {
  return (
    hardState.joinTargets.includes(member.id) || hardState.joinTargets.includes(addressOf(member))
  );
}
