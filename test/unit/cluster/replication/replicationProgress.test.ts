import { describe, expect, test } from 'vitest';
import { ReplicationProgress } from '../../../../src/cluster/replication/replicationProgress.js';

describe('ReplicationProgress', () => {
  test('reuses the row of a former member when the table is full', () => {
    const mine = ReplicationProgress.create(1);
    const theirs = new ReplicationProgress(mine.buffer);
    const names = Array.from({ length: 256 }, (_, n) => `node-${n}`);
    for (const name of names) expect(mine.allocateRow(name)).toBeDefined();
    const row = theirs.rowOf('node-7') ?? -1;
    mine.setPeerRunId(row, 'a'.repeat(16));
    mine.setAckedRound(row, 9);
    mine.setPeerState('node-7', 1);
    mine.markDropped(0);
    const isMember = (id: string): boolean => id !== 'node-7';
    expect(mine.allocateRow('late', () => true)).toBeUndefined();
    expect(mine.allocateRow('late', isMember)).toBe(row);
    expect([theirs.rowOf('late'), theirs.rowOf('node-7')]).toEqual([row, undefined]);
    expect([theirs.ackedRound(row), theirs.isPeerCatchingUp('late')]).toEqual([0, false]);
    expect(theirs.runIdOf(row)).toBe('0'.repeat(16));
    // A returning member may get another row, so the new generation must exceed all others.
    const generations = names.map((_, n) => theirs.generation(n));
    expect(generations.filter((generation) => generation >= theirs.generation(row)).length).toBe(1);
    expect(theirs.rowOf('node-255')).toBe(255);
  });

  test('shares positions and generations across threads, with wraparound', () => {
    const mine = ReplicationProgress.create(3);
    const theirs = new ReplicationProgress(mine.buffer);
    expect(theirs.rowOf('b')).toBeUndefined();
    const row = mine.allocateRow('b') ?? -1;
    expect(mine.allocateRow('c')).toBe(row + 1);
    expect([theirs.rowOf('c'), theirs.rowOf('b')]).toEqual([row + 1, row]);
    mine.advance(row, 2, 2 ** 32 - 8);
    const has = [-16, -8, 8, 2 ** 31 - 8].map((more) => theirs.hasApplied(row, 2, 2 ** 32 + more));
    expect(has).toEqual([true, true, false, false]);
    mine.advance(row, 2, 8);
    expect(theirs.hasApplied(row, 2, 2 ** 32 - 8)).toBe(true);
    const before = theirs.generation(row);
    mine.markDropped(row);
    expect(theirs.generation(row)).not.toBe(before);
    expect(theirs.isConnected(row)).toBe(false);
    mine.setConnected(row, true);
    expect(theirs.isConnected(row)).toBe(true);
  });
});

describe('detectClockJump', () => {
  /** The skew recorded by a thread that read `nowMs`, if the clocks then show the other two. */
  function skewAfter(nowMs: number, laterNowMs: number, monotonicMs: number): number {
    const progress = ReplicationProgress.create(1, undefined, 500);
    progress.setClusterTime(100_001, 0);
    progress.detectClockJump(nowMs, { nowMs: () => laterNowMs, monotonicMs: () => monotonicMs });
    return progress.skewMs;
  }

  test('detects a jump in either direction', () => {
    expect(skewAfter(105_001, 105_001, 0)).toBe(5_000);
    expect(skewAfter(95_001, 95_001, 0)).toBe(-5_000);
  });

  test('does not take a pause between its clock reads for a jump', () => {
    expect(skewAfter(100_001, 105_001, 5_000)).toBe(0);
  });
});
