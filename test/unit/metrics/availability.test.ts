import { expect, test } from 'vitest';
import { SLOTS } from '../../../src/base/slot.js';
import { availabilityFamilies } from '../../../src/metrics/clusterFamilies.js';
import { applyChange } from '../../../src/topology/change.js';
import type { Topology } from '../../../src/topology/topology.js';
import { ClusterView } from '../../../src/topology/view.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const clusterOf = (ids: string): Topology =>
  firstTopology(
    [...ids].map((id) => member(id)),
    3,
  );
const joining = applyChange(clusterOf('abc'), { kind: 'admit', member: member('d') });

// The values are: majority, under-replicated partitions, unavailable partitions, lost copies.
test.each<[string, Topology | undefined, string, number[]]>([
  ['no topology', undefined, '', [0, 0, 0, 0]],
  ['all members up', clusterOf('abc'), '', [1, 0, 0, 0]],
  ['one of three down', clusterOf('abc'), 'c', [1, SLOTS, 0, 0]],
  ['exactly half down', clusterOf('ab'), 'b', [0, SLOTS, 0, 0]],
  ['a new owner down, which has no data yet', joining, 'd', [1, 0, 0, 0]],
  ['all owners of the data down', joining, 'abc', [0, 0, SLOTS, 0]],
  ['an owner removed', { ...clusterOf('ab'), lostCopies: 1 }, '', [1, 0, 0, 1]],
])('the availability metrics with %s', (_, topology, down, expected) => {
  const view = new ClusterView();
  if (topology !== undefined) view.setTopology(topology);
  view.setDown([...down]);
  const samples = availabilityFamilies(view).flatMap((family) => family.samples);
  expect(samples.map(({ value }) => value)).toEqual(expected);
});
