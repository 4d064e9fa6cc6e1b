/** `getOrSet` in several application processes, on a cluster of three nodes. */
import { type ChildProcess, fork } from 'node:child_process';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { systemClock } from '../../src/base/clock.js';
import { systemRandom } from '../../src/base/random.js';
import { systemTimers } from '../../src/base/timers.js';
import { createClient } from '../../src/client/client.js';
import { type Client, connect, type GetOrSetOptions } from '../../src/client/index.js';
import { nodeSockets } from '../../src/client/platform/nodeSocket.js';
import { STATUS } from '../../src/protocol/status.js';
import { FLAG_TTL, LEVEL_ONE, LEVEL_QUORUM, OP_LEASE } from '../../src/protocol/wire.js';
import { bySet } from '../support/sets.js';
import { waitFor } from '../support/waitFor.js';
import { NO_FAULTS } from './support/cluster.js';
import { RawSocket } from './support/rawSocket.js';
import { TestCluster } from './support/testCluster.js';

const PROCESSES = bySet({ ci: 4, nightly: 10 });
/** Each call reads the key. Nodes that the reads starve count as an outage, in which all load. */
const CALLS = bySet({ ci: 100, nightly: 300 });
const WORKER = new URL('./support/getOrSetWorker.mjs', import.meta.url);

let cluster: TestCluster;
let clients: [Client, Client];
let workers: ChildProcess[] = [];
const received: { worker: ChildProcess; message: string | { values: unknown[] } }[] = [];

const sendersOf = (text: string): ChildProcess[] =>
  received.filter(({ message }) => message === text).map(({ worker }) => worker);
const untilReceived = (text: string, count: number): Promise<void> =>
  waitFor(() => expect(sendersOf(text).length).toBeGreaterThanOrEqual(count));

beforeAll(async () => {
  cluster = await TestCluster.start(NO_FAULTS);
  await cluster.waitUntilRecovered();
  const clientOf = (n: number): Client => connect(cluster.at(n).url, { timeoutMs: 60_000 });
  clients = [clientOf(0), clientOf(1)];
  workers = Array.from({ length: PROCESSES }, (_, n) => {
    const worker = fork(WORKER, [cluster.at(n % 3).url], { execArgv: [] });
    return worker.on('message', (message: string) => received.push({ worker, message }));
  });
  await untilReceived('ready', PROCESSES);
});

afterAll(async () => {
  for (const worker of workers) worker.kill('SIGKILL');
  await Promise.all((clients ?? []).map((one) => one.close({ drainMs: 0 })));
});

/** Starts the calls of all processes, and resolves to the one whose loader runs. */
async function stampede(key: string, options: GetOrSetOptions): Promise<ChildProcess> {
  received.length = 0;
  for (const worker of workers) worker.send({ key, calls: CALLS, options });
  await Promise.all([untilReceived('started', workers.length), untilReceived('loading', 1)]);
  return sendersOf('loading')[0] as ChildProcess;
}

/** Ends the load of `holder`, and expects its value from every call of `count` processes. */
async function expectValueOf(holder: ChildProcess, count: number): Promise<void> {
  const values = (): unknown[] =>
    received.flatMap(({ message }) => (typeof message === 'string' ? [] : message.values));
  await waitFor(() => {
    // A further loader ends too, so that the failure shows whose value the calls got.
    for (const loader of sendersOf('loading')) if (!loader.killed) loader.send('finish');
    expect(values().length).toBe(count * CALLS);
  });
  expect(new Set(values())).toEqual(new Set([holder.pid]));
}

it.each(['one', 'quorum'] as const)('all processes share one load at level %s', async (level) => {
  await expectValueOf(await stampede(`once ${level}`, { level, leaseTime: '10m' }), PROCESSES);
  expect(sendersOf('loading')).toHaveLength(1);
});

it('replicates compressed values, which any node then serves at any level', async () => {
  const page = '<p>text</p>'.repeat(1000);
  const writer = connect(cluster.at(2).url, { compress: {}, level: 'all', timeoutMs: 60_000 });
  onTestFinished(() => writer.close());
  // On a busy machine a node may be suspected, which fails a request at these levels.
  await waitFor(async () => {
    await writer.getOrSet('loaded', () => page);
    await writer.setMany([['batched', page]]);
    for (const level of ['one', 'quorum'] as const) {
      expect(await clients[0].getMany(['loaded', 'batched'], { level })).toEqual([page, page]);
      for (const { httpUrl } of cluster.servers) {
        const reply = await fetch(`${httpUrl}/v1/keys/loaded`, {
          headers: { 'orlop-level': level },
        });
        expect([reply.headers.get('content-encoding'), await reply.text()]).toEqual(['gzip', page]);
      }
    }
  });
});

