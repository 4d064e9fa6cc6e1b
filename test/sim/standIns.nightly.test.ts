/** No other owner serves in place of a master that only seems to be gone. */
import { afterEach, expect, it } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import type { Flags } from '../../src/config/layers.js';
import { requestFrame } from '../../src/protocol/request.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_VERSION,
  LEVEL_QUORUM,
  OP_GET,
  OP_SET,
  OP_WATCH_TOPOLOGY,
} from '../../src/protocol/wire.js';
import { decodeResponses } from '../e2e/support/rawSocket.js';
import { QueueWorkload } from '../support/queue/queueWorkload.js';
import type { Command } from '../support/queue/transactions.js';
import type { RespValue } from '../support/respClient.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { TcpNetwork } from './tcpLinks.js';
import { freeWorlds, World } from './world.js';

const KEY = 'price';
const CACHE = { database: 0, prefix: KEY, isDurable: false };
const WATCH = requestFrame({ id: 0, opcode: OP_WATCH_TOPOLOGY, flags: FLAG_VERSION, version: 0n });

afterEach(freeWorlds);

/** Three nodes that all have the value `old`, and links to each other. */
async function start(flags: Flags = {}) {
  const world = new World(1);
  const network = new TcpNetwork(world);
  const members = Array.from({ length: 3 }, () => world.addHost().id);
  const cluster = new SimulatedQueueCluster(world, flags, 0, { network, members });
  const workload = new QueueWorkload(cluster, seededRandom(1), 'q');
  const settle = () => workload.waitWhile(() => cluster.findInstability());
  const resultOf = async <T>(begin: (done: (result: T) => void) => void): Promise<T> => {
    const results: T[] = [];
    begin((result) => results.push(result));
    for (let ms = 0; results.length === 0 && ms < 60_000; ms++) await cluster.sleep(1);
    return results[0] as T;
  };
  const call = (via: string, ...command: Command) =>
    resultOf<RespValue>((done) => cluster.call(via, CACHE, [command], done));
  for (const id of members) await cluster.start(id);
  await settle();
  for (const id of members) await call(id, 'SET', KEY, 'old');
  await cluster.sleep(2_000);
  const [master = '', second = '', third = ''] = cluster.ownersOf(CACHE);
  return { world, network, cluster, resultOf, call, master, second, third };
}

it('a write waits for a master whose connections were reset', async () => {
  const { world, network, cluster, call, master, second } = await start();
  cluster.extraDelayMs = 100;
  network.abortTo(world.host(master));
  await cluster.sleep(1);
  expect(await call(second, 'SET', KEY, 'new')).toBe('OK');
  expect(await call(master, 'GET', KEY)).toBe('new');
});

it('the write of a routing client waits for a master that hangs for a moment', async () => {
  const { world, cluster, call, master, second } = await start();
  const host = world.host(second);
  const statuses: number[] = [];
  const connection = cluster.node(second).connect((responses) => {
    for (const { id, status } of decodeResponses(responses)) if (id === 1) statuses.push(status);
  }, true);
  const write = requestFrame({ id: 1, opcode: OP_SET, key: KEY, value: 'new' });
  await cluster.freeze(master);
  for (const frame of [WATCH, write]) host.timers.soon(() => connection.receive(frame));
  await cluster.sleep(1_000);
  expect(statuses).toEqual([]);
  cluster.thaw(master);
  await cluster.sleep(1_000);
  expect(statuses).toEqual([STATUS.OK]);
  expect(await call(master, 'GET', KEY)).toBe('new');
});

it('a thawed node serves no old copy while it takes its restarted peers for gone', async () => {
  const { cluster, resultOf, call, master, second, third } = await start();
  await cluster.freeze(third);
  await cluster.sleep(5_000);
  expect(await call(master, 'SET', KEY, 'new')).toBe('OK');
  const peers = [master, second];
  await resultOf((done) => Promise.all(peers.map((id) => cluster.stop(id, 'SIGTERM'))).then(done));
  for (const id of peers) await cluster.start(id);
  await cluster.sleep(20_000);
  cluster.thaw(third);
  const replies: RespValue[] = [];
  for (let reads = 0; reads < 100; reads++) {
    cluster.call(third, CACHE, [['GET', KEY]], (reply) => replies.push(reply));
    await cluster.sleep(50);
  }
  expect(replies).toContain('new');
  expect(replies).not.toContain('old');
});

it.each(['master', 'third'] as const)(
  'two nodes that start together serve nothing that the %s owner has replaced meanwhile',
  async (role) => {
    const rig = await start();
    const { world, cluster, resultOf, call } = rig;
    const survivor = rig[role];
    const away = [rig.master, rig.second, rig.third].filter((id) => id !== survivor);
    await resultOf((done) => Promise.all(away.map((id) => cluster.stop(id, 'SIGTERM'))).then(done));
    await cluster.sleep(5_000);
    expect(await call(survivor, 'SET', KEY, 'new')).toBe('OK');
    for (const id of away) await cluster.start(id);
    const replies: RespValue[] = [];
    const read = requestFrame({ id: 1, opcode: OP_GET, key: KEY, level: LEVEL_QUORUM });
    for (const via of away) {
      cluster.call(via, CACHE, [['GET', KEY]], (reply) => replies.push(reply));
      const routing = cluster.node(via).connect((responses) => {
        for (const { id, hasValue, body } of decodeResponses(responses))
          if (id === 1 && hasValue) replies.push(`${Buffer.from(body)}`);
      }, true);
      for (const frame of [WATCH, read]) world.host(via).timers.soon(() => routing.receive(frame));
    }
    await cluster.sleep(5_000);
    expect(replies).toEqual(Array(4).fill('new'));
  },
);

it('a master that froze with a majority serves nothing that was replaced meanwhile', async () => {
  const { cluster, call, master, second, third } = await start();
  for (const id of [master, second]) await cluster.freeze(id);
  await cluster.sleep(8_000);
  expect(await call(third, 'SET', KEY, 'new')).toBe('OK');
  // The third owner's hint is slower than the lease from the second.
  cluster.extraDelayMs = 100;
  for (const id of [master, second]) cluster.thaw(id);
  const replies: RespValue[] = [];
  for (let reads = 0; reads < 100; reads++) {
    cluster.call(master, CACHE, [['GET', KEY]], (reply) => replies.push(reply));
    await cluster.sleep(50);
  }
  expect(replies).toContain('new');
  expect(replies).not.toContain('old');
});

it('under primary-replica, a node that returns from a crash serves no old copy', async () => {
  const { world, cluster, call, master, third } = await start({ strategy: 'primary-replica' });
  await cluster.stop(third, 'SIGKILL');
  await cluster.sleep(8_000);
  expect(await call(master, 'SET', KEY, 'new')).toBe('OK');
  // It hears of the others only after a moment.
  cluster.cutOff([third]);
  await cluster.start(third);
  const values: string[] = [];
  const connection = cluster.node(third).connect((responses) => {
    for (const { hasValue, body } of decodeResponses(responses))
      if (hasValue) values.push(`${Buffer.from(body)}`);
  }, true);
  for (let id = 0; id < 100; id++) {
    const read = requestFrame({ id, opcode: OP_GET, key: KEY });
    world.host(third).timers.soon(() => connection.receive(read));
    if (id === 30) cluster.heal();
    await cluster.sleep(id);
  }
  expect([...new Set(values)]).toEqual(['new']);
});
