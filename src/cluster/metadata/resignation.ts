/**
 * Removes a stopping node from the topology if it has no data directory. Its vote and its data end
 * with its process, so as a member it would only count against the majority, and in a cluster of
 * two no majority could readmit it. The removal is an ordinary topology change, on which the node
 * still votes.
 */
import type { Timers } from '../../base/timers.js';
import { validateChange } from '../../topology/change.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { Gossip } from '../membership/gossip.js';
import type { Seed } from '../membership/member.js';
import type { Controller } from './controller.js';

const POLL_MS = 50;
/** Leaves time for one retry of the proposal. */
const TIMEOUT_MS = 2_000;

export interface ResignationDeps {
  readonly gossip: Pick<Gossip, 'seeds'>;
  readonly view: ClusterView;
  readonly controller: Pick<Controller, 'metadata' | 'suspendJoining'>;
  readonly timers: Timers;
}

/**
 * Seeds that restart together bootstrap a new cluster. It merges with the old one only if they are
 * still members there, or if the old one has a single member left.
 */
function risksSecondCluster(seeds: readonly Seed[], members: readonly Member[]): boolean {
  const nonSeeds = members.filter(({ id }) => !seeds.some((seed) => seed.id === id));
  return seeds.some(({ self }) => self) && nonSeeds.length > 1;
}

function canResign({ gossip, view, controller }: ResignationDeps): boolean {
  const { topology, self } = view;
  if (topology === undefined || !controller.metadata.isMember) return false;
  const { members } = topology.target;
  if (risksSecondCluster(gossip.seeds(), members)) return false;
  const hasMajority = 2 * members.filter(({ id }) => view.isAlive(id)).length > members.length;
  return hasMajority && validateChange(topology, { kind: 'remove', id: self }) === undefined;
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
  metadata.propose({ kind: 'remove', id: view.self });
}
