/** `--resp-reads local` on three real nodes with three copies, the first with two I/O threads. */
import { expect, it } from 'vitest';
import type { StatsDocument } from '../../src/metrics/stats.js';
import { openClient } from '../support/openClient.js';
import type { RespClient } from '../support/respClient.js';
import { waitFor } from '../support/waitFor.js';
import { NO_FAULTS } from './support/cluster.js';
import { RESP_PORT_FLAGS } from './support/respPorts.js';
import { TestCluster } from './support/testCluster.js';

const KEYS = Array.from({ length: 30 }, (_, n) => `key:${n}`);
const VALUE = 'v'.repeat(10_000);

const cluster = TestCluster.shared((name, n) => [
  ...[...RESP_PORT_FLAGS, ...NO_FAULTS, '--resp-reads', 'local', '--zone', `zone-${name}`],
  ...['--quota', '1=1mb:noeviction', ...(n === 0 ? ['--threads', '2'] : [])],
]);

const connect = (n: number) => openClient(cluster.at(n).respPort);

/** The bytes sent by the two nodes that the clients are not connected to. */
async function bytesFromPeers(): Promise<number> {
  let bytes = 0;
  for (const n of [1, 2]) {
    const response = await fetch(`${cluster.at(n).httpUrl}/v1/stats`);
    bytes += ((await response.json()) as StatsDocument).connections.bytes_out;
  }
  return bytes;
}

/** Reads all keys one by one and together, and returns how many values came from the peers. */
async function forwardedReads(client: RespClient): Promise<number> {
  const before = await bytesFromPeers();
  for (const key of KEYS) expect(await client.call('GET', key)).toBe(VALUE);
  expect(await client.call('MGET', ...KEYS)).toEqual(KEYS.map(() => VALUE));
  return Math.floor(((await bytesFromPeers()) - before) / VALUE.length);
}

it('reads stay on the node, but not after READWRITE or in a noeviction database', async () => {
  const client = await connect(0);
  for (const database of ['1', '0']) {
    await client.call('SELECT', database);
    for (const key of KEYS) await waitFor(() => client.call('SET', key, VALUE));
  }
  await expect.poll(() => forwardedReads(client)).toBe(0);
  await client.call('READWRITE');
  expect(await forwardedReads(client)).toBeGreaterThan(KEYS.length / 2);
  await client.call('READONLY');
  await expect.poll(() => forwardedReads(client)).toBe(0);
  await client.call('SELECT', '1');
  expect(await forwardedReads(client)).toBeGreaterThan(KEYS.length / 2);
});

it('a read sees the writes that were acknowledged on other threads of its node', async () => {
  const clients = await Promise.all([0, 0, 0, 0].map(connect));
  for (let round = 0; round < 150; round++) {
    const key = `counter:${round % 50}`;
    const writer = clients[round % clients.length] as RespClient;
    await Promise.all(clients.map((client) => client.call('GET', key)));
    const count = `${await writer.call('INCR', key)}`;
    const reads = await Promise.all(clients.map((client) => client.call('GET', key)));
    expect(reads).toEqual(clients.map(() => count));
  }
});

it('a read on any thread sees the write that a message or an event announces', async () => {
  const [writer, listener] = [await connect(1), await connect(0)];
  const readers = await Promise.all([0, 0].map(connect));
  await writer.call('CONFIG', 'SET', 'notify-keyspace-events', 'Eh');
  await listener.pipeline([
    ['SUBSCRIBE', 'changes'],
    ['SUBSCRIBE', '__keyevent@0__:hset'],
  ]);
  for (let round = 0; round < 120; round++) {
    const key = `announced:${round}`;
    const isEvent = round % 2 === 0;
    const announcement = [
      ['SET', key, 'v'],
      ['PUBLISH', 'changes', key],
    ];
    const written = writer.pipeline(isEvent ? [['HSET', key, 'f', 'v']] : announcement);
    expect((await listener.read()).items?.[2]?.text).toBe(key);
    expect(await Promise.all(readers.map((it) => it.call('EXISTS', key)))).toEqual([1, 1]);
    await written;
  }
});

it('INFO and HELLO report the zone, as those of Valkey 8.1 do', async () => {
  const client = await connect(1);
  expect(await client.call('INFO', 'server')).toContain('\r\navailability_zone:zone-b\r\n');
  const hello = (await client.call('HELLO')) as unknown[];
  expect(hello.slice(-2)).toEqual(['availability_zone', 'zone-b']);
});
