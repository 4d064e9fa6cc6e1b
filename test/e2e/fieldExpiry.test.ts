/** Hashes whose fields expire, in the log, the tier, backups, HTTP and a cluster. */

import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { WrongTypeError } from '../../src/protocol/errors.js';
import type { KeyPage } from '../../src/protocol/http/diagnostics.js';
import { jsonElements } from '../../src/protocol/packed.js';
import { STATUS } from '../../src/protocol/status.js';
import { TYPE_EXPIRING_HASH } from '../../src/protocol/wire.js';
import { openClient } from '../support/openClient.js';
import type { RespClient } from '../support/respClient.js';
import { useTempDir } from '../support/tempDir.js';
import { orlop } from './support/cli.js';
import { SHARDED } from './support/cluster.js';
import { fetchJson } from './support/documents.js';
import { connect as connectNative } from './support/patientClient.js';
import { get, RawSocket } from './support/rawSocket.js';
import type { TestServer } from './support/server.js';
import { startTemporaryServer } from './support/temporaryServer.js';
import { TestCluster } from './support/testCluster.js';

const RESP = ['--resp-port', '0'];
const FAR_MS = 4_000_000_000_000;
const KEPT = [
  { field: 'late', value: '2', expiry_ms: FAR_MS },
  { field: 'never', value: '3' },
];
const temp = useTempDir();

async function start(...flags: string[]): Promise<[TestServer, RespClient]> {
  const server = await startTemporaryServer({ flags: [...RESP, ...flags] });
  return [server, await openClient(server.respPort)];
}

/** Writes the fields of `KEPT`, and enough for a tree that expire after `ttlMs`. */
async function fill(redis: RespClient, key: string, ttlMs: number): Promise<void> {
  const pairs = Array.from({ length: 1500 }, (_, n) => [`soon${n}`, 'x']).flat();
  await redis.call('HSET', key, 'late', 2, 'never', 3, ...pairs);
  expect(await redis.call('HPEXPIREAT', key, FAR_MS, 'FIELDS', 1, 'late')).toEqual([1]);
  expect(await redis.call('HSETEX', key, 'PX', ttlMs, 'FIELDS', 1500, ...pairs)).toBe(1);
}

/** The fields in the store, with those that have expired. */
async function storedFields(server: TestServer, key: string) {
  const socket = await RawSocket.connectRouting(server.url);
  const response = await socket.request({ ...get(1, key), encoding: TYPE_EXPIRING_HASH });
  await socket.close();
  return response.status === STATUS.OK ? jsonElements('expiring hash', response.body) : undefined;
}

it('removes unread fields, also after a crash, and shows the others to every client', async () => {
  const flags = ['--data-dir', temp.dataDir, '--fsync', 'always'];
  const [crashed, before] = await start(...flags);
  await fill(before, 'early', 1);
  await before.call('HSETEX', 'emptied', 'PX', 1, 'FIELDS', 1, 'a', 1);
  await expect.poll(() => storedFields(crashed, 'early')).toEqual(KEPT);
  await expect.poll(() => before.call('DBSIZE')).toBe(1);
  await fill(before, 'h', 500);
  await crashed.stop('SIGKILL');
  const [server, redis] = await start(...flags);
  expect(await storedFields(server, 'early')).toEqual(KEPT);
  await expect.poll(() => storedFields(server, 'h')).toEqual(KEPT);

  const file = join(temp.root, 'node.orlop');
  expect(await orlop(['backup', file, '--url', server.url])).toMatchObject({ code: 0 });
  await redis.call('DEL', 'h');
  expect(await orlop(['restore', file, '--url', server.url])).toMatchObject({ code: 0 });
  const body = JSON.stringify({ type: 'hash', put: { field: 'late', value: '2' } });
  const headers = { 'content-type': 'application/json' };
  const edit = await fetch(`${server.httpUrl}/v1/collections/h`, { method: 'POST', headers, body });
  expect(edit.status).toBe(204);
  const page = await fetchJson(server, '/v1/collections/h');
  expect(page).toEqual({ type: 'hash', length: 2, elements: KEPT });
  expect(await fetchJson(server, '/v1/meta/h')).toMatchObject({ type: 'hash', length: 2 });
  const { keys } = (await fetchJson(server, '/v1/keys?details=true&type=hash')) as KeyPage;
  expect(keys.map(({ type }) => type)).toEqual(['hash', 'hash']);
  expect(await redis.call('SCAN', 0, 'MATCH', 'h', 'TYPE', 'hash')).toEqual(['0', ['h']]);
  const { stdout } = await orlop(['get', 'h', '--json', '--url', server.url]);
  expect(JSON.parse(stdout)).toMatchObject({ type: 'hash', value: KEPT });
  const native = connectNative(server.url);
  onTestFinished(() => native.close());
  expect(await native.call('HPEXPIRETIME', 'h', 'FIELDS', 1, 'late')).toEqual([FAR_MS]);
  await expect(native.get('h')).rejects.toThrow(WrongTypeError);
});

it('removes the fields of hashes that are on the disk tier after a restart @nightly', async () => {
  const flags = ['--memory', '16mb', '--max-value', '64kb'];
  flags.push('--data-dir', temp.dataDir, '--tier', 'ssd:256mb');
  const [stopped, before] = await start(...flags);
  for (let n = 0; n < 600; n++) {
    const expiry = n % 2 === 0 ? ['PX', 5000] : ['PXAT', FAR_MS];
    await before.call('HSETEX', n, ...expiry, 'FIELDS', 1, 'a', 'x'.repeat(60_000));
  }
  await stopped.stop('SIGTERM');
  const [server, redis] = await start(...flags);
  const list = async () =>
    ((await fetchJson(server, '/v1/keys?details=true&limit=1000')) as KeyPage).keys;
  const even = async () => (await list()).filter(({ key }) => Number(key) % 2 === 0);
  await expect.poll(even, { timeout: 40_000 }).toEqual([]);
  const onDisk = (await list()).find((key) => key.on_disk)?.key as string;
  expect(await redis.call('HPEXPIRETIME', onDisk, 'FIELDS', 1, 'a')).toEqual([FAR_MS]);
});

const QUOTAS = ['0=4mb', '0=4mb:noeviction'];

it.each(QUOTAS)('removes fields on all copies, also an absent one, %s @nightly', async (quota) => {
  const flags = [...RESP, ...SHARDED, '--quota', quota, '--data-dir'];
  const cluster = await TestCluster.start((name) => [...flags, join(temp.root, name)]);
  await cluster.waitUntilReady();
  const redis = await openClient(cluster.at(0).respPort);
  const keys = Array.from({ length: 6 }, (_, n) => `h${n}`);
  for (const key of keys) await fill(redis, key, 1500);
  expect(await redis.call('WAIT', 2, 0)).toBe(2);
  await cluster.at(2).stop('SIGTERM');
  const expectKept = async (server: TestServer): Promise<void> => {
    for (const key of keys) await expect.poll(() => storedFields(server, key)).toEqual(KEPT);
  };
  await expectKept(cluster.at(0));
  await cluster.launch(2);
  await cluster.waitUntilReady();
  for (const server of cluster.abc) await expectKept(server);

  // The patterns of SORT may name the keys that a script may.
  await redis.call('RPUSH', '{h0}ids', 'h0');
  expect(await redis.call('SORT_RO', '{h0}ids', 'ALPHA', 'GET', '*->late')).toEqual(['2']);
  expect(await redis.raw('SORT_RO', '{h0}ids', 'ALPHA', 'GET', 'x*')).toMatch(/in another slot/);
});
