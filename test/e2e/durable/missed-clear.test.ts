/** A decommissioned node returns with its old data directory after the cache was cleared. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { fetchNodes, freePorts, startMember } from '../support/cluster.js';
import type { TestServer } from '../support/server.js';

const LIMIT = { timeout: 60_000, interval: 100 };
const KEYS = Array.from({ length: 50 }, (_, n) => `key${n}`);

const running: TestServer[] = [];
let folder = '';
afterEach(async () => {
  await Promise.all(running.splice(0).map((server) => server.stop('SIGKILL')));
  await rm(folder, { recursive: true });
});

async function send({ httpUrl }: TestServer, method: string, key: string, level = 'one') {
  const body = method === 'PUT' ? { body: key } : {};
  const headers = { 'orlop-level': level };
  const reply = await fetch(`${httpUrl}/v1/keys/${key}`, { method, headers, ...body });
  await reply.text();
  return reply.status;
}

async function statusesOf(server: TestServer, method: string, level = 'one'): Promise<number[]> {
  return [...new Set(await Promise.all(KEYS.map((key) => send(server, method, key, level))))];
}

async function waitForMembers(servers: readonly TestServer[]): Promise<void> {
  for (const server of servers) {
    const state = async () => {
      const { topology } = await fetchNodes(server);
      const { status } = await fetch(`${server.httpUrl}/readyz`, { method: 'HEAD' });
      return [topology?.members.length, topology?.migrating, status];
    };
    await expect.poll(state, LIMIT).toEqual([servers.length, false, 200]);
  }
}

it.each(['multi-master', 'primary-replica'])(
  'cleared keys stay cleared although the other nodes have restarted (%s)',
  async (strategy) => {
    folder = await mkdtemp(join(tmpdir(), 'orlop-missed-clear-'));
    const ports = await freePorts(3);
    const start = async (n: number): Promise<TestServer> => {
      const flags = ['--strategy', strategy, '--data-dir', join(folder, `${n}`)];
      const server = await startMember(`n${n}`, ports[n] ?? 0, ports, flags);
      running.push(server);
      return server;
    };
    const [a, b, c] = await Promise.all([start(0), start(1), start(2)]);
    await waitForMembers([a, b, c]);
    await expect.poll(() => statusesOf(a, 'PUT', 'all'), LIMIT).toEqual([204]);
    await fetch(`${a.httpUrl}/cache/cluster/nodes/n2`, { method: 'DELETE' });
    await waitForMembers([a, b]);
    await c.stop('SIGTERM');
    const client = connect(a.url);
    await client.clear();
    await client.close();
    await expect.poll(() => statusesOf(b, 'GET'), LIMIT).toEqual([404]);
    await Promise.all([a, b].map((server) => server.stop('SIGTERM')));
    const restarted = await Promise.all([start(0), start(1)]);
    await waitForMembers(restarted);
    const returned = await start(2);
    await waitForMembers([...restarted, returned]);
    for (const level of ['one', 'all'])
      await expect.poll(() => statusesOf(returned, 'GET', level), LIMIT).toEqual([404]);
  },
);
