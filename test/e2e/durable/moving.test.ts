import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { setTimeout as wait } from 'node:timers/promises';
import { afterEach, describe, expect, it, onTestFinished } from 'vitest';
import { freePorts, nodesOf, seen, startMember } from '../support/cluster.js';
import { orlop } from '../support/command.js';
import { figure, type TestServer } from '../support/server.js';

const KEYS = 1_500;
const FLAGS = ['--replicas', '2'];

const running: TestServer[] = [];
afterEach(async () => {
  await Promise.all(running.splice(0).map((server) => server.stop('SIGKILL')));
});

async function start(
  name: string,
  port: number,
  join: readonly number[],
  flags = FLAGS,
): Promise<TestServer> {
  const server = await startMember(name, port, join, flags);
  running.push(server);
  return server;
}

/** Waits until a node holds a settled configuration with just these members. */
async function settled(server: TestServer, members: string): Promise<void> {
  const look = async (): Promise<string> => {
    const { configuration } = await nodesOf(server);
    const ids = configuration?.members.map(({ id }) => id).join(' ') ?? '';
    return configuration?.moving === true ? `${ids}, moving` : ids;
  };
  await expect.poll(look, { timeout: 60_000, interval: 100 }).toBe(members);
}

async function put({ httpUrl }: TestServer, key: string, value: string): Promise<number> {
  const reply = await fetch(`${httpUrl}/v1/keys/${key}`, { method: 'PUT', body: value });
  await reply.arrayBuffer();
  return reply.status;
}

/** Reads a key, again for as long as the node has no link to anybody who owns it. */
async function get({ httpUrl }: TestServer, key: string): Promise<string> {
  for (let look = 0; ; look++) {
    const reply = await fetch(`${httpUrl}/v1/keys/${key}`);
    const text = await reply.text();
    if (reply.status === 200) return text;
    if (reply.status !== 503 || look === 200) return `${reply.status} ${text}`;
    await wait(50);
  }
}

async function fill(server: TestServer): Promise<void> {
  for (let at = 0; at < KEYS; at += 50) {
    const some = Array.from({ length: 50 }, (_, n) => at + n);
    const statuses = await Promise.all(some.map((n) => put(server, `key-${n}`, `value-${n}`)));
    expect(new Set(statuses)).toEqual(new Set([204]));
  }
}

async function expectAll(server: TestServer, busy: ReadonlyMap<string, string>): Promise<void> {
  const wanted = new Map(busy);
  for (let n = 0; n < KEYS; n++) wanted.set(`key-${n}`, `value-${n}`);
  const lost: string[] = [];
  for (const [key, value] of wanted) {
    const found = await get(server, key);
    if (found !== value) lost.push(`${key} is ${found} instead of ${value}`);
  }
  expect(lost).toEqual([]);
}

async function keysOf(server: TestServer): Promise<Record<string, number>> {
  const reply = await fetch(`${server.httpUrl}/cache/cluster/status`);
  const { nodes } = (await reply.json()) as { nodes: { id: string; keys: number }[] };
  return Object.fromEntries(nodes.map(({ id, keys }) => [id, keys]));
}

describe('while partitions move', () => {
  it('their only owner is killed, comes back, and hands the rest over', async () => {
    const folder = mkdtempSync(`${tmpdir()}/orlop-moving-`);
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
    const [first = 0, second = 0] = await freePorts(2);
    const logged = ['--replicas', '1', '--data-dir', folder, '--fsync', 'always'];
    const a = await start('a', first, [first], logged);
    await settled(a, 'a');
    await fill(a);
    const large = new Map(Array.from({ length: 100 }, (_, n) => [`l${n}`, `${n}`.padEnd(10_000)]));
    for (const [key, value] of large) await put(a, key, value);
    const b = await start('b', second, [first], ['--replicas', '1', '--rebalance-rate', '64kb']);
    const moved = (): Promise<number> => figure(b, 'orlop_moved_items_total');
    await expect.poll(moved, { timeout: 60_000 }).toBeGreaterThan(0);
    await a.stop('SIGKILL');
    const before = await moved();
    const until = /0 % \| 0 of \d+/;
    expect((await orlop(['cluster', 'watch', '--url', b.url], { until })).stdout).toMatch(until);
    await start('a', first, [first], [...logged, '--port', String(a.port)]);
    await expect.poll(() => figure(b, 'orlop_cluster_moving'), { timeout: 120_000 }).toBe(0);
    await expectAll(b, large);
    expect(await moved()).toBeGreaterThan(before);
  });

  it('one that stood by gets the data of a dead one that it replaces', async () => {
    const [first = 0, second = 0, third = 0] = await freePorts(3);
    const a = await start('a', first, [first]);
    const b = await start('b', second, [first]);
    const c = await start('c', third, [first], [...FLAGS, '--weight', '0']);
    for (const server of [a, b, c]) await settled(server, 'a b c');
    await fill(a);
    const replace = () => orlop(['cluster', 'replace', 'b', 'c', '--url', a.url]);
    expect((await replace()).code).not.toBe(0);
    await b.stop('SIGKILL');
    await seen(a, 'a alive, b dead, c alive');
    expect((await replace()).code).toBe(0);
    await settled(c, 'a c');
    await a.stop('SIGKILL');
    await expectAll(c, new Map());
  });

  it('a node is killed while it joins, comes back, and has its share in the end', async () => {
    const ports = await freePorts(3);
    const list = ports.slice(0, 2);
    const [a, b] = (await Promise.all(
      ['a', 'b'].map((name, at) => start(name, ports[at] ?? 0, list)),
    )) as [TestServer, TestServer];
    for (const server of [a, b]) await settled(server, 'a b');
    await fill(a);
    const c = await start('c', ports[2] ?? 0, list);
    await expect
      .poll(async () => (await nodesOf(a)).configuration?.members.length, { timeout: 60_000 })
      .toBe(3);
    await c.stop('SIGKILL');
    const again = await start('c', ports[2] ?? 0, list);
    for (const server of [a, b, again]) await settled(server, 'a b c');
    await expectAll(again, new Map());
    expect((await keysOf(a)).c).toBeGreaterThan(KEYS / 2);
  });
});
