import { expect, it } from 'vitest';
import {
  hasQuorumEverywhere,
  ownersInBothLayouts,
} from '../../../../src/server/backup/sourceNodes.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { firstTopology, layout, member } from '../../cluster/support/clusters.js';

const membersNamed = (ids: string) => [...ids].map((id) => member(id));
const survives = (topology: Topology, lost: string): boolean =>
  hasQuorumEverywhere(topology, (id) => !lost.includes(id));

it('needs a majority of the owners of every partition, not of the members', () => {
  const topology = firstTopology(membersNamed('abcde'));
  expect([survives(topology, 'a'), survives(topology, 'ab')]).toEqual([true, false]);
  expect(survives(firstTopology(membersNamed('abc'), 2), 'a')).toBe(false);
});

it('ignores a standby, unless it is still handing over its partitions', () => {
  const topology = firstTopology([...membersNamed('abc'), member('d', { weight: 0 })]);
  expect(ownersInBothLayouts(topology).map(({ id }) => id)).toEqual([...'abc']);
  expect(survives(topology, 'ad')).toBe(true);
  const migrating = { ...topology, previous: layout(membersNamed('abcd'), 3) };
  expect(ownersInBothLayouts(migrating).map(({ id }) => id)).toEqual([...'abcd']);
  expect([survives(migrating, 'd'), survives(migrating, 'ad')]).toEqual([true, false]);
});
