/**
 * Removes a member that has left in order once a new owner has joined in its place, like Consul's
 * autopilot. Otherwise a rolling replacement with new names would add voters that never return,
 * until the majority is lost.
 *
 * A node that stops cannot tell whether it will return, and a restart must not move data. So a
 * member that left has a successor only if:
 *
 * - an owner joined after it left; or
 * - a rolling replacement is in progress, in which each successor joins first: an owner has
 *   recently joined and an older one was removed, and more owners have joined than were removed.
 *
 * The removal of an owner that has recently joined only undoes that join.
 *
 * Every member applies this rule, not only the controller: gossip does not tell a new node about
 * members that left before it came.
 */
import type { Change } from '../../topology/change.js';
import { copiesOf, idsOf, type Layout, ownersIn, type Topology } from '../../topology/topology.js';
import { type LivenessMap, mustStay } from './reconcile.js';

/** Whether every partition has an owner that is up, from which the successor can stream. */
function hasLiveSources({ target, previous = target }: Topology, liveness: LivenessMap): boolean {
  const down = ownersIn(previous).filter(({ id }) => liveness.get(id)?.state !== 'alive');
  return down.length < copiesOf(previous);
}

interface Join {
  readonly id: string;
  readonly atMs: number;
}

const ownerIdsOf = (layout: Layout): string[] => idsOf(ownersIn(layout));

/** Pairs the owners that join with those that leave. Times are on the monotonic clock. */
export class Successors {
  readonly #windowMs: number;
  #topology: Topology | undefined;
  /** The joins that no removal has been paired with, oldest first. */
  #joins: Join[] = [];
  /** When a removal was last paired with a join. */
  #pairedMs = Number.NEGATIVE_INFINITY;

  /** Joins and removals are forgotten after `windowMs`. */
  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  /** Call with every topology that this node learns. */
  onTopology(topology: Topology, nowMs: number): void {
    const before = this.#topology;
    this.#topology = topology;
    const isSameCluster = before?.cluster === topology.cluster;
    const joins = isSameCluster ? this.#recentJoins(nowMs) : [];
    // A new node's first topology shows its own join only as a migration.
    const { target, previous = target } = topology;
    const from = ownerIdsOf(isSameCluster ? before.target : previous);
    const to = ownerIdsOf(target);
    const removed = from.filter((id) => !to.includes(id) && !joins.some((it) => it.id === id));
    const added = to.filter((id) => !from.includes(id));
    this.#joins = joins.filter(({ id }) => to.includes(id));
    // A standby that takes a member's place in one change is no successor to another.
    for (const id of added.slice(removed.length)) this.#joins.push({ id, atMs: nowMs });
    const growth = added.length - removed.length;
    if (growth < 0 && this.#joins.splice(growth).length > 0) this.#pairedMs = nowMs;
  }

  #recentJoins(nowMs: number): Join[] {
    return this.#joins.filter(({ atMs }) => nowMs - atMs < this.#windowMs);
  }

  /** The removal to propose now, if any. There is at most one, because it uses up a successor. */
  removals(liveness: LivenessMap, nowMs: number): Change[] {
    const topology = this.#topology;
    const joinedMs = this.#recentJoins(nowMs).at(-1)?.atMs;
    if (topology === undefined || joinedMs === undefined) return [];
    const owners = ownersIn(topology.target);
    const isRolling =
      nowMs - this.#pairedMs < this.#windowMs && owners.length > topology.target.replicas;
    const replaced = owners.find(({ id }) => {
      const member = liveness.get(id);
      const hasSuccessor = member?.state === 'left' && (isRolling || member.sinceMs <= joinedMs);
      return hasSuccessor && !mustStay(topology, id, liveness);
    });
    if (replaced === undefined || !hasLiveSources(topology, liveness)) return [];
    return [{ kind: 'remove', id: replaced.id }];
  }
}
