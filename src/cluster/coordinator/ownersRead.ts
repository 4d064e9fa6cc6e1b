/**
 * A read of a key that several of its owners are asked for, over the links of one thread. When one
 * of them knows a later configuration than this thread, the read is to begin anew as soon as that
 * is known here: others may own the key.
 */
import type { Clock } from '../../base/clock.js';
import type { Timers } from '../../base/timers.js';
import type { Settle } from '../../pipeline/localClient.js';
import type { Reach } from '../replication/reach.js';
import { type Member, membersOf } from '../topology/configuration.js';
import type { ClusterView } from '../topology/view.js';
import type { Forwarder } from '../transport/forwarder.js';
import { countedIn } from './ledWay.js';
import { type ManyAsked, readFromMany } from './manyRead.js';
import { Patience } from './patience.js';

/** What owners are asked with. */
export interface OwnersReadDeps {
  readonly view: ClusterView;
  readonly reach: Reach;
  readonly forwarder: Forwarder;
  readonly clock: Clock;
  readonly timers: Timers;
  /** Asks this node's own store; settled once, later. */
  readonly inquire: (request: Uint8Array, settle: Settle) => void;
}

/** Whether a member can be asked, which may be this node. */
export function canBeAsked(
  { view, forwarder }: Pick<OwnersReadDeps, 'view' | 'forwarder'>,
  member: Member,
): boolean {
  return member.id === view.self || (view.isAlive(member.id) && forwarder.reaches(member));
}

/**
 * Reads until `untilMs` on the monotonic clock. `done` is called once: with the answer under the id
 * 0, or without one when there is another configuration now to read under.
 */
export function readFromOwners(
  deps: OwnersReadDeps,
  read: ManyAsked,
  untilMs: number,
  done: (response: Uint8Array | undefined) => void,
): void {
  const { view, reach, forwarder, clock, timers, inquire } = deps;
  const members = new Map(membersOf(view.configuration).map((member) => [member.id, member]));
  const patience = new Patience(deps, untilMs, done);
  readFromMany({
    ...read,
    owners: countedIn(view, read.groups),
    number: view.configuration?.number ?? 0,
    nowMs: () => clock.nowMs(),
    maxSkewMs: reach.maxSkewMs,
    repairs: !view.isLed,
    timers,
    reaches: (id) => {
      const member = members.get(id);
      return member !== undefined && canBeAsked(deps, member);
    },
    ask: (owner, request, settle) => {
      const member = members.get(owner);
      const isOwn = owner === view.self;
      // A node that does not count says nothing to itself either.
      const counts = read.level !== 'quorum' || reach.countsForQuorum;
      if (isOwn && counts) inquire(request, settle);
      else if (!isOwn && member !== undefined) forwarder.ask(member, request, untilMs, settle);
      else timers.soon(() => settle(undefined));
    },
    outdated: () => patience.begin(),
    done: (response, isReached) => patience.end(response, isReached),
  });
}
