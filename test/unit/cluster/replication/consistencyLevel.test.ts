import { describe, expect, test } from 'vitest';
import {
  type OwnerGroups,
  type QuorumStatus,
  QuorumTracker,
} from '../../../../src/cluster/replication/consistencyLevel.js';
import type { ConsistencyLevel } from '../../../../src/protocol/consistencyLevel.js';

function statusOf(
  owners: OwnerGroups,
  level: ConsistencyLevel,
  acked: string,
  failed = '',
): QuorumStatus {
  const tracker = new QuorumTracker(owners, level);
  for (const id of acked) tracker.acknowledge(id);
  for (const id of failed) tracker.fail(id);
  return tracker.status;
}

describe('QuorumTracker', () => {
  test.each<[OwnerGroups, ConsistencyLevel, string, string, QuorumStatus]>([
    [[['a', 'b', 'c']], 'one', '', 'ab', 'pending'],
    [[['a', 'b', 'c']], 'one', 'c', 'ab', 'reached'],
    [[['a', 'b', 'c']], 'one', '', 'abc', 'impossible'],
    [[['a', 'b', 'c']], 'quorum', 'a', 'b', 'pending'],
    [[['a', 'b', 'c']], 'quorum', 'ac', '', 'reached'],
    [[['a', 'b', 'c']], 'quorum', 'a', 'bc', 'impossible'],
    [[['a', 'b']], 'quorum', 'a', '', 'pending'],
    [[['a', 'b']], 'quorum', 'a', 'b', 'impossible'],
    [[['a']], 'quorum', 'a', '', 'reached'],
    [[['a', 'b', 'c']], 'all', 'ab', '', 'pending'],
    [[['a', 'b', 'c']], 'all', 'ab', 'c', 'impossible'],
    [[['a', 'b', 'c']], 'all', 'abc', '', 'reached'],
  ])('owners %j at %s, acked by %s, failed on %s: %s', (owners, level, acked, failed, status) => {
    expect(statusOf(owners, level, acked, failed)).toBe(status);
  });

  test('needs a majority of both groups during a migration', () => {
    const owners = [
      ['a', 'b', 'c'],
      ['c', 'd', 'e'],
    ];
    expect(statusOf(owners, 'quorum', 'abc')).toBe('pending');
    expect(statusOf(owners, 'quorum', 'de')).toBe('pending');
    expect(statusOf(owners, 'quorum', 'acd')).toBe('reached');
    expect(statusOf(owners, 'quorum', 'abc', 'de')).toBe('impossible');
    expect(statusOf(owners, 'one', 'e', 'abcd')).toBe('reached');
    expect(statusOf(owners, 'all', 'abcd')).toBe('pending');
  });

  test('counts only owners, and each only once', () => {
    const tracker = new QuorumTracker([['a', 'b', 'c']], 'quorum');
    expect(tracker.acknowledge('a')).toBe('pending');
    expect(tracker.acknowledge('a')).toBe('pending');
    expect(tracker.acknowledge('x')).toBe('pending');
    expect(tracker.fail('a')).toBe('pending');
    expect(tracker.fail('b')).toBe('pending');
    expect(tracker.acknowledge('b')).toBe('reached');
  });

  test('quorums of the same or adjacent topologies intersect', () => {
    const groups = [
      ['a', 'b', 'c'],
      ['b', 'c', 'd'],
    ];
    const ids = ['a', 'b', 'c', 'd'];
    const stages = [[groups[0]], groups, [groups[1]]] as string[][][];
    const sets = Array.from({ length: 2 ** ids.length }, (_, bits) =>
      ids.filter((__, at) => (bits >> at) & 1),
    );
    const quorums = stages.map((owners) =>
      sets.filter((set) => statusOf(owners, 'quorum', set.join('')) === 'reached'),
    );
    for (const [at, some] of quorums.entries()) {
      for (const others of quorums.slice(at, at + 2)) {
        for (const one of some) {
          for (const other of others) expect(one.some((id) => other.includes(id))).toBe(true);
        }
      }
    }
  });
});