it.each([LEVEL_ONE, LEVEL_QUORUM])('all nodes grant one lease at level %d', async (level) => {
  const sockets = await Promise.all(cluster.servers.map(({ url }) => RawSocket.connect(url)));
  const count = 100;
  const requests = Array.from({ length: count }, (_, id) => {
    return { id, opcode: OP_LEASE, flags: FLAG_TTL, ttlMs: 600_000, level, key: `${level} ${id}` };
  });
  for (const socket of sockets) socket.send(...requests);
  const responses = (await Promise.all(sockets.map((socket) => socket.take(count)))).flat();
  const granted = responses.filter(({ status }) => status === STATUS.OK).map(({ id }) => id);
  expect(granted.sort((a, b) => a - b)).toEqual(requests.map(({ id }) => id));
  expect(responses.filter(({ status }) => status === STATUS.EXISTS)).toHaveLength(2 * count);
  await Promise.all(sockets.map((socket) => socket.close()));
});

it('a delete through any node voids the result', async () => {
  for (const n of cluster.servers.keys()) {
    const load = async (): Promise<string> => {
      // Versions of different nodes are ordered only to the millisecond.
      const grantedMs = Date.now();
      await waitFor(() => expect(Date.now()).toBeGreaterThan(grantedMs));
      await cluster.del(n, 'voided');
      return 'late';
    };
    expect(await clients[0].getOrSet('voided', load)).toBe('late');
    expect(await clients[0].get('voided', { level: 'all' })).toBeUndefined();
  }
});

it.each(['del', 'tag'])('a call after a %s by another client gets a new load', async (name) => {
  const options = { level: 'quorum', leaseTime: '10m', tags: [name] } as const;
  // The first load ends only after the second, which therefore must not wait for it.
  const load = async (): Promise<string> => {
    const grantedMs = Date.now();
    await waitFor(() => expect(Date.now()).toBeGreaterThan(grantedMs));
    if (name === 'del') await clients[1].del(name, { level: 'quorum' });
    else await clients[1].invalidateTags([name], { level: 'quorum' });
    return `old, then ${await clients[0].getOrSet(name, () => 'new', options)}`;
  };
  expect(await clients[0].getOrSet(name, load, options)).toBe('old, then new');
});

it('a Redis DEL voids the result', async () => {
  const load = (): Promise<string> => clients[1].call('DEL', 'redis').then(() => 'late');
  await clients[0].getOrSet('redis', load);
  expect(await clients[0].get('redis', { level: 'all' })).toBeUndefined();
});

it('a filled value reaches all replicas', async () => {
  await clients[0].getOrSet('replicated', () => 'value', { ttl: '10m' });
  for (const n of cluster.servers.keys())
    await waitFor(async () => expect(await cluster.get(n, 'replicated')).toBe('value'));
});

it('a change wakes a waiter, without any timer', async () => {
  const timers = { ...systemTimers, after: () => systemTimers.after(600_000, () => {}).unref() };
  const openSocket = nodeSockets(undefined);
  const runtime = { clock: systemClock, random: systemRandom, timers, openSocket };
  const waiter = createClient(runtime, cluster.at(1).url, { timeoutMs: 60_000 });
  let waiting: Promise<string> | undefined;
  const load = async (): Promise<string> => {
    waiting = waiter.getOrSet('woken', () => 'second');
    // By then the waiter's watch has usually begun, so that only the change can wake it.
    for (let n = 0; n < 200; n++) await waiter.has('woken');
    return 'first';
  };
  await clients[0].getOrSet('woken', load, { leaseTime: '10m' });
  expect(await waiting).toBe('first');
  await waiter.close({ drainMs: 0 });
});

it('the loader runs twice if the first holder is killed', async () => {
  // Only the holder has a short lease, so that a slow machine cannot cause a third load.
  const [first, ...others] = workers as [ChildProcess, ...ChildProcess[]];
  received.length = 0;
  first.send({ key: 'killed', calls: CALLS, options: { leaseTime: '2s' } });
  await untilReceived('loading', 1);
  for (const worker of others)
    worker.send({ key: 'killed', calls: CALLS, options: { leaseTime: '10m' } });
  await untilReceived('started', PROCESSES);
  first.kill('SIGKILL');
  await untilReceived('loading', 2);
  await expectValueOf(sendersOf('loading')[1] as ChildProcess, PROCESSES - 1);
  expect(sendersOf('loading')).toHaveLength(2);
});
