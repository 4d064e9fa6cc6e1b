/** Clock skew detection and correction. libfaketime shifts the clocks of running nodes. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, expect, it, onTestFinished } from 'vitest';
import { Skew, skewProblem } from '../../faults/cluster/skew.js';
import { fetchNodes, freePorts, startMember } from '../support/cluster.js';
import { openNotifySocket } from '../support/notifySocket.js';
import type { TestServer } from '../support/server.js';

const LIMIT = { timeout: 60_000, interval: 50 };
const AHEAD_MS = 20_000;
const HOUR_MS = 3_600_000;

const running: TestServer[] = [];
const skew = new Skew();
afterEach(async () => {
  await Promise.all(running.splice(0).map((server) => server.stop('SIGKILL')));
});
afterAll(() => skew.close());

async function put({ httpUrl }: TestServer, key: string, level = 'one', match = '') {
  const headers = { 'orlop-level': level, ...(match && { 'if-none-match': match }) };
  const reply = await fetch(`${httpUrl}/v1/keys/${key}`, { method: 'PUT', body: 'x', headers });
  await reply.text();
  return reply;
}

/** Returns the timestamp in a key's version, in Unix milliseconds, or 0 if the key is missing. */
async function writeTime({ httpUrl }: TestServer, key: string): Promise<number> {
  const reply = await fetch(`${httpUrl}/v1/keys/${key}`, { method: 'HEAD' });
  const tag = reply.headers.get('etag') ?? '"0"';
  return Number(BigInt(tag.slice(1, -1)) >> 22n);
}

async function readiness({ httpUrl }: TestServer): Promise<string> {
  const reply = await fetch(`${httpUrl}/readyz`);
  return `${reply.status} ${await reply.text()}`;
}

it('a node with clock skew applies no writes until its clock is corrected', async () => {
  expect(skewProblem()).toBeUndefined();
  const systemd = await openNotifySocket();
  const skewedEnvironment = { ...skew.environment(2), NOTIFY_SOCKET: systemd.path };
  const status = () => systemd.received.findLast((line) => line.startsWith('STATUS='));
  const ports = await freePorts(3);
  const [a, b, c] = (await Promise.all(
    ['a', 'b', 'c'].map((name, n) =>
      startMember(
        name,
        ports[n] ?? 0,
        ports,
        ['--replicas', '3'],
        name === 'c' ? skewedEnvironment : {},
      ),
    ),
  )) as [TestServer, TestServer, TestServer];
  running.push(a, b, c);
  for (const server of [a, b, c]) {
    const topologyState = async () => {
      const { topology } = await fetchNodes(server);
      return `${topology?.members.length} ${topology?.migrating}`;
    };
    await expect.poll(topologyState, LIMIT).toBe('3 false');
    await expect.poll(async () => (await put(server, 'settled', 'all')).status, LIMIT).toBe(204);
    await expect.poll(() => readiness(server), LIMIT).toMatch(/^200/);
  }
  skew.set(2, AHEAD_MS);
  await expect.poll(() => readiness(c), LIMIT).toMatch(/^503 .*CLOCK_SKEW.* ms ahead of/);
  await expect.poll(status, LIMIT).toBe('STATUS=clock skew');
  for (const server of [a, b]) expect(await readiness(server)).toMatch(/^200/);
  expect(await (await fetch(`${a.httpUrl}/cache/cluster/status`)).text()).toMatch(
    /c rejects writes: its clock is off/,
  );
  // Other nodes take over its writes, including the conditional writes that it would run.
  expect((await put(c, 'late')).status).toBe(204);
  await expect.poll(() => writeTime(a, 'late'), LIMIT).not.toBe(0);
  expect((await writeTime(a, 'late')) - Date.now()).toBeLessThan(AHEAD_MS / 2);
  const statuses = await Promise.all(
    Array.from({ length: 30 }, async (_, n) => (await put(a, `once${n}`, 'one', '*')).status),
  );
  expect(new Set(statuses)).toEqual(new Set([204]));
  skew.set(2, 0);
  await expect.poll(() => readiness(c), LIMIT).toMatch(/^200/);
  await expect.poll(status, LIMIT).toBe('STATUS=serving');
  expect((await put(c, 'again')).status).toBe(204);
});

it('a key written while all clocks were ahead stays writable, also after a restart', async () => {
  expect(skewProblem()).toBeUndefined();
  const folder = await mkdtemp(join(tmpdir(), 'orlop-corrected-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const environment = skew.environment(0, HOUR_MS);
  const ports = await freePorts(3);
  const startAll = async (): Promise<TestServer> => {
    const started = ports.map((port, n) =>
      startMember(`n${n}`, port, ports, ['--data-dir', join(folder, `${n}`)], environment),
    );
    running.push(...(await Promise.all(started)));
    for (const server of running) {
      const members = async () => (await fetchNodes(server)).topology?.members.length;
      await expect.poll(members, LIMIT).toBe(3);
    }
    return running[0] as TestServer;
  };
  const write = (server: TestServer, key: string) =>
    expect.poll(async () => (await put(server, key, 'all')).status, LIMIT).toBe(204);
  const leadMs = async (server: TestServer, key: string): Promise<number> => {
    await write(server, key);
    return (await writeTime(server, key)) - Date.now();
  };
  const first = await startAll();
  expect(await leadMs(first, 'key')).toBeGreaterThan(HOUR_MS / 2);
  skew.set(0, 0);
  let probes = 0;
  await expect.poll(() => leadMs(first, `probe${probes++}`), LIMIT).toBeLessThan(HOUR_MS / 2);
  await write(first, 'key');
  await Promise.all(running.splice(0).map((server) => server.stop('SIGTERM')));
  expect(await leadMs(await startAll(), 'key')).toBeGreaterThan(HOUR_MS / 2);
});
