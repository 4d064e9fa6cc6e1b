/**
 * `orlop cluster recover`: continues with the surviving minority of a cluster, on an operator's
 * word that the other members are lost. This is the only topology change without a majority.
 *
 * The lost members may have decided versions that no survivor knows, or may still be running. The
 * forced topology therefore skips many versions. It then conflicts with none of theirs, and
 * supersedes them all: a lost member that returns adopts it and joins like a new node.
 */
import { ChangeError, forceRemoval } from '../../topology/change.js';
import { isMajorityIn, type Topology } from '../../topology/topology.js';

/** Far more than the changes that the lost members could make before they meet a survivor. */
const VERSION_GAP = 10_000;

/** A member's own report of its cluster state. */
export interface MemberReport {
  /** Empty if it has no cluster. */
  readonly cluster?: string | undefined;
  readonly topologyVersion?: number | undefined;
}

export interface RecoveryInputs {
  /** The id of this node, a member of `topology`. */
  readonly self: string;
  readonly topology: Topology;
  /** Whether gossip considers a member alive or suspect. */
  readonly isAlive: (id: string) => boolean;
  /** By id, for the other members that have just responded. */
  readonly reports: ReadonlyMap<string, MemberReport>;
  /** The members that the operator has declared lost. */
  readonly confirmed: readonly string[];
}

/** The ids of the members that are down or have lost their cluster state. */
function lostMembers({ self, topology, isAlive, reports }: RecoveryInputs): string[] {
  const others = topology.target.members.map(({ id }) => id).filter((id) => id !== self);
  return others.filter((id) => {
    const report = reports.get(id);
    if (report === undefined && isAlive(id))
      throw new ChangeError(`${id} does not respond, but has not been declared dead: try again`);
    if (report?.cluster !== topology.cluster) return true;
    if ((report.topologyVersion ?? 0) <= topology.version) return false;
    throw new ChangeError(`${id} has a newer topology than this node: try again`);
  });
}

/** The topology of the survivors. Throws `ChangeError` with the reason for a refusal. */
export function recoveredTopology(inputs: RecoveryInputs): Topology {
  const { self, topology, confirmed } = inputs;
  const { members } = topology.target;
  const lost = lostMembers(inputs);
  if (isMajorityIn(topology, (id) => !lost.includes(id))) {
    throw new ChangeError(
      'a majority of the members is reachable: use "orlop cluster forget" for a dead member',
    );
  }
  if ([...new Set(confirmed)].sort().join() !== lost.join()) {
    throw new ChangeError(
      `${lost.length} of ${members.length} members are lost, and recovery gives up the writes ` +
        'that only they have. Make sure that they are not running behind a network partition, ' +
        `then confirm with "orlop cluster recover ${lost.join()}"`,
    );
  }
  // Each member has its own gap, so that two recoveries do not produce the same version.
  const gap = VERSION_GAP * (1 + members.findIndex(({ id }) => id === self));
  return forceRemoval(topology, lost, topology.version + gap);
}
