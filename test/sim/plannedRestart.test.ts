/** Forgetting is rare: a node drops keys only if hints were lost, and the others have evicted. */
import { expect, it } from 'vitest';
import { ignore } from '../../src/base/ignore.js';
import { seededRandom } from '../../src/base/random.js';
import { KIB, MIB } from '../../src/base/sizes.js';
import { requestFrame } from '../../src/protocol/request.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_SCAN } from '../../src/protocol/wire.js';
import { QueueWorkload } from '../support/queue/queueWorkload.js';
import type { Command } from '../support/queue/transactions.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { World } from './world.js';

const CACHE = { database: 0, prefix: '', isDurable: false };
const namesOf = (kind: string, length: number): string[] =>
  Array.from({ length }, (_, n) => `{${n % 6}}${kind}${n}`);
const KEYS = namesOf('key', 60);
const PAGES = namesOf('page', 120);
const PAGE = 'p'.repeat(15_000);
const SCAN = requestFrame({ id: 1, opcode: OP_SCAN });

/**
 * n1 is stopped while pages evict the keys from the others. It has room for all of them. If n3 has
 * too, n1 is killed, and the result counts the copies of the keys that n2 lists in a scan.
 */
async function countKeptKeys(
  hintBytes: number,
  restarted: readonly string[],
  missed: readonly Command[] = PAGES.map((key) => ['SET', key, PAGE]),
  { returnsSmaller = false, isScanned = false, staysUp = false, n3HasRoom = false } = {},
): Promise<number> {
  const world = new World(1);
  for (let n = 0; n < 3; n++) world.addHost();
  const cluster = new SimulatedQueueCluster(world, { 'max-value': '32kb', policy: 'lru' }, 0);
  cluster.hintMemoryBytes = hintBytes;
  const workload = new QueueWorkload(cluster, seededRandom(1), 'q');
  const hasRoom = (id: string): boolean => id === 'n1' || (id === 'n3' && n3HasRoom);
  const start = (id: string, mib = hasRoom(id) ? 8 : 1.5): Promise<void> => {
    cluster.storeSize = { memoryBytes: mib * MIB, segmentBytes: 32 * KIB };
    return cluster.start(id);
  };
  const stop = async (id: string, signal: 'SIGTERM' | 'SIGKILL' = 'SIGTERM'): Promise<void> => {
    let reason: string | undefined = `${id} is stopping`;
    void cluster.stop(id, signal).then(() => {
      reason = undefined;
    });
    await workload.waitWhile(() => reason);
  };
  const send = async (command: Command): Promise<void> => {
    cluster.call('n2', CACHE, [command], (reply) =>
      expect(reply).toBe(command[0] === 'SET' ? 'OK' : 1),
    );
    await cluster.sleep(10);
  };
  const settle = async (): Promise<void> => {
    await workload.waitWhile(() => cluster.findInstability());
    await cluster.sleep(5_000);
  };
  const countOn = (id: string, keys = KEYS): number =>
    keys.filter((key) => cluster.node(id).peek(key).status === STATUS.OK).length;

  for (const id of cluster.members) await start(id);
  await settle();
  for (const key of KEYS) await send(['SET', key, 'value']);
  for (const key of returnsSmaller ? PAGES : []) await send(['SET', key, PAGE]);
  await settle();
  if (!staysUp) await stop('n1', n3HasRoom ? 'SIGKILL' : 'SIGTERM');
  for (const command of missed) await send(command);
  await cluster.sleep(cluster.lagMs);
  expect([countOn('n2'), countOn('n3')]).toEqual([0, n3HasRoom ? KEYS.length : 0]);
  const ownersOf = (key: string) => cluster.node('n2').view.route(Buffer.from(key));
  const unlisted = KEYS.filter((key) => ownersOf(key).find(({ id }) => id !== 'n1')?.id === 'n2');
  for (const id of isScanned ? ['n2', 'n3'] : []) cluster.node(id).connect(ignore).receive(SCAN);
  await cluster.sleep(n3HasRoom ? 400 : 10);
  if (returnsSmaller) {
    await start('n1', 1.5);
    await settle();
    await stop('n1');
  }
  for (const id of restarted) await stop(id);
  for (const id of staysUp ? [] : [...restarted, 'n1']) await start(id);
  await settle();
  const isReplica = (key: string): boolean =>
    cluster.node('n1').view.route(Buffer.from(key))[0]?.id !== 'n1';
  const kept = n3HasRoom
    ? countOn('n1', unlisted) + countOn('n3', unlisted)
    : countOn('n1', staysUp ? KEYS.filter(isReplica) : KEYS);
  for (const host of world.hosts.values()) host.crash(false);
  return kept;
}

it('a node that has missed no more than its hints hold keeps its keys @nightly', async () => {
  expect(await countKeptKeys(16 * MIB, [])).toBe(KEYS.length);
});

it('keeps them also if the nodes with its hints restart in order @nightly', async () => {
  expect(await countKeptKeys(16 * MIB, ['n2', 'n3'])).toBe(KEYS.length);
});

it('a node that has missed more drops the keys that the others have evicted', async () => {
  expect(await countKeptKeys(100 * KIB, [])).toBe(0);
});

it('drops them also if they are only in its log until a later start @nightly', async () => {
  expect(await countKeptKeys(100 * KIB, [], undefined, { returnsSmaller: true })).toBe(0);
});

it('drops them also after a missed touch, which keeps the version @nightly', async () => {
  const touches = KEYS.map((key): Command => ['EXPIRE', key, '1']);
  // These are in another slot, and so do not raise the eviction watermarks of the keys.
  const pages = PAGES.map((key): Command => ['SET', `{other}${key}`, PAGE]);
  expect(await countKeptKeys(100 * KIB, [], [...pages.slice(0, 20), ...touches, ...pages])).toBe(0);
});

it.each([[[]], [['n2', 'n3']]])(
  'drops them also if a scan could not list them, with restarts of %j @nightly',
  async (restarted) => {
    expect(await countKeptKeys(16 * MIB, restarted, undefined, { isScanned: true })).toBe(0);
  },
);

it('another replica neither confirms such keys nor fetches them again @nightly', async () => {
  const count = (isScanned: boolean): Promise<number> =>
    countKeptKeys(16 * MIB, [], undefined, { isScanned, n3HasRoom: true });
  expect(await count(false)).toBeGreaterThan(0);
  expect(await count(true)).toBe(0);
});

it('a replica keeps the keys that their master has evicted only until a scan', async () => {
  const count = (isScanned: boolean): Promise<number> =>
    countKeptKeys(16 * MIB, [], undefined, { isScanned, staysUp: true });
  expect(await count(false)).toBeGreaterThan(0);
  expect(await count(true)).toBe(0);
});
