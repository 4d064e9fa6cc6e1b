/** The copies and the unsharded databases of a running cluster. The tests build on each other. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { openDatabase } from '../../support/openClient.js';
import type { RespClient } from '../../support/respClient.js';
import { tempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { SHARDED } from '../support/cluster.js';
import { fetchStatus } from '../support/documents.js';
import { startServer, type TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

const FILLER = 'x'.repeat(4000);
const folder = tempDir();
// The quota keeps the checked keys of database 0 from eviction, while database 1 fills the memory.
const cluster = TestCluster.shared((name) => [
  ...['--resp-port', '0', ...SHARDED, '--replicas', '2', '--data-dir', join(folder, name)],
  ...['--memory', '32mb', '--max-value', '256kb', '--arenas', name === 'c' ? '1' : '2'],
  ...['--quota', '0=4mb,2=4mb:noeviction', '--failure-timeout', '10s'],
]);

const change = ({ url }: TestServer, ...args: string[]) =>
  orlop(['cluster', ...args, '--url', url, '--timeout', '60s']);

const statusOf = (server = cluster.at(0)) => fetchStatus(server);

const untilHealthy = () =>
  expect.poll(async () => (await statusOf()).health.issues, { interval: 250 }).toEqual([]);

it('a database becomes unsharded once it is empty, under a waiting worker', async () => {
  await untilHealthy();
  const [a, b, c] = cluster.abc;
  const client = await openDatabase(b.respPort, 2);
  await client.call('SET', 'a', 1);
  expect(await client.raw('RENAME', 'a', 'b')).toMatch(/^-CROSSSLOT/);
  expect((await change(a, 'unshard', '2')).stderr).toMatch(/[abc] has keys in database 2/);
  await client.call('FLUSHDB');
  const popped = (await openDatabase(c.respPort, 2)).call('BLPOP', 'jobs', 0);
  expect(await change(c, 'unshard', '2,3')).toMatchObject({ code: 0 });
  expect(await client.call('RPUSH', 'new', 'job')).toBe(1);
  expect(await client.call('RENAME', 'new', 'jobs')).toBe('OK');
  expect(await popped).toEqual(['jobs', 'job']);
});

it('a single node keeps the change, whatever its flag says at the next start', async () => {
  const flags = ['--threads', '0', '--data-dir', tempDir()];
  let node = await startServer({ flags });
  onTestFinished(async () => void (await node.stop('SIGKILL')));
  expect(await change(node, 'unshard', '2')).toMatchObject({ code: 0 });
  await node.stop();
  node = await startServer({ flags: [...flags, '--unsharded-databases', '1'] });
  const warning = '--unsharded-databases 1 is ignored after the bootstrap, and the cluster has 2';
  expect((await statusOf(node)).health.warnings).toContainEqual(expect.stringContaining(warning));
  expect(node.output()).toContain(warning);
});

/** Writers of each kind of key. The result stops them, and checks their acknowledged writes. */
async function startLoad(prefix: string): Promise<() => Promise<string[]>> {
  const [filler, queue] = [
    await openDatabase(cluster.at(0).respPort, 1),
    await openDatabase(cluster.at(2).respPort, 2),
  ];
  const native = connect(cluster.at(0).url);
  onTestFinished(() => native.close());
  let filled = 0;
  const fill = (client: RespClient, length: number) =>
    client.pipeline(Array.from({ length }, () => ['SET', `${prefix}${filled++}`, FILLER]));
  while (filled < 16_000) await fill(filler, 200);
  expect(await filler.call('DBSIZE')).toBeLessThan(filled);
  const quorum = { level: 'quorum' } as const;
  type Step = (key: string) => Promise<unknown>;
  const kinds: Record<string, [write: Step, read: Step]> = {
    quorum: [(key) => native.set(key, key, quorum), (key) => native.get(key, quorum)],
    strong: [(key) => native.strong.set(key, key), (key) => native.strong.get(key)],
    durable: [(key) => queue.call('HSET', 'h', key, key), (key) => queue.call('HGET', 'h', key)],
  };
  const failures: string[] = [];
  let isRunning = true;
  const writers = Object.entries(kinds).map(async ([kind, [write, read]]) => {
    const run = async (step: Step, key: string): Promise<unknown> => {
      const result = await step(key).catch((error: unknown) => error);
      if (result instanceof Error) failures.push(`${kind}: ${result.message}`);
      return result;
    };
    const cache = await openDatabase(cluster.at(0).respPort, 1);
    const written: string[] = [];
    for (let n = 0; isRunning; await sleep(5)) {
      const key = `${prefix}${n++}`;
      if (!((await run(write, key)) instanceof Error)) written.push(key);
      const old = written[written.length >> 1];
      const value = old && (await run(read, old));
      if (value !== old && !(value instanceof Error)) failures.push(`lost: ${kind} ${old}`);
      for (const { raw } of await fill(cache, 4))
        if (raw !== '+OK\r\n') failures.push(`cache: ${raw}`);
    }
    expect(written.length).toBeGreaterThan(10);
    for (const key of written) expect(await read(key), kind).toBe(key);
  });
  return async () => {
    isRunning = false;
    await Promise.all(writers);
    return [...new Set(failures)];
  };
}

async function setCopies(copies: number, meanwhile?: () => Promise<void>): Promise<void> {
  expect((await change(cluster.at(0), 'set-replicas', `${copies}`)).stdout).toMatch('migrating');
  await meanwhile?.();
  await untilHealthy();
  expect((await statusOf()).replication).toMatchObject({ factor: copies, copies });
}

it('two copies become three and two, with memory full, and no request fails', async () => {
  const finish = await startLoad('a');
  await setCopies(3);
  expect(`${(await statusOf()).health.warnings}`).toMatch('on a, b, c, --replicas 2 is ignored');
  await setCopies(2);
  expect(await finish()).toEqual([]);
});

it('a restart in either migration loses no write', async () => {
  const finish = await startLoad('b');
  const restart = async (): Promise<void> => {
    await cluster.at(1).stop();
    expect((await statusOf()).replication.sync_status).toBe('migrating');
    await cluster.launch(1);
  };
  for (const copies of [3, 2]) await setCopies(copies, restart);
  // A quorum of two copies needs both.
  expect((await finish()).filter((it) => !it.startsWith('quorum'))).toEqual([]);
});
