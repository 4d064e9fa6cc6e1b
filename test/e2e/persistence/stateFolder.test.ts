/** What nodes without a data directory keep over a restart, with the default settings. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { tempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { freePorts } from '../support/ports.js';
import type { TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';

const QUOTA = ['--quota', '2=8mb:noeviction'];

/** Empty variables undo the settings that the nodes of other tests have. */
function start(home: string, flags: readonly string[]) {
  const environment = { XDG_STATE_HOME: home, ORLOP_KEEP_STATE: '', ORLOP_LOCK_GRACE: '' };
  return startTemporaryServer({ flags, environment });
}

async function ownPort(): Promise<string[]> {
  return ['--port', `${(await freePorts(1))[0]}`, '--gossip-port', '0'];
}

function clientOf({ url }: TestServer, database = 0) {
  const client = connect(url, { timeoutMs: 60_000, database });
  onTestFinished(() => client.close());
  return client;
}

function contentsOf(home: string): string {
  const entries = readdirSync(home, { recursive: true, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile());
  return files.map(({ parentPath, name }) => readFileSync(join(parentPath, name), 'latin1')).join();
}

it('a node keeps its strong keys and durable databases, and nothing of its cache', async () => {
  const home = tempDir();
  const port = await ownPort();
  const first = await start(home, port);
  await clientOf(first).set('page', 'cached value');
  expect(readdirSync(home)).toEqual([]);
  expect(await clientOf(first).strong.incr('invoice')).toBe(1);
  const refused = await orlop(['config', 'set', 'quota', '2=8mb:noeviction', '--url', first.url]);
  expect(refused.stdout + refused.stderr).toContain('would not survive a restart');
  await first.stop('SIGKILL');

  const second = await start(home, [...port, ...QUOTA]);
  expect(await clientOf(second).strong.incr('invoice')).toBe(2);
  const [cache, jobs] = [clientOf(second), clientOf(second, 2)];
  const ids = Array.from({ length: 100 }, (_, n) => `job ${n}`);
  const queue = (id: string) => [jobs.call('RPUSH', 'jobs', id), cache.set(id, 'cached value')];
  await Promise.all(ids.flatMap(queue));
  await second.stop();
  expect([/job 99/, /cached value/].map((it) => it.test(contentsOf(home)))).toEqual([true, false]);

  // The quota is missing by mistake.
  const third = await start(home, port);
  expect(await clientOf(third, 2).call('LRANGE', 'jobs', '0', '-1')).toEqual(ids);
  expect(await clientOf(third).get('job 0')).toBeUndefined();
  expect(await clientOf(third).strong.incr('invoice')).toBe(3);
});

it.each([
  ['strong keys', []],
  ['durable databases @nightly', QUOTA],
])('a cluster keeps its %s when all nodes stop, also those without a copy', async (_, flags) => {
  const home = tempDir();
  const ports = await freePorts(8);
  const seeds = ports.slice(4).map((port) => `127.0.0.1:${port}`);
  const startNode = (port: number, at: number) => {
    const own = ['--port', `${port}`, '--gossip-port', `${ports[4 + at]}`, '--threads', '0'];
    return start(home, [...own, '--join', seeds.join(), ...flags]);
  };
  for (const count of [1, 2]) {
    const nodes = await Promise.all(ports.slice(0, 4).map(startNode));
    const client = clientOf(nodes[0] as TestServer, 2);
    expect(await (flags === QUOTA ? client : client.strong).incr('invoice')).toBe(count);
    await expect.poll(() => readdirSync(join(home, 'orlop')).length).toBe(4);
    await Promise.all(nodes.map((node) => node.stop()));
  }
});

it('a node with nowhere to keep them refuses them, and long locks', async () => {
  const file = join(tempDir(), 'file');
  writeFileSync(file, '');
  const port = await ownPort();
  const advice = /--data-dir or --state-dir/;
  await expect(start(file, [...port, ...QUOTA])).rejects.toThrow(advice);
  const client = clientOf(await start(file, port));
  const refusal = {
    code: 'NOT_PERSISTENT',
    outcome: 'none',
    message: expect.stringMatching(advice),
  };
  await expect(client.strong.incr('invoice')).rejects.toMatchObject(refusal);
  await expect(client.lock('job', { ttl: '16s' })).rejects.toMatchObject(refusal);
  await expect(client.lock('job', { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
  expect(await client.incr('visits')).toBe(1);
});

it.each([
  ['no record of its locks', () => []],
  ['a new data directory', () => ['--data-dir', tempDir()]],
])('a node on loopback with %s withholds locks by default', async (_, newDisk) => {
  const port = await ownPort();
  const node = await start(tempDir(), [...port, ...newDisk()]);
  const attempt = clientOf(node).lock('job', { wait: 0 });
  await expect(attempt).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
  await node.stop('SIGKILL');
  const client = clientOf(await start(tempDir(), [...port, ...newDisk(), '--lock-grace', 'false']));
  await (await client.lock('job', { wait: 0 })).release();
});
