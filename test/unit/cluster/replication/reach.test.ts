import { describe, expect, test } from 'vitest';
import { Reach } from '../../../../src/cluster/replication/reach.js';

describe('the account of peers', () => {
  test('has room for a new one in place of one that is a member no more', () => {
    const mine = Reach.create(1);
    const theirs = new Reach(mine.buffer);
    const names = Array.from({ length: 256 }, (_, n) => `node-${n}`);
    for (const name of names) expect(mine.open(name)).toBeDefined();
    const row = theirs.rowOf('node-7') ?? -1;
    mine.meet(row, 'a'.repeat(16));
    mine.attain(row, 9);
    mine.setPeerDoubts(row, 1);
    mine.giveUp(0);
    const isMember = (id: string): boolean => id !== 'node-7';
    expect(mine.open('late', () => true)).toBeUndefined();
    expect(mine.open('late', isMember)).toBe(row);
    expect([theirs.rowOf('late'), theirs.rowOf('node-7')]).toEqual([row, undefined]);
    expect([theirs.attained(row), theirs.isPeerBehind('late')]).toEqual([0, false]);
    expect(theirs.runOf(row)).toBe('0'.repeat(16));
    // Who comes back may have another's row, and nothing may look as if it had never been away.
    const given = names.map((_, n) => theirs.generation(n));
    expect(given.filter((generation) => generation >= theirs.generation(row)).length).toBe(1);
    expect(theirs.rowOf('node-255')).toBe(255);
  });

  test('is seen by every thread, forgets what was given up, and wraps around', () => {
    const mine = Reach.create(3);
    const theirs = new Reach(mine.buffer);
    expect(theirs.rowOf('b')).toBeUndefined();
    const row = mine.open('b') ?? -1;
    expect(mine.open('c')).toBe(row + 1);
    expect([theirs.rowOf('c'), theirs.rowOf('b')]).toEqual([row + 1, row]);
    mine.advance(row, 2, 2 ** 32 - 8);
    const has = [-16, -8, 8, 2 ** 31 - 8].map((more) => theirs.has(row, 2, 2 ** 32 + more));
    expect(has).toEqual([true, true, false, false]);
    mine.advance(row, 2, 8);
    expect(theirs.has(row, 2, 2 ** 32 - 8)).toBe(true);
    const before = theirs.generation(row);
    mine.giveUp(row);
    expect(theirs.generation(row)).not.toBe(before);
    expect(theirs.isConnected(row)).toBe(false);
    mine.setConnected(row, true);
    expect(theirs.isConnected(row)).toBe(true);
  });
});
