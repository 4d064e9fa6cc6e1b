/**
 * What the machine of agreement (`agreement.ts`) is made of: what a node knows, what can happen to
 * it, and what follows. All of it is plain data that is never changed.
 */

import { soundly } from '../../base/fields.js';
import type { Ballot } from '../consensus/paxos/ballot.js';
import type { Round } from '../consensus/paxos/register.js';
import type { Change } from '../topology/change.js';
import { type Configuration, type Member, memberOf, NO_DIGEST } from '../topology/configuration.js';
import { decodeConfiguration, digestOfConfiguration } from '../topology/configurationCodec.js';
import type { Founding } from '../topology/founding.js';
import { isSealed, type Memory, type RegisterName, type Value } from './memory.js';
import type { Message } from './message.js';

/** An attempt of this node, and whom it asks. */
export interface Attempt {
  readonly register: RegisterName;
  /** Ids of members, or addresses (`@host:port`) of those who found. */
  readonly voters: readonly string[];
  readonly round: Round<Value>;
  /** Who has promised, as they call themselves. */
  readonly promisers: readonly Member[];
}

/** All that a node knows of agreements. */
export interface AgreementState {
  /** This node, with the boot of its memory. */
  readonly me: Member;
  /** What has to be kept. */
  readonly memory: Memory;
  /** The cluster that this node may found with others, if it was told whom. */
  readonly founding?: Founding | undefined;
  /** Changes that follow from who is alive, in order; void once there is another configuration. */
  readonly duties: readonly Change[];
  /** Changes that somebody wants this node to bring about, in order. */
  readonly wishes: readonly Change[];
  readonly attempt?: Attempt | undefined;
  /** The highest ballot that was in the way. */
  readonly above?: Ballot | undefined;
}

/** What can happen. */
export type Event =
  | { readonly kind: 'message'; readonly from: string; readonly message: Message }
  /** Somebody wants a change. */
  | { readonly kind: 'wish'; readonly change: Change }
  /** What this node sees now asks for these changes, and for none that it asked for before. */
  | { readonly kind: 'duties'; readonly changes: readonly Change[] }
  /**
   * Time has passed without a result: try again. `peers` are whom to ask to be taken in: ids, or
   * addresses as in a list.
   */
  | { readonly kind: 'retry'; readonly peers: readonly string[] }
  /** These members are there: whoever was to be taken out because it was gone stays. */
  | { readonly kind: 'returned'; readonly ids: readonly string[] }
  /** What entries of the list of those who found turn out to be; `self` stays once it is known. */
  | ({ readonly kind: 'recognised' } & Pick<Founding, 'self' | 'first'>)
  /** Give up a cluster of one, and ask `peers` to be taken in. */
  | { readonly kind: 'dissolve'; readonly peers: readonly string[] };

/** A message and its addressee. */
export interface Send {
  readonly to: string;
  readonly message: Message;
}

/** What follows from an event. */
export interface Effects {
  readonly state: AgreementState;
  /** Whether the memory has to be kept before anything is sent. */
  readonly store: boolean;
  readonly sends: readonly Send[];
  /** The configuration that is known from now on, when it is another one. */
  readonly learned?: Configuration | undefined;
  /** A wish that can't be fulfilled, and why. */
  readonly refused?: { readonly change: Change; readonly why: string } | undefined;
}

/** Wishes that wait. */
export const MAX_WISHES = 64;

/** A node before anything has happened. */
export function agreementOf(me: Member, memory: Memory, founding?: Founding): AgreementState {
  const state = { me: { ...me, boot: memory.boot }, memory, duties: [], wishes: [] };
  return founding === undefined ? state : { ...state, founding };
}

/** Whether this node, with its memory, is a member of a configuration. */
export function isVoter({ me }: AgreementState, { layout }: Configuration): boolean {
  return memberOf(layout, me.id)?.boot === me.boot;
}

