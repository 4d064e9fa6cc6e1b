/**
 * Removes a stopping node from the topology if it has no data directory. Its vote and its data end
 * with its process, so as a member it would only count against the majority, and in a cluster of
 * two no majority could readmit it. The removal is an ordinary topology change, on which the node
 * still votes.
 *
 * A node that may have the only copy of a write to a durable database stays a member. The database
 * then waits for it, so that it does not silently go on without that write.
 */
import type { Timers } from '../../base/timers.js';
import { validateChange } from '../../topology/change.js';
import { mayHaveOnlyCopy } from '../../topology/replicaSets.js';
import { isMoreThanHalfIn } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { Controller } from './controller.js';

const POLL_MS = 50;
/** Leaves time for one retry of the proposal. */
const TIMEOUT_MS = 2_000;

export interface ResignationDeps {
  readonly view: ClusterView;
  readonly controller: Pick<
    Controller,
    'metadata' | 'hasSeeds' | 'isSeedOfMember' | 'suspendJoining'
  >;
  readonly timers: Timers;
}

function canResign({ view, controller }: ResignationDeps): boolean {
  const { topology, self } = view;
  if (topology === undefined || !controller.metadata.isMember) return false;
  const { members } = topology.target;
  // A node without seeds is found again as a member, or as a seed of the others. It relies on the
  // second only in a cluster of two, which could not readmit it.
  if (!controller.hasSeeds && (members.length > 2 || !controller.isSeedOfMember)) return false;
  if (mayHaveOnlyCopy(topology, self, (id) => view.isAlive(id))) return false;
  // With the casting vote it could decide alone, but no member would learn of that.
  if (!isMoreThanHalfIn(topology, (id) => view.isAlive(id))) return false;
  return validateChange(topology, { kind: 'forget', id: self }) === undefined;
}

/**
 * Calls `done` once another member knows of the removal, or when that is impossible or takes too
 * long. A removal that only this node knows of would leave the others waiting for its vote.
 */
export function resign(deps: ResignationDeps, done: () => void): void {
  const { view, controller, timers } = deps;
  const { metadata } = controller;
  if (!canResign(deps)) {
    done();
    return;
  }
  let isDone = false;
  const finish = (): void => {
    if (isDone) return;
    isDone = true;
    poll.cancel();
    timeout.cancel();
    done();
  };
  const poll = timers.every(POLL_MS, () => {
    if (metadata.isMember) {
      if (!canResign(deps)) finish();
      return;
    }
    const live = view.topology?.target.members.filter(({ id }) => view.isAlive(id)) ?? [];
    for (const { id } of live) metadata.confirmTopology(id, finish);
  });
  const timeout = timers.after(TIMEOUT_MS, finish);
  controller.suspendJoining();
  metadata.propose({ kind: 'forget', id: view.self });
}
