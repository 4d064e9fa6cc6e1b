import { expect, it } from 'vitest';
import { W } from '../../../../src/redis/engine/workspace.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

it('looks a few members up in a large set for little more work than one', () => {
  const keyspace = new TestKeyspace();
  keyspace.run('sadd', 'k', ...Array.from({ length: 5000 }, (_, n) => `member:${n}`));
  const workOf = (...members: string[]): number => {
    keyspace.call(['smismember', 'k', ...members]);
    return keyspace.engine.current.word(W.WORK);
  };
  // The first use builds the tree.
  workOf('absent');
  expect(workOf('absent', 'member:4999')).toBeLessThan(5 * workOf('absent'));
  expect(keyspace.run('smismember', 'k', 'member:4999', 'Member:4999')).toEqual([1, 0]);
});