/** Whether a request can be meant: a step that does not follow from `current` is nobody's. */
export function isSane(
  { current }: Memory,
  { register, request }: Message & { kind: 'request' },
): boolean {
  if (request.kind === 'prepare') return true;
  const step = soundly(() => decodeConfiguration(request.value));
  if (step === undefined || step.number !== register.number) return false;
  if (current === undefined) return step.previous === NO_DIGEST;
  return step.cluster === current.cluster && step.previous === digestOfConfiguration(current);
}

/**
 * The wishes that outlast a step. Whoever is still to be admitted asks again; one that does not may
 * be another by now. None holds in another cluster: that the moves of number 6 have arrived says
 * nothing of the number 6 there.
 */
export function wishesAfter({ wishes, memory }: AgreementState, next: Configuration): Change[] {
  const { cluster } = memory.current ?? next;
  return cluster === next.cluster ? wishes.filter(({ kind }) => kind !== 'admit') : [];
}

/** The state without changes that take one of `ids` out; a node may take itself out. */
export function withReturned(state: AgreementState, ids: readonly string[]): AgreementState {
  const isOpen = (change: Change): boolean => {
    const takesOut = change.kind === 'remove' || change.kind === 'replace';
    return !takesOut || change.id === state.me.id || !ids.includes(change.id);
  };
  const { duties, wishes } = state;
  return { ...state, duties: duties.filter(isOpen), wishes: wishes.filter(isOpen) };
}

/** Whether this node is all there is of its cluster. */
export function isAlone(state: AgreementState): boolean {
  const { current } = state.memory;
  return current?.layout.members.length === 1 && isVoter(state, current);
}

/** Where a member gossips, as in a list. */
function addressOf({ host, gossipPort }: Member): string {
  return host.includes(':') ? `@[${host}]:${gossipPort}` : `@${host}:${gossipPort}`;
}

/** Those of `peers`, ids or addresses, that are not this node. */
export function othersAmong(
  { me, founding }: AgreementState,
  peers: readonly string[],
): readonly string[] {
  const own = [me.id, addressOf(me), founding?.self];
  return peers.filter((peer) => !own.includes(peer));
}

/** Whether this node is alone, and was started to join others. */
export function isSeeking(state: AgreementState): boolean {
  const { founding } = state;
  return isAlone(state) && (founding?.list.some((entry) => entry !== founding.self) ?? false);
}

/**
 * Whether this node, if it is alone, belongs to the cluster that `from` is in: it was a member and
 * lost its memory, or was started to join such a cluster. Of others that run alone it joins only
 * the first. Two can't do without the one that lost its memory: there the other one comes here.
 */
export function isToldToJoin(
  state: AgreementState,
  from: string,
  { name, layout: { members } }: Configuration,
): boolean {
  const { me, founding, memory } = state;
  if (memory.current?.name !== name) return false;
  if (members.length > 2 && members.some(({ id }) => id === me.id)) return true;
  const isFirst = founding?.first === from || members.map(addressOf)[0] === founding?.first;
  return isSeeking(state) && (members.length > 1 || isFirst);
}

/** Whether this node has given up its cluster to be taken in by that member. */
export function isHost({ memory }: AgreementState, member: Member): boolean {
  return memory.hosts.includes(member.id) || memory.hosts.includes(addressOf(member));
}

/**
 * Whether this node may become a member of another cluster: it has none, has given up its own, or
 * that has no majority without those who belong to the other one. These are members who lost their
 * memories and are known there by another boot, and nodes that asked several and were taken in by
 * both clusters: they go to the larger one, or else to that with the lower id.
 */
export function isFreeFor(
  { me, memory }: AgreementState,
  { layout, name, cluster }: Configuration,
): boolean {
  const { current } = memory;
  if (current === undefined || isSealed(memory)) return true;
  if (current.name !== name) return false;
  const { members } = current.layout;
  const more = layout.members.length - members.length;
  const isAhead = more > 0 || (more === 0 && cluster < current.cluster);
  const staying = members.filter(({ id, boot }) => {
    const there = memberOf(layout, id);
    // Whoever is known there by another boot has lost its memory, but this node knows its own.
    return there === undefined || (there.boot === boot ? !isAhead : id === me.id);
  });
  return 2 * staying.length <= members.length;
}
