/** A command that asks only for `write` must not reveal what is stored, however it is spelled. */

import { expect, it } from 'vitest';
import { KEYSPACE_COMMANDS } from '../../../../src/redis/engine/commandTable.js';
import { fitsArity } from '../../../../src/redis/engine/redisCommand.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

const OPTIONS = 'NX XX GT LT CH INCR GET IFEQ IFNE KEEPTTL PERSIST BEFORE'.split(' ');
/** By group, a command that stores a secret under the key `k`. */
const STORES: Readonly<Record<string, (secret: number) => string>> = {
  hash: (secret) => `hset k m ${secret}`,
  list: (secret) => `rpush k ${secret}`,
  // A write-only user can tell whether a member that it names exists, so the secret is another.
  set: (secret) => `sadd k m x${secret}`,
  'sorted-set': (secret) => `zadd k ${secret} m`,
};

const WRITE_ONLY = { read: [] };
const keyspace = new TestKeyspace();

/** Returns a function that runs a command on a fresh copy of the secret. */
function withSecret(group: string, secret: number): (words: string[]) => string {
  const store = STORES[group]?.(secret) ?? `set k ${secret}`;
  return (words) => {
    keyspace.limits = undefined;
    keyspace.reply(['del', ...words], store, `expire k ${secret}`);
    keyspace.limits = WRITE_ONLY;
    return keyspace.reply(words);
  };
}

/** Up to three operands, with at most one option at any position. */
function* argumentLists(operands: string[] = []): Generator<string[]> {
  yield operands;
  for (let at = 0; at <= operands.length; at++)
    for (const option of OPTIONS) yield operands.toSpliced(at, 0, option);
  if (operands.length < 3) for (const word of ['7', 'm']) yield* argumentLists([...operands, word]);
}

it('no write replies differently for different values, scores or expiry times', () => {
  const leaks: string[] = [];
  for (const command of KEYSPACE_COMMANDS) {
    const { name, group, category } = command;
    if (category !== 'write') continue;
    const [runOnOne, runOnOther] = [withSecret(group, 7), withSecret(group, 5)];
    for (const args of argumentLists()) {
      const words = [name, 'k', ...args];
      if (!fitsArity(command, words.length)) continue;
      if (runOnOne(words) !== runOnOther(words)) leaks.push(words.join(' '));
    }
  }
  expect(leaks).toEqual([]);
  expect(['set k 1', 'getset k 1'].map((line) => withSecret('string', 7)(line.split(' ')))).toEqual(
    ['+OK\r\n', '-FORBIDDEN\r\n'],
  );
});

it.each([
  'bitop not open secret',
  'pfmerge open secret',
  'bitfield secret set u8 0 1',
  'delifeq secret 1',
])('%s needs the permission to read', (line) => {
  keyspace.limits = { read: ['open'] };
  expect(keyspace.reply(line)).toBe('-FORBIDDEN\r\n');
  keyspace.limits = { read: ['open', 'secret'] };
  expect(keyspace.reply(line, 'del secret')).not.toContain('-');
});
