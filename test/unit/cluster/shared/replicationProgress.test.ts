import { describe, expect, test } from 'vitest';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';

describe('ReplicationProgress', () => {
  test('reuses the row of a former member when the table is full', () => {
    const mine = ReplicationProgress.create(1);
    const theirs = new ReplicationProgress(mine.buffer);
    const names = Array.from({ length: 256 }, (_, n) => `node-${n}`);
    for (const name of names) expect(mine.peers.allocateRow(name)).toBeDefined();
    const row = theirs.peers.rowOf('node-7') ?? -1;
    mine.peers.setRunId(row, 'a'.repeat(16));
    mine.peers.raiseAckedRound(row, 9);
    mine.peers.setFlags('node-7', 1);
    mine.peers.markDropped(0);
    const isMember = (id: string): boolean => id !== 'node-7';
    expect(mine.peers.allocateRow('late', () => true)).toBeUndefined();
    expect(mine.peers.allocateRow('late', isMember)).toBe(row);
    expect([theirs.peers.rowOf('late'), theirs.peers.rowOf('node-7')]).toEqual([row, undefined]);
    expect([theirs.peers.ackedRound(row), theirs.peers.isCatchingUp('late')]).toEqual([0, false]);
    expect(theirs.peers.runIdOf(row)).toBe('0'.repeat(16));
    // A returning member may get another row, so the new generation must exceed all others.
    const generations = names.map((_, n) => theirs.peers.generation(n));
    expect(
      generations.filter((generation) => generation >= theirs.peers.generation(row)).length,
    ).toBe(1);
    expect(theirs.peers.rowOf('node-255')).toBe(255);
  });

  test('lets a node that has just started trust a peer only once that has reported', () => {
    const progress = ReplicationProgress.create(1);
    progress.peers.allocateRow('b');
    progress.replicaState.setCatchingUp(true);
    expect(progress.mayBeStale('b', 'a')).toBe(true);
    progress.peers.setFlags('b', 0);
    expect([progress.mayBeStale('a', 'a'), progress.mayBeStale('b', 'a')]).toEqual([true, false]);
  });

  test('shares acknowledged rounds and generations across threads', () => {
    const mine = ReplicationProgress.create(3);
    const theirs = new ReplicationProgress(mine.buffer);
    expect(theirs.peers.rowOf('b')).toBeUndefined();
    const row = mine.peers.allocateRow('b') ?? -1;
    expect(mine.peers.allocateRow('c')).toBe(row + 1);
    expect([theirs.peers.rowOf('c'), theirs.peers.rowOf('b')]).toEqual([row + 1, row]);
    const rounds = (): number[] => [
      theirs.peers.ackedRound(row),
      theirs.peers.ackedCacheRound(row),
    ];
    mine.peers.raiseAckedRound(row, 5, 7);
    expect(rounds()).toEqual([5, 7]);
    mine.peers.raiseAckedRound(row, 3, 2 ** 40);
    expect(rounds()).toEqual([5, 2 ** 40]);
    const before = theirs.peers.generation(row);
    mine.peers.markDropped(row);
    expect(theirs.peers.generation(row)).not.toBe(before);
    expect(theirs.peers.isConnected(row)).toBe(false);
    mine.peers.setConnected(row, true);
    expect(theirs.peers.isConnected(row)).toBe(true);
  });
});

describe('detectClockJump', () => {
  /** The skew recorded by a thread that read `nowMs`, if the clocks then show the other two. */
  function skewAfter(nowMs: number, laterNowMs: number, monotonicMs: number): number {
    const progress = ReplicationProgress.create(1, undefined, 500);
    progress.clocks.setClusterTime(100_001, 0);
    progress.clocks.detectClockJump(nowMs, {
      nowMs: () => laterNowMs,
      monotonicMs: () => monotonicMs,
    });
    return progress.clocks.skewMs;
  }

  test('detects a jump in either direction', () => {
    expect(skewAfter(105_001, 105_001, 0)).toBe(5_000);
    expect(skewAfter(95_001, 95_001, 0)).toBe(-5_000);
  });

  test('does not take a pause between its clock reads for a jump', () => {
    expect(skewAfter(100_001, 105_001, 5_000)).toBe(0);
  });
});
