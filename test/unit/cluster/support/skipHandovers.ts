import type { ClusterView } from '../../../../src/topology/view.js';

/** Stands in for `MasterHandover` on a node without replication: each hand-over ends at once. */
export function skipHandovers(view: ClusterView): void {
  const finish = (): void => {
    if (!view.hasPrimaries) view.confirm();
    view.settle();
  };
  view.onTopology(finish);
  view.onLiveness(finish);
}
