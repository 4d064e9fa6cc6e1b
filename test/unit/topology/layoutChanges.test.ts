import { expect, it } from 'vitest';
import { applyChange, type Change } from '../../../src/topology/change.js';
import { migrationsOf } from '../../../src/topology/migrations.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const after = (ids: string, ...changes: Change[]) =>
  changes.reduce(
    applyChange,
    firstTopology(
      [...ids].map((id) => member(id)),
      3,
    ),
  );
const TWO: Change = { kind: 'setReplicas', replicas: 2 };
const BEGIN: Change = { kind: 'beginUnsharding', databases: 4 };
const end = (version: number): Change => ({ kind: 'endResharding', version, areReady: true });

it('fewer copies are no loss, and the owners that stay compare theirs first', () => {
  expect(after('abc', TWO).lostCopies).toBeUndefined();
  expect(after('abc', { kind: 'remove', id: 'c' }, TWO).lostCopies).toBeUndefined();
  expect(new Set(migrationsOf(after('abc', TWO)).map(({ target }) => target)).size).toBe(3);
});

it('a single node changes without a migration or a new epoch', () => {
  const { previous, epoch, target } = after('a', TWO, BEGIN, end(3));
  expect([previous, epoch, target.replicas, target.unsharded]).toEqual([undefined, 1, 2, 4]);
});

it('votes for resharding count only for their topology, and not in a migration', () => {
  expect(after('abc', BEGIN, TWO, end(2)).target.resharding).toBe(4);
  const { resharding, unsharded } = after('abc', BEGIN, TWO, end(3)).target;
  expect([resharding, unsharded]).toEqual([undefined, undefined]);
  expect(() => after('abc', TWO, BEGIN)).toThrow('a migration is running');
});

it('sharding undoes unsharding, and leaves a sharded database alone', () => {
  const shard: Change = { kind: 'beginSharding', databases: 0b110 };
  expect(after('abc', BEGIN, end(2), shard).target.resharding).toBe(4);
  expect(after('abc', BEGIN, end(2), shard, end(4)).target).toEqual(after('abc').target);
});
