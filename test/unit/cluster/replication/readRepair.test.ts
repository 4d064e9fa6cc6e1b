import { describe, expect, test } from 'vitest';
import {
  type ReplicaVersion,
  resolveVersions,
} from '../../../../src/cluster/replication/readRepair.js';

describe('read repair', () => {
  const replica = (
    id: string,
    version?: number,
    more: Partial<ReplicaVersion> = {},
  ): ReplicaVersion => ({
    id,
    version: version === undefined ? undefined : BigInt(version),
    tombstone: false,
    evictionWatermark: 0n,
    ...more,
  });

  test('picks the newest version and lists the stale replicas', () => {
    const { newest, stale } = resolveVersions([replica('a', 3), replica('b', 5), replica('c')]);
    expect([newest?.id, stale]).toEqual(['b', ['a', 'c']]);
    expect(resolveVersions([replica('a', 5), replica('b', 5)]).stale).toEqual([]);
    expect(resolveVersions([replica('a'), replica('b')])).toEqual({ newest: undefined, stale: [] });
  });

  test('prefers a tombstone at equal versions, in any order', () => {
    const [item, tombstone] = [replica('a', 5), replica('b', 5, { tombstone: true })];
    for (const order of [
      [item, tombstone],
      [tombstone, item],
    ]) {
      const { newest, stale } = resolveVersions(order);
      expect([newest?.id, stale]).toEqual(['b', ['a']]);
    }
  });

  test('does not resurrect evicted or cleaned-up keys', () => {
    const evicted = replica('a', undefined, { evictionWatermark: 5n });
    expect(resolveVersions([evicted, replica('b', 5)]).stale).toEqual([]);
    expect(resolveVersions([evicted, replica('b', 6)]).stale).toEqual(['a']);
    // The evicted version may be a write made after the delete.
    const removed = replica('a', 2, { tombstone: true, evictionWatermark: 5n });
    expect(resolveVersions([removed, replica('b', 5)]).stale).toEqual([]);
    expect(resolveVersions([removed, replica('b', 6)]).stale).toEqual(['a']);
  });
});
