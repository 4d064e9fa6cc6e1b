/** Counts the partitions that lack owners, for the cluster status and the metrics. */
import type { Placement } from './placement.js';

export interface DegradedPartitions {
  /** With no reachable owner. */
  readonly unavailable: number;
  /** With a reachable owner, but not all owners reachable and complete. */
  readonly underReplicated: number;
}

export function countDegradedPartitions(
  { owners, copies, partitions, members }: Placement,
  isPresent: (id: string) => boolean,
  recovering: readonly string[],
): DegradedPartitions {
  const present = members.map(({ id }) => isPresent(id));
  const complete = members.map(({ id }) => isPresent(id) && !recovering.includes(id));
  let unavailable = 0;
  let underReplicated = 0;
  for (let at = 0; at < partitions * copies; at += copies) {
    let alive = 0;
    let intact = 0;
    for (let copy = at; copy < at + copies; copy++) {
      if (present[owners[copy] ?? 0]) alive++;
      if (complete[owners[copy] ?? 0]) intact++;
    }
    if (alive === 0) unavailable++;
    else if (intact < copies) underReplicated++;
  }
  return { unavailable, underReplicated };
}
