/** Counts the partitions that lack owners, for the cluster status and the metrics. */
import type { Placement } from './placement.js';

export interface DegradedPartitions {
  /** With no reachable owner. */
  readonly unavailable: number;
  /** With a reachable owner, but not all owners reachable and complete. */
  readonly underReplicated: number;
}

export function countDegradedPartitions(
  { runs, members }: Placement,
  isPresent: (id: string) => boolean,
  recovering: readonly string[],
): DegradedPartitions {
  const present = members.map(({ id }) => isPresent(id));
  const complete = members.map(({ id }) => isPresent(id) && !recovering.includes(id));
  let unavailable = 0;
  let underReplicated = 0;
  for (const { from, to, owners } of runs) {
    if (!owners.some((owner) => present[owner])) unavailable += to - from;
    else if (!owners.every((owner) => complete[owner])) underReplicated += to - from;
  }
  return { unavailable, underReplicated };
}
