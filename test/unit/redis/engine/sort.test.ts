/** The behavior of SORT that the comparison with Redis cannot check, or seldom reaches. */
import { describe, expect, it } from 'vitest';
import { keyspaceCommandOf } from '../../../../src/redis/engine/commandTable.js';
import { type KeyspaceCommand, keysOf } from '../../../../src/redis/engine/redisCommand.js';
import { MIB, Rig } from '../../../support/rig.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

describe.each([1, 3])('with %i arenas', (arenas) => {
  const keyspace = new TestKeyspace(new Rig({ arenas, memoryBytes: arenas * 16 * MIB }));
  const run = (command: string) => keyspace.run(command);
  keyspace.reply('rpush ids 3 1 2 4', 'mset w1 b w2 a w4 b', 'hset user1 age 9');
  keyspace.reply('hset user2 age 30', 'hset user3 age 20', 'set user4 text');

  it('sorts by other keys, with missing weights first and equal ones by their elements', () => {
    expect(run('sort ids by w* alpha')).toEqual(['3', '2', '1', '4']);
    expect(run('sort_ro ids by user*->age desc')).toEqual(['2', '3', '1', '4']);
  });

  it('returns null for what a pattern does not name, and stores an empty string', () => {
    const options = 'limit 2 2 get w* get user*->age';
    expect(run(`sort ids ${options}`)).toEqual([null, '20', 'b', null]);
    expect(run(`sort ids ${options} store out`)).toBe(4);
    expect(run('lrange out 0 -1')).toEqual(['', '20', 'b', '']);
  });

  it('sees the earlier writes of its transaction', () => {
    const replies = keyspace.call('set new1 x', 'sort ids limit 0 1 get new*');
    expect(replies).toBe('+OK\r\n*1\r\n$1\r\nx\r\n');
  });

  it('needs the permission to read each key that a pattern names, also an absent one', () => {
    keyspace.limits = { read: ['ids', 'w'], write: ['ids'] };
    expect(run('sort ids by w* alpha limit 0 1')).toEqual(['3']);
    for (const options of ['by user*->age', 'get user*', 'get absent*', 'store w9'])
      expect(keyspace.reply(`sort ids ${options}`), options).toBe('-FORBIDDEN\r\n');
    keyspace.limits = undefined;
  });
});

it('names keys in the database of the connection', () => {
  const keyspace = new TestKeyspace();
  keyspace.run('set w1 other');
  keyspace.database = 5;
  keyspace.reply('rpush ids 1 2', 'set w2 own');
  expect(keyspace.run('sort ids get w*')).toEqual([null, 'own']);
});

it.each([
  ['sort k', 'k'],
  ['sort k by store get store limit store 1 desc', 'k'],
  ['sort k store a alpha STORE b', 'k b'],
  ['sort k store', 'k'],
  ['sort_ro k store a', 'k'],
])('%s has the keys %s', (line, keys) => {
  const args = line.split(' ').map((word) => Buffer.from(word));
  expect(keysOf((keyspaceCommandOf(args) as KeyspaceCommand).keys, args).join(' ')).toBe(keys);
});
