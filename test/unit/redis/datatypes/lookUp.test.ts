import { expect, it } from 'vitest';
import { DEFAULT_WORK_LIMITS, WorkBudget } from '../../../../src/base/workBudget.js';
import { MemoryKeyspace } from '../../../support/memoryKeyspace.js';

it('looks a few members up in a large set for little more work than one', () => {
  const keyspace = new MemoryKeyspace();
  keyspace.run('sadd', 'k', ...Array.from({ length: 5000 }, (_, n) => `member:${n}`));
  const workOf = (...members: string[]): number => {
    const budget = new WorkBudget(DEFAULT_WORK_LIMITS);
    budget.run(() => keyspace.run('smismember', 'k', ...members));
    return budget.used;
  };
  expect(workOf('absent', 'member:4999')).toBeLessThan(5 * workOf('absent'));
  expect(keyspace.run('smismember', 'k', 'member:4999', 'Member:4999')).toEqual([1, 0]);
});
