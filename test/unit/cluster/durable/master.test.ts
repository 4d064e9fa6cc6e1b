import { expect, test, vi } from 'vitest';
import { ignore } from '../../../../src/base/ignore.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { DurableContext } from '../../../../src/cluster/durable/context.js';
import { Master } from '../../../../src/cluster/durable/master.js';
import { applyChange } from '../../../../src/topology/change.js';
import { replicaSetsOf } from '../../../../src/topology/replicaSets.js';
import { firstTopology, member } from '../support/clusters.js';

test('a repeated promise causes no review of the partitions', () => {
  const topology = applyChange(firstTopology([member('a')], 2), {
    kind: 'admit',
    member: member('b'),
  });
  const context = { random: seededRandom(1), view: { self: 'a' } } as DurableContext;
  const onChange = vi.fn();
  const master = new Master(context, { onChange, onAck: ignore, mayDefer: () => true });
  const promise = (): boolean => master.promise(({ target }) => target);
  for (const [partition, set] of replicaSetsOf(topology, 1)) master.sets.set(partition, set);
  expect(promise()).toBe(false);

  const { linked } = master.followerOf('b');
  for (const partition of master.sets.keys()) linked.add(partition);
  expect([promise(), promise(), promise()]).toEqual([true, true, true]);
  expect(onChange).toHaveBeenCalledOnce();

  linked.delete(0);
  expect(promise()).toBe(false);
});
