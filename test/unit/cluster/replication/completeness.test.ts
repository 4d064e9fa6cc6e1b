import { expect, test } from 'vitest';
import { incompleteReason } from '../../../../src/cluster/replication/completeness.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { applyChange } from '../../../../src/topology/change.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { firstTopology, member, viewIn } from '../support/clusters.js';

function reasonIn(topology: Topology, self: string): string | undefined {
  const view = viewIn(topology, self);
  return incompleteReason(ReplicationProgress.create(1), view);
}

test('a node is incomplete unless it holds partitions', () => {
  const first = firstTopology([member('a'), member('b'), member('c', { weight: 0 })]);
  expect(reasonIn(first, 'a')).toBeUndefined();
  expect(reasonIn(first, 'c')).toMatch(/standby/);
  const growing = applyChange(first, { kind: 'setWeight', id: 'c', weight: 1 });
  expect(reasonIn(growing, 'c')).toMatch(/still receiving/);
  const draining = applyChange(first, { kind: 'setWeight', id: 'a', weight: 0 });
  expect(reasonIn(draining, 'a')).toBeUndefined();
  const drained = applyChange(draining, { kind: 'commit', version: draining.version });
  expect(reasonIn(drained, 'a')).toMatch(/standby/);
});
