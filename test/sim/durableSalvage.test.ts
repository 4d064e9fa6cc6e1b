/** Durable databases whose latest writes are only in salvaged logs. */
import { afterEach, beforeAll, expect, it } from 'vitest';
import { loadScriptEngine } from '../../src/redis/scripting/evalCommands.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { DEMOTION_MS, Fixture, ONE_QUEUE, QUEUE, QUEUE_KEY } from './durableFixture.js';
import { freeWorlds } from './world.js';

beforeAll(loadScriptEngine);
afterEach(() => freeWorlds());

const LATE_KEYS = Array.from({ length: 10 }, (_, n) => `late-${n}`);
const KEYS = ['early', 'deleted', 'changed', 'list', ...LATE_KEYS];
const ELEMENT = 'v'.repeat(5_000);

/**
 * Five nodes. The owner at the index `stale` has missed the later writes, and the other two have
 * stopped since. All three are demoted, so the first one takes over.
 */
async function withStaleOwner(stale: number, largeKeys: readonly string[] = []) {
  const fixture = await Fixture.start(5, { ...ONE_QUEUE, 'max-value': '16kb' });
  const { cluster } = fixture;
  const chain = cluster.node((await fixture.roles())[0]).view.chainOf(QUEUE_KEY);
  const owners = chain.map(({ id }) => id);
  const [a = '', b = ''] = owners.filter((_, n) => n !== stale);
  const run = async (...lines: string[]): Promise<void> => {
    for (const line of lines) {
      expect(await fixture.run(a, line)).toMatch(/^OK [+:]/);
      // Each write gets a block of its own.
      await cluster.sleep(100);
    }
  };
  await run('SET early old', 'SET deleted old', 'SET changed old', `RPUSH list ${ELEMENT}`);
  await cluster.stop(owners[stale] ?? '', 'SIGKILL');
  await cluster.sleep(DEMOTION_MS);
  await run(...LATE_KEYS.map((key) => `SET ${key} new`), 'DEL deleted', 'SET changed new');
  await run(...new Array<string>(7).fill(`RPUSH list ${ELEMENT}`));
  await run(...largeKeys.map((key) => `SET ${key} ${ELEMENT.repeat(3)}`));
  for (const id of [a, b]) await cluster.stop(id, 'SIGKILL');
  await cluster.start(owners[stale] ?? '');
  await cluster.sleep(DEMOTION_MS);
  /** Starts the owners, and returns the keys that are not as they were last written. */
  const findLost = async (): Promise<string[]> => {
    for (const id of owners) if (!cluster.listening.includes(id)) await cluster.start(id);
    await fixture.stabilize();
    expect(await cluster.findDisagreement(QUEUE, KEYS)).toBeUndefined();
    const hasList = (await fixture.run(a, 'LLEN list')) === 'OK :8';
    const written: Record<string, string> = { early: 'old', deleted: '' };
    return KEYS.filter((key) =>
      key === 'list'
        ? !hasList
        : cluster.node(a).peek(key, QUEUE.database).value !== (written[key] ?? 'new'),
    );
  };
  return { fixture, cluster, owners, a, b, findLost };
}

it.each(nightlyAfterFirst([0, 1, 2]))(
  'keeps each write that one of two salvaged logs has, if owner %i is stale',
  async (stale) => {
    const { cluster, a, b, findLost } = await withStaleOwner(stale);
    cluster.salvageWithout(a, 'late-3');
    cluster.salvageWithout(b, 'late-6');
    expect(await findLost()).toEqual([]);
    expect(cluster.logged.join()).toContain('merged the copies');
  },
);

it.each(nightlyAfterFirst([2, 0]))(
  'fills the only salvaged log in from an older copy, if owner %i is stale',
  async (stale) => {
    const { cluster, a, b, findLost } = await withStaleOwner(stale);
    await cluster.wipe(a);
    cluster.salvageWithout(b, 'early', 'late-3');
    expect(await findLost()).toEqual(['late-3']);
  },
);

it('merges again if the successor crashes after a part of the merge @nightly', async () => {
  const keys = Array.from({ length: 150 }, (_, n) => `large-${n}`);
  const { fixture, cluster, owners, a, b, findLost } = await withStaleOwner(0, keys);
  const [successor = ''] = owners;
  const countKeys = (): number =>
    keys.filter((key) => cluster.node(successor).peek(key, QUEUE.database).value !== '').length;
  cluster.salvageWithout(a, 'late-3');
  cluster.salvageWithout(b, 'late-6');
  fixture.world.network.conditions.delayMs = 30;
  for (const id of [a, b]) await cluster.start(id);
  for (let ms = 0; ms < 3 * DEMOTION_MS && countKeys() === 0; ms += 20) await cluster.sleep(20);
  // The part reaches the log.
  await cluster.sleep(60);
  await cluster.stop(successor, 'SIGKILL');
  await cluster.start(successor);
  expect(countKeys()).toBeGreaterThan(0);
  expect(cluster.logged.join()).not.toContain('merged the copies');
  expect([await findLost(), countKeys()]).toEqual([[], keys.length]);
});

it('merges nothing if an undamaged copy is as late', async () => {
  const { cluster, a, findLost } = await withStaleOwner(2);
  cluster.salvageWithout(a, 'deleted');
  expect(await findLost()).toEqual([]);
  expect(cluster.logged.join()).not.toContain('merged the copies');
});
