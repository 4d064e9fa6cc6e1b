/**
 * Decides what becomes of a client's request if the node that it is routed to has a fault which
 * gossip has not reported yet. The verdicts are those of `peerHealth.ts`.
 *
 *                          doubtful              down
 *   read of the cache      a copy; it waits if it reads a recent write (`recentWrites.ts`)
 *   blind write            waits                 another owner, under multi-master
 *   any other request      waits                 waits
 *
 * A write that has had no response is never sent again (`forwarding/lostResponse.ts`). Nor can it
 * run long afterwards: the core runs a peer's call only under the lease, and a node that has stood
 * still drops the writes of the connections that were closed meanwhile.
 */

import { routingSlotOf } from '../../../base/slot.js';
import type { Session } from '../../../pipeline/sessions/session.js';
import type { Member } from '../../../topology/topology.js';
import type { RecentWrites } from '../delivery/recentWrites.js';
import type { KeyRequest } from '../keyRequest.js';
import { canReach, intermediaryFor, type PeerHealth } from '../peerHealth.js';
import type { RequestContext } from '../requestContext.js';
import type { LocalReads } from './localReads.js';

export interface FailoverDeps extends RequestContext {
  readonly health: PeerHealth;
  readonly recentWrites: RecentWrites;
  readonly localReads: Pick<LocalReads, 'isInSync'>;
}

/** Where to send a request, in order. Without any member, it is unavailable. */
export interface Targets {
  readonly members: readonly Member[];
  /** They serve a read from their copies, in place of the node that it is routed to. */
  readonly areCopies?: boolean;
}

/** The parts of a request that both the relay and the dispatcher have. */
type Forwardable = Pick<KeyRequest, 'bytes' | 'key'>;

export class FailoverRouting {
  readonly #deps: FailoverDeps;

  constructor(deps: FailoverDeps) {
    this.#deps = deps;
  }

  /** `routed` are the targets of the request's route. */
  targetsOf(request: KeyRequest, routed: readonly Member[]): Targets | 'wait' {
    const { view, health, calls, recentWrites } = this.#deps;
    const [first, ...others] = routed;
    if (first === undefined || !view.isAlive(first.id)) return this.#reachable(request, routed);
    const verdict = health.verdictOn(first);
    const { session, level, isRead, key } = request;
    // That owner may not know yet that the master is dead. It serves a read of its copy all the
    // same, so a write that it refuses must not go on to the next.
    if (
      verdict === 'up' &&
      request.routesToMaster &&
      view.hasLostMaster(key) &&
      !view.isDurable(key)
    )
      return { members: [first], areCopies: isRead };
    // A quorum or a token gives the request the earlier writes on any owner.
    const isFree = others.length > 0 && (level !== 'one' || session.tokenState !== undefined);
    if (verdict === 'up' && isRead && others.length > 0 && !isFree)
      return this.#reachable(request, recentWrites.affect(first, request.bytes) ? [first] : routed);
    if (health.maySendTo(first)) return this.#reachable(request, routed);
    if (isFree && !request.routesToMaster) {
      const members = others.filter((other) => health.verdictOn(other) === 'up');
      if (members.length > 0) return { members };
    }
    if (isRead || calls.isRepeatable(request.bytes)) {
      const copy = this.copyFor(session, request, first);
      // A peer serves its copy only to a read that needs no other owner.
      if (copy !== undefined && (copy.id === view.self || (isRead && level === 'one')))
        return { members: [copy], areCopies: true };
    } else if (verdict === 'down') {
      const standIn = this.#firstNotDown(others);
      if (standIn !== undefined) return { members: [standIn] };
    }
    const hasSuccessor = view.route(key).some((it) => health.verdictOn(it) !== 'down');
    return hasSuccessor ? 'wait' : { members: [] };
  }

  /** The reachable targets or, without any, the first that can be reached through another node. */
  #reachable({ session }: KeyRequest, targets: readonly Member[]): Targets {
    const members = targets.filter((target) => canReach(this.#deps, target));
    // A session with a token needs a direct link, over which the target's watermark is fetched.
    if (members.length > 0 || session.tokenState !== undefined) return { members };
    return { members: targets.filter((it) => intermediaryFor(this.#deps, it)).slice(0, 1) };
  }

  /** Reads and writes choose alike, so that a read finds what was written during the fault. */
  #firstNotDown(owners: readonly Member[]): Member | undefined {
    const { health } = this.#deps;
    const owner = owners.find((it) => !['down', 'indirect'].includes(health.verdictOn(it)));
    return owner && health.verdictOn(owner) === 'up' ? owner : undefined;
  }

  /** The owner whose copy may serve a read in place of `target`, if there is one. */
  copyFor(session: Session, read: Forwardable, target: Member): Member | undefined {
    const { view, localReads, recentWrites } = this.#deps;
    const { key } = read;
    // Only the tail of a chain knows which writes are acknowledged.
    if (view.isDurable(key) || view.rules.reads === 'tail') return undefined;
    if (!session.mayReadCopies || recentWrites.affect(target, read.bytes)) return undefined;
    const owners = view.candidatesFor('read', key);
    const others = owners.filter(({ id }) => id !== target.id && view.isInSync(id));
    const copy = others.find(({ id }) => id === view.self) ?? this.#firstNotDown(others);
    // Only this node's copy can be known to have the writes of a token.
    const { tokenState } = session;
    if (tokenState && (copy?.id !== view.self || tokenState.unmet.length > 0)) return undefined;
    return copy && localReads.isInSync(copy.id) ? copy : undefined;
  }

  /** For a client's write that `executor` runs, which is this node or a peer that has responded. */
  onWrite(request: KeyRequest, executor: Member): void {
    const { view, progress, health, recentWrites } = this.#deps;
    const { key, buffer, at } = request;
    const master = view.masterOf(key);
    const isMissed =
      master !== undefined &&
      master.id !== executor.id &&
      (view.hasLostMaster(key) || health.verdictOn(master) === 'down');
    if (isMissed) health.onMissedWrite(master, executor.id);
    if (executor.id === view.self) return;
    // Until the master is declared dead, reads go to the same owner, and need not wait for this.
    const { forwardedWrites } = progress;
    if (isMissed && !view.hasLostMaster(key))
      forwardedWrites.recordSlot(routingSlotOf(view.unsharded, key), forwardedWrites.interval);
    else recentWrites.record(executor, buffer, at);
  }
}
