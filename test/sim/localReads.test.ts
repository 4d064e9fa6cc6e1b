/** Redis clients that have sent READONLY, on a node with a copy and on one beside such a node. */
import { describe, expect, it } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { FLAG_DELTA, OP_INCR } from '../../src/protocol/wire.js';
import type { Strategy } from '../../src/topology/topology.js';
import { seed } from '../support/seed.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { RespSocket } from './respSocket.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

const ZONES = { a: 'x', b: 'y', c: 'z', d: 'y' };

/** Node a is the key's master, and b has a copy. Node d has none, but is in the zone of b. */
async function start(strategy: Strategy, id: string) {
  let staleAddress = '';
  const replicationDelayMs = (address: string) => (address === staleAddress ? 60 * SECOND_MS : 0);
  const cluster = new ScriptedCluster('abcd', {
    zones: ZONES,
    flags: { strategy },
    nodeOptions: ({ id }) => (id === 'a' ? { replicationDelayMs } : {}),
  });
  const key = cluster.keyWithOwners('a', 'b', 'c');
  const atMaster = new RespSocket(cluster, 'a');
  const reader = new RespSocket(cluster, id);
  await atMaster.send(['set', key, '0']);
  expect(await reader.send(['readonly'])).toBe('+OK');
  const run = (ms: number): Promise<void> => cluster.world.runAsync(ms, 10);
  const get = async (socket = reader): Promise<number> =>
    Number((await socket.send(['get', key])).split(' ')[1]);
  /** Has the copy checked, and then lets the master take a write that the copy never gets. */
  const makeCopyStale = async (): Promise<void> => {
    await get();
    await run(200);
    cluster.node('a').leaveWritesToFanOut();
    staleAddress = cluster.world.host('b').address;
    atMaster.write(['incr', key]);
    await run(20);
  };
  return { cluster, key, reader, run, get, makeCopyStale };
}

it.each([
  ['multi-master', 'b'],
  ['multi-master', 'd'],
  ['primary-replica', 'd'],
] as const)('under %s, %s reads the copy until it is two seconds behind', async (strategy, id) => {
  const { reader, key, run, get, makeCopyStale } = await start(strategy, id);
  await makeCopyStale();
  expect(await get()).toBe(0);
  expect(await reader.send(['exists', key, key])).toBe(':2');
  await run(2 * SECOND_MS);
  expect(await get()).toBe(1);
});

describe.each(
  nightlyAfterFirst([
    ['multi-master', 'b'],
    ['multi-master', 'd'],
    ['primary-replica', 'b'],
    ['chain', 'd'],
  ]),
)('under %s, through node %s', (strategy, id) => {
  it(`a read sees the writes through its node on other connections (SEED=${seed})`, async () => {
    const { cluster, key, run, get } = await start(strategy, id);
    const random = seededRandom(seed);
    const writer = new RespSocket(cluster, id);
    for (let count = 1; count <= 40; count++) {
      await run(random.below(150));
      expect(await get()).toBe(count - 1);
      await run(random.below(3) * 10);
      await writer.send(['incr', key]);
      expect(await get()).toBe(count);
    }
  });

  it('a pipeline keeps the order of its reads and writes', async () => {
    const { reader, key, run, get } = await start(strategy, id);
    await get();
    await run(200);
    reader.write(['get', key], ['incr', key], ['get', key], ['incr', key], ['get', key]);
    await run(200);
    expect(await reader.read()).toBe('$1 0 :1 $1 1 :2 $1 2');
  });

  it('a read sees an MSET that was split by node, on its connection and on others', async () => {
    const { cluster, key, reader, run, get } = await start(strategy, id);
    const mset = (value: string) => ['mset', cluster.keyWithOwners('a', 'c', 'b'), '0', key, value];
    await get();
    await run(200);
    await new RespSocket(cluster, id).send(mset('1'));
    expect(await get()).toBe(1);
    await run(200);
    await get();
    await run(200);
    reader.write(['get', key], mset('2'), ['get', key], ['mget', key, 'none']);
    await run(200);
    expect(await reader.read()).toBe('$1 1 +OK $1 2 *2 $1 2 $-1');
  });
});

it('a read sees the write of a native client that its node has forwarded', async () => {
  const { cluster, key, run, get } = await start('multi-master', 'd');
  await get();
  await run(200);
  cluster.call('d', { opcode: OP_INCR, key, flags: FLAG_DELTA, delta: 1n });
  expect(await get()).toBe(1);
});

it.each([
  ['READWRITE', () => ['readwrite']],
  ['WATCH', (key: string) => ['watch', key]],
])('a read uses the master after %s', async (_, commandFor) => {
  const { reader, key, get, makeCopyStale } = await start('multi-master', 'd');
  await makeCopyStale();
  expect(await get()).toBe(0);
  expect(await reader.send(commandFor(key))).toBe('+OK');
  expect(await get()).toBe(1);
});

it('a read goes to the master if the copy in the zone does not respond', async () => {
  const { cluster, get, makeCopyStale } = await start('multi-master', 'd');
  await makeCopyStale();
  cluster.cut('b', ['d']);
  expect(await get()).toBe(1);
});
