import { expect, it } from 'vitest';
import { backupSourceDocument } from '../../../../src/admin/backupSource.js';
import {
  hasQuorumEverywhere,
  listingProblem,
  ownersIn,
} from '../../../../src/cli/backup/sources.js';
import { ReplicationProgress } from '../../../../src/cluster/replication/replicationProgress.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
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
  expect(ownersIn(topology).map(({ id }) => id)).toEqual([...'abc']);
  expect(survives(topology, 'ad')).toBe(true);
  const migrating = { ...topology, previous: layout(membersNamed('abcd'), 3) };
  expect(ownersIn(migrating).map(({ id }) => id)).toEqual([...'abcd']);
  expect([survives(migrating, 'd'), survives(migrating, 'ad')]).toEqual([true, false]);
});

it('rejects the list of a node that is recovering, replaced or on another topology', () => {
  const cluster = new ClusterView();
  const progress = ReplicationProgress.create(1);
  const describe = (runId = '1') =>
    backupSourceDocument({ runId, isEncrypted: false, cluster, progress });
  expect(listingProblem(describe(), describe())).toMatch('not joined');
  const topology = firstTopology(membersNamed('abc'));
  cluster.identify('a');
  cluster.setTopology(topology);
  const expected = describe();
  expect(listingProblem(describe(), expected)).toBeUndefined();
  expect(listingProblem(describe('2'), expected)).toMatch('restarted');
  expect(listingProblem(describe(), { ...expected, node: 'b' })).toMatch('another node');
  cluster.setTopology({ ...topology, version: 2 });
  expect(listingProblem(describe(), expected)).toMatch('topology has changed');
  progress.replicaState.setLostWrites(true);
  expect(listingProblem(describe(), describe())).toMatch('recovering');
});
