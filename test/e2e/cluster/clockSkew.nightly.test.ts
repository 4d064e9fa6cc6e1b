/** Clock skew detection and correction. libfaketime shifts the clocks of running nodes. */

import { createServer } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, expect, it } from 'vitest';
import { Skew, skewProblem } from '../../faults/cluster/skew.js';
import { listenInTest } from '../../support/listen.js';
import { tempDir } from '../../support/tempDir.js';
import { fetchMetric } from '../support/documents.js';
import { NEAREST } from '../support/httpRequest.js';
import { openNotifySocket } from '../support/notifySocket.js';
import type { TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

const AHEAD_MS = 20_000;
const HOUR_MS = 3_600_000;

const skew = new Skew();
afterAll(() => skew.close());

async function put({ httpUrl }: TestServer, key: string, level = 'one', match = '') {
  const headers = { ...NEAREST, 'orlop-level': level, ...(match && { 'if-none-match': match }) };
  const reply = await fetch(`${httpUrl}/v1/keys/${key}`, { method: 'PUT', body: 'x', headers });
  await reply.text();
  return reply;
}

/** Returns the timestamp in a key's version, in Unix milliseconds, or 0 if the key is missing. */
async function writeTime({ httpUrl }: TestServer, key: string): Promise<number> {
  const reply = await fetch(`${httpUrl}/v1/keys/${key}`, { method: 'HEAD', headers: NEAREST });
  const tag = reply.headers.get('etag') ?? '"0"';
  return Number(BigInt(tag.slice(1, -1)) >> 22n);
}

async function readiness({ httpUrl }: TestServer): Promise<string> {
  const reply = await fetch(`${httpUrl}/readyz`);
  return `${reply.status} ${await reply.text()}`;
}

/** The part of a Consul agent that takes the heartbeats of one node. */
async function startConsulAgent(): Promise<{ flags: string[]; check: () => string | undefined }> {
  let check: string | undefined;
  const agent = createServer(async (request, response) => {
    // A query for the service blocks until something changes, and nothing does.
    if (request.method === 'GET') return;
    const body = await text(request).catch(() => '{}');
    if (request.url?.includes('/check/update/')) check = JSON.parse(body).Status;
    response.end();
  });
  const url = `http://127.0.0.1:${await listenInTest(agent)}`;
  return { flags: ['--discovery', 'consul', '--consul-url', url], check: () => check };
}

it('a node with clock skew applies no writes until its clock is corrected', async () => {
  expect(skewProblem()).toBeUndefined();
  const systemd = await openNotifySocket();
  const skewedEnvironment = { ...skew.environment(2), NOTIFY_SOCKET: systemd.path };
  const status = () => systemd.received.findLast((line) => line.startsWith('STATUS='));
  const consul = await startConsulAgent();
  const flags = (name: string) => ['--replicas', '3', ...(name === 'c' ? consul.flags : [])];
  const cluster = await TestCluster.start(flags, 3, {
    environment: (name) => (name === 'c' ? skewedEnvironment : {}),
  });
  await cluster.waitUntilReady();
  const [a, b, c] = cluster.abc;
  await expect.poll(consul.check).toBe('passing');
  skew.set(2, AHEAD_MS);
  await expect.poll(() => readiness(c)).toMatch(/^503 .*CLOCK_SKEW.* ms ahead of/);
  await expect.poll(status).toBe('STATUS=clock skew');
  await expect.poll(consul.check).toBe('warning');
  for (const server of [a, b]) expect(await readiness(server)).toMatch(/^200/);
  expect(await (await fetch(`${a.httpUrl}/cache/cluster/status`)).text()).toMatch(
    /c rejects writes: its clock is off/,
  );
  // Other nodes take over its writes, including the conditional writes that it would run.
  expect((await put(c, 'late')).status).toBe(204);
  await expect.poll(() => writeTime(a, 'late')).not.toBe(0);
  expect((await writeTime(a, 'late')) - Date.now()).toBeLessThan(AHEAD_MS / 2);
  const statuses = await Promise.all(
    Array.from({ length: 30 }, async (_, n) => (await put(a, `once${n}`, 'one', '*')).status),
  );
  expect(new Set(statuses)).toEqual(new Set([204]));
  skew.set(2, 0);
  await expect.poll(() => readiness(c)).toMatch(/^200/);
  await expect.poll(status).toBe('STATUS=serving');
  await expect.poll(consul.check).toBe('passing');
  expect((await put(c, 'again')).status).toBe(204);
});

it('a key written while all clocks were ahead stays writable, also after a restart', async () => {
  expect(skewProblem()).toBeUndefined();
  const folder = tempDir();
  const environment = skew.environment(0, HOUR_MS);
  const flags = (name: string): string[] => ['--data-dir', join(folder, name)];
  const cluster = await TestCluster.start(flags, 3, { environment });
  const write = (server: TestServer, key: string) =>
    expect.poll(async () => (await put(server, key, 'all')).status).toBe(204);
  const leadMs = async (server: TestServer, key: string): Promise<number> => {
    await write(server, key);
    return (await writeTime(server, key)) - Date.now();
  };
  const first = cluster.at(0);
  expect(await leadMs(first, 'key')).toBeGreaterThan(HOUR_MS / 2);
  skew.set(0, 0);
  let probes = 0;
  await expect.poll(() => leadMs(first, `probe${probes++}`)).toBeLessThan(HOUR_MS / 2);
  await write(first, 'key');
  await cluster.stop('SIGTERM');
  await cluster.launchAll();
  await cluster.waitForTopology();
  expect(await leadMs(cluster.at(0), 'key')).toBeGreaterThan(HOUR_MS / 2);
});

it('a node that restarts with a clock that is ahead keeps its durable keys', async () => {
  expect(skewProblem()).toBeUndefined();
  const folder = tempDir();
  const environment = skew.environment(1);
  const quota = ['--quota', '0=4mb:noeviction'];
  const flags = (name: string): string[] => ['--data-dir', join(folder, name), ...quota];
  const cluster = await TestCluster.start(flags, 3, {
    environment: (name) => (name === 'c' ? environment : {}),
  });
  await cluster.waitUntilReady();
  const request = { method: 'PUT', body: 'x', headers: { 'orlop-level': 'all' } };
  const write = () => fetch(`${cluster.at(0).httpUrl}/v1/keys/session?ttl=1h`, request);
  await expect.poll(async () => (await write()).status).toBe(204);
  const countKeys = () => fetchMetric(cluster.at(2), 'orlop_keys');
  const keys = await countKeys();
  expect(keys).toBeGreaterThan(0);
  await cluster.stop('SIGTERM');
  skew.set(1, 2 * HOUR_MS);
  // Without its peers, it can have the key only from its log.
  await cluster.launch(2);
  expect(await countKeys()).toBeGreaterThanOrEqual(keys);
});
