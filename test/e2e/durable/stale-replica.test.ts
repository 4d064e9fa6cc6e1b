/**
 * A persistent node that was offline longer than the tombstone grace period must not resurrect
 * deleted keys. Time is simulated with libfaketime.
 */
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterEach, expect, it } from 'vitest';
import { Skew, skewProblem } from '../../faults/cluster/skew.js';
import { fetchNodes, freePorts, startMember } from '../support/cluster.js';
import type { TestServer } from '../support/server.js';

const LIMIT = { timeout: 60_000, interval: 100 };
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

const running: TestServer[] = [];
const folders: string[] = [];
const skew = new Skew();
afterEach(async () => {
  await Promise.all(running.splice(0).map((server) => server.stop('SIGKILL')));
  await Promise.all(folders.splice(0).map((folder) => rm(folder, { recursive: true })));
  skew.close();
});

async function send({ httpUrl }: TestServer, method: string, key: string, level = 'one') {
  const headers = { 'orlop-level': level };
  const body = method === 'PUT' ? { body: key } : {};
  const reply = await fetch(`${httpUrl}/v1/keys/${key}`, { method, headers, ...body });
  await reply.text();
  return reply.status;
}

/** Returns the number of keys stored locally on node `name`. */
async function keyCount(name: string, { httpUrl }: TestServer): Promise<number> {
  const reply = await fetch(`${httpUrl}/cache/cluster/status`);
  const { nodes } = (await reply.json()) as { nodes: { id: string; keys: number | null }[] };
  return nodes.find(({ id }) => id === name)?.keys ?? -1;
}

async function tombstoneCount({ httpUrl }: TestServer): Promise<string> {
  const text = await (await fetch(`${httpUrl}/metrics`)).text();
  return /^orlop_tombstones (\d+)$/m.exec(text)?.[1] ?? '';
}

it('a node that was offline for over a day does not resurrect deleted keys', async () => {
  expect(skewProblem()).toBeUndefined();
  const folder = await mkdtemp(join(tmpdir(), 'orlop-absence-'));
  folders.push(folder);
  // All three nodes share one clock, set two days in the past.
  const past = skew.environment(0, -2 * DAY_MS);
  const ports = await freePorts(3);
  const start = async (name: 'a' | 'b' | 'c', environment = {}): Promise<TestServer> => {
    const data = name === 'c' ? ['--data-dir', join(folder, 'data')] : [];
    const flags = ['--replicas', '3', ...data];
    const port = ports['abc'.indexOf(name)] ?? 0;
    const server = await startMember(name, port, ports, flags, environment);
    running.push(server);
    return server;
  };
  const [a, b, c] = await Promise.all([start('a', past), start('b', past), start('c', past)]);
  for (const server of [a, b, c]) {
    const topologyState = async () => {
      const { topology } = await fetchNodes(server);
      return `${topology?.members.length} ${topology?.migrating}`;
    };
    await expect.poll(topologyState, LIMIT).toBe('3 false');
  }
  for (const key of ['kept', 'deleted']) {
    await expect.poll(() => send(a, 'PUT', key, 'all'), LIMIT).toBe(204);
  }
  await expect.poll(() => keyCount('c', a), LIMIT).toBe(2);
  const lastContactFile = join(folder, 'data', 'cluster.touched');
  await expect.poll(() => existsSync(lastContactFile), LIMIT).toBe(true);
  await c.stop('SIGTERM');
  expect(Number.parseInt(await readFile(lastContactFile, 'latin1'), 10)).toBeLessThan(
    Date.now() - DAY_MS,
  );
  expect(await send(a, 'DELETE', 'deleted')).toBe(204);
  for (const server of [a, b]) await expect.poll(() => tombstoneCount(server), LIMIT).toBe('1');
  // Advance two days so that the tombstone expires. Use small steps, so that the running nodes keep
  // updating their last contact time.
  for (let hours = 44; hours >= 0; hours -= 4) {
    skew.set(0, -hours * HOUR_MS);
    await pause(1_500);
  }
  for (const server of [a, b]) await expect.poll(() => tombstoneCount(server), LIMIT).toBe('0');
  const restarted = await start('c');
  const dropped = () => /"dropped":(\d+)/.exec(restarted.output())?.[1];
  await expect.poll(dropped, LIMIT).toBe('1');
  for (const name of ['a', 'b', 'c']) {
    await expect.poll(() => keyCount(name, restarted), LIMIT).toBe(1);
  }
  for (const server of [a, b, restarted]) {
    expect([await send(server, 'GET', 'kept'), await send(server, 'GET', 'deleted')]).toEqual([
      200, 404,
    ]);
  }
  expect(Number.parseInt(await readFile(lastContactFile, 'latin1'), 10)).toBeGreaterThan(
    Date.now() - DAY_MS,
  );
}, 240_000);
