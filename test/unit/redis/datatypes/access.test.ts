/** A command that asks only for `write` must not reveal what is stored, however it is spelled. */
import { expect, it } from 'vitest';
import { ReplyError } from '../../../../src/protocol/resp/reply.js';
import { KEYSPACE_COMMANDS } from '../../../../src/redis/engine/commandTable.js';
import type { Access, Item } from '../../../../src/redis/datatypes/keyspace.js';
import { MemoryKeyspace } from '../../../support/memoryKeyspace.js';

const REFUSED = new ReplyError('NOPERM');
const OPTIONS = 'NX XX GT LT CH INCR GET IFEQ IFNE KEEPTTL PERSIST BEFORE'.split(' ');
/** By group, a command that stores a secret under the key `k`. */
const STORES: Readonly<Record<string, (secret: number) => string>> = {
  hash: (secret) => `hset k m ${secret}`,
  list: (secret) => `rpush k ${secret}`,
  // A write-only user can tell whether a member that it names exists, so the secret is another.
  set: (secret) => `sadd k m x${secret}`,
  'sorted-set': (secret) => `zadd k ${secret} m`,
};

class WriteOnlyKeyspace extends MemoryKeyspace {
  override get(key: Buffer, access: Access = 'read'): Item | undefined {
    if (access === 'read') throw REFUSED;
    return super.get(key);
  }
}

/** Returns a function that runs a command on a fresh copy of the secret. */
function withSecret(group: string, secret: number): (words: string[]) => string {
  const keyspace = new WriteOnlyKeyspace();
  keyspace.run(STORES[group]?.(secret) ?? `set k ${secret}`);
  keyspace.run(`expire k ${secret}`);
  const item = keyspace.items.get('k') as Item;
  return (words) => {
    keyspace.items.clear();
    keyspace.items.set('k', item);
    return JSON.stringify(keyspace.run(...words), (_, v) => (typeof v === 'bigint' ? `${v}` : v));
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
  for (const { name, group, category } of KEYSPACE_COMMANDS) {
    if (category !== 'write') continue;
    const [runOnOne, runOnOther] = [withSecret(group, 7), withSecret(group, 5)];
    for (const args of argumentLists()) {
      const words = [name, 'k', ...args];
      if (runOnOne(words) !== runOnOther(words)) leaks.push(words.join(' '));
    }
  }
  expect(leaks).toEqual([]);
});
