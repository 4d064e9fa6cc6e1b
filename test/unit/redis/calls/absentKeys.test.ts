/** In the exclusive section, DEL skips a key of which there is no copy anywhere. */
import { expect, it } from 'vitest';
import type { Quota } from '../../../../src/base/databases.js';
import { MIB } from '../../../../src/base/sizes.js';
import { Rig } from '../../../support/rig.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

const DURABLE: Quota[] = [{ database: 0, bytes: MIB, mode: 'noeviction' }];
const NAMES = [...'abcdefgh'];

/** Returns the keys in the feeds after a transaction that sets two keys and deletes all. */
function loggedKeys(quotasAtStart: Quota[], quotas: Quota[]): string[] {
  const rig = new Rig({ quotas: quotasAtStart, arenas: 2, feedBytes: MIB, memoryBytes: 32 * MIB });
  const keyspace = new TestKeyspace(rig);
  rig.store.setQuotas(quotas);
  keyspace.run('MSET', 'a', 1, 'b', 1);
  const feeds = rig.store.arenas.map((arena) => {
    arena.publish(true);
    return arena.openFeed(0);
  });
  keyspace.transact((host) => {
    for (const command of ['mset c 1 d 1', `del ${NAMES.join(' ')}`])
      host.call(keyspace.encode(command), 2, false);
  });
  expect(keyspace.run('EXISTS', ...NAMES)).toBe(0);
  const keys: string[] = [];
  for (const feed of feeds)
    while (feed.next()) keys.push(`${Buffer.from(feed.memory.slice(feed.keyAt, feed.valueAt))}`);
  return keys.sort();
}

it('logs only the keys that existed, in a database that has always been durable', () => {
  expect(loggedKeys(DURABLE, DURABLE)).toEqual(NAMES.slice(0, 4));
});

it.each([
  ['has become durable', [], DURABLE],
  ['was durable', DURABLE, []],
])('logs all keys in a database that %s, because its log may have evicted ones', (_, from, to) => {
  expect(loggedKeys(from, to)).toEqual(NAMES);
});
