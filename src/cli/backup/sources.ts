/** Decides which nodes a cluster backup lists keys from, and whether enough of them succeeded. */
import type { BackupSourceDocument } from '../../admin/backupSource.js';
import { isLevelMet } from '../../cluster/replication/consistencyLevel.js';
import { ownersOf, placementOf } from '../../topology/placement.js';
import type { Layout, Member, Topology } from '../../topology/topology.js';

function layoutsOf({ previous, target }: Topology): Layout[] {
  return previous === undefined ? [target] : [previous, target];
}

/** The members that own partitions, before or after a migration in progress. */
export function ownersIn(topology: Topology): Member[] {
  const members = layoutsOf(topology).flatMap((layout) => layout.members);
  const owners = members.filter(({ weight }) => weight > 0);
  return [...new Map(owners.map((member) => [member.id, member])).values()];
}

/** Whether every partition has a majority of usable owners, in both layouts of a migration. */
export function hasQuorumEverywhere(
  topology: Topology,
  isUsable: (id: string) => boolean,
): boolean {
  return layoutsOf(topology).every((layout) => {
    const placement = placementOf(layout, topology.partitioner);
    for (let partition = 0; partition < placement.partitions; partition++) {
      const owners = ownersOf(placement, partition).map(({ id }) => id);
      if (!isLevelMet([owners], 'quorum', isUsable)) return false;
    }
    return true;
  });
}

/** The state in which a node must be from the start of its listing to the end. */
export type ExpectedSource = Pick<BackupSourceDocument, 'node' | 'run' | 'topology'>;

/** Why the keys that a node lists may be incomplete, if they may be. */
export function listingProblem(
  actual: BackupSourceDocument,
  expected: ExpectedSource,
): string | undefined {
  if (actual.problem !== null) return actual.problem;
  if (actual.node !== expected.node) return 'another node responds at its address';
  if (actual.run !== expected.run) return 'it has restarted';
  return actual.topology === expected.topology ? undefined : 'the topology has changed';
}
