/** Three nodes, and the clock of one of them is set wrong while they run, by libfaketime. */
import { afterEach, expect, it } from 'vitest';
import { Skew, skewProblem } from '../../faults/cluster/skew.js';
import { freePorts, nodesOf, startMember } from '../support/cluster.js';
import type { TestServer } from '../support/server.js';

const LIMIT = { timeout: 60_000, interval: 50 };
const AHEAD_MS = 20_000;

const running: TestServer[] = [];
const skew = new Skew();
afterEach(async () => {
  await Promise.all(running.splice(0).map((server) => server.stop('SIGKILL')));
  skew.close();
});

async function put({ httpUrl }: TestServer, key: string, level = 'one', match = '') {
  const headers = { 'orlop-level': level, ...(match && { 'if-none-match': match }) };
  const reply = await fetch(`${httpUrl}/v1/keys/${key}`, { method: 'PUT', body: 'x', headers });
  await reply.text();
  return reply;
}

/** When a key was written, by the clock of who did it, in Unix milliseconds; 0 if it was not. */
async function timeAt({ httpUrl }: TestServer, key: string): Promise<number> {
  const reply = await fetch(`${httpUrl}/v1/keys/${key}`, { method: 'HEAD' });
  const tag = reply.headers.get('etag') ?? '"0"';
  return Number(BigInt(tag.slice(1, -1)) >> 22n);
}

async function readiness({ httpUrl }: TestServer): Promise<string> {
  const reply = await fetch(`${httpUrl}/readyz`);
  return `${reply.status} ${await reply.text()}`;
}

it('a node whose clock is off takes no changes until it is right again', async () => {
  expect(skewProblem()).toBeUndefined();
  const off = skew.environment(2);
  const ports = await freePorts(3);
  const [a, b, c] = (await Promise.all(
    ['a', 'b', 'c'].map((name, n) =>
      startMember(name, ports[n] ?? 0, ports, ['--replicas', '3'], name === 'c' ? off : {}),
    ),
  )) as [TestServer, TestServer, TestServer];
  running.push(a, b, c);
  for (const server of [a, b, c]) {
    const settled = async () => {
      const { configuration } = await nodesOf(server);
      return `${configuration?.members.length} ${configuration?.moving}`;
    };
    await expect.poll(settled, LIMIT).toBe('3 false');
    await expect.poll(async () => (await put(server, 'settled', 'all')).status, LIMIT).toBe(204);
    await expect.poll(() => readiness(server), LIMIT).toMatch(/^200/);
  }
  skew.set(2, AHEAD_MS);
  await expect.poll(() => readiness(c), LIMIT).toMatch(/^503 .*CLOCK_OFF.* ms ahead of/);
  for (const server of [a, b]) expect(await readiness(server)).toMatch(/^200/);
  // Others take what is asked of it, also what it would have to decide.
  expect((await put(c, 'late')).status).toBe(204);
  await expect.poll(() => timeAt(a, 'late'), LIMIT).not.toBe(0);
  expect((await timeAt(a, 'late')) - Date.now()).toBeLessThan(AHEAD_MS / 2);
  const decided = await Promise.all(
    Array.from({ length: 30 }, async (_, n) => (await put(a, `once${n}`, 'one', '*')).status),
  );
  expect(new Set(decided)).toEqual(new Set([204]));
  skew.set(2, 0);
  await expect.poll(() => readiness(c), LIMIT).toMatch(/^200/);
  expect((await put(c, 'again')).status).toBe(204);
});
