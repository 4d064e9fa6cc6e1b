/** `--max-value` limits what clients write, and not what a node stores, recovers or is sent. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { StatusDocument } from '../../../src/protocol/http/clusterDocuments.js';
import { type RespArgument, RespClient } from '../../support/respClient.js';
import { tempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { freePort } from '../support/ports.js';
import type { TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';

const folder = tempDir();
const DURABLE = 2;
const COMMON = ['--resp-port', '0', '--memory', '128mb', '--quota', `${DURABLE}=64mb:noeviction`];
const HIGH = ['--max-value', '8mb'];
/** A frame has at most 1 MiB, and half a ring of the feed 4 MiB. */
const LOW = ['--max-value', '64kb', '--max-pipelined', '2mb'];
const STRING = 's'.repeat(5_000_000);
const ELEMENT = 'e'.repeat(1_500_000);
const JOBS = Array.from({ length: 150 }, (_, n) => `${n}`.padEnd(10_000, '.'));

type Call = (...command: RespArgument[]) => Promise<unknown>;

async function through(server: TestServer, database = DURABLE): Promise<Call> {
  const client = await RespClient.connect(server.respPort);
  onTestFinished(() => client.close());
  await client.call('SELECT', database);
  return (...command) => client.call(...command);
}

/** Replaces small values by a string, an element and a whole list that are above the low limit. */
async function write(call: Call): Promise<void> {
  await expect.poll(() => call('SET', '{k}string', 'old')).toBe('OK');
  expect(await call('SET', '{k}string', STRING)).toBe('OK');
  expect(await call('RPUSH', '{k}elements', ...JOBS.slice(0, 2))).toBe(2);
  expect(await call('RPUSH', '{k}elements', ELEMENT)).toBe(3);
  expect(await call('RPUSH', '{k}jobs', ...JOBS)).toBe(JOBS.length);
}

/** Only lengths and booleans, so that a failure does not print megabytes. */
async function read(call: Call): Promise<unknown[]> {
  return [
    (await call('GET', '{k}string')) === STRING,
    (await call('LINDEX', '{k}elements', -1)) === ELEMENT,
    await call('LLEN', '{k}jobs'),
  ];
}

const WHOLE = [true, true, JOBS.length];

it('a lower limit loses nothing in a restart or a restore', async () => {
  const data = ['--data-dir', join(folder, 'alone')];
  const first = await startTemporaryServer({ flags: [...COMMON, ...HIGH, ...data] });
  for (const database of [0, DURABLE]) await write(await through(first, database));
  await first.stop();
  const server = await startTemporaryServer({ flags: [...COMMON, ...LOW, ...data] });
  const [cache, call] = [await through(server, 0), await through(server)];
  expect([await read(cache), await read(call)]).toEqual([WHOLE, WHOLE]);
  const file = join(folder, 'backup.orlop');
  expect((await orlop(['backup', file, '--url', server.url])).code).toBe(0);
  for (const flags of [[], ['--merge']]) {
    if (flags.length === 0) await call('FLUSHALL');
    const target =
      flags.length === 0 ? server : await startTemporaryServer({ flags: [...COMMON, ...LOW] });
    expect(await orlop(['restore', file, '--url', target.url, ...flags])).toMatchObject({
      code: 0,
    });
    expect(await read(await through(target))).toEqual(WHOLE);
  }
  // Stored values can be moved and renewed, but a client cannot write such a value.
  expect((await call('LMOVE', '{k}elements', '{k}active', 'RIGHT', 'LEFT')) === ELEMENT).toBe(true);
  expect(await call('RENAME', '{k}string', '{k}renamed')).toBe('OK');
  expect(await call('EXPIRE', '{k}renamed', 100)).toBe(1);
  expect(await call('RPUSH', '{k}active', 'small')).toBe(2);
  expect(await call('RPUSH', '{k}jobs', 'small')).toBe(JOBS.length + 1);
  for (const command of ['SET', 'APPEND', 'RPUSH'])
    expect(`${await call(command, '{k}new', 'x'.repeat(70_000))}`).toMatch(/size limit|exceeds/);
  const response = await fetch(`${server.httpUrl}/v1/keys/${encodeURIComponent('{k}string')}`);
  expect((await response.text()).length).toBe(STRING.length);
});

it('successors with a lower limit take over, catch up, and feed a region @nightly', async () => {
  const port = await freePort();
  const keyFlags = ['--cluster-key', 'ab'.repeat(32), '--unsharded-databases', `${DURABLE}`];
  const cluster = await TestCluster.start((name) => [
    ...[...COMMON, ...HIGH, ...keyFlags, '--data-dir', join(folder, name)],
    ...['--cluster', 'east', '--remote', `west=ws://127.0.0.1:${port}`],
  ]);
  const status = await fetch(`${cluster.at(0).httpUrl}/cache/cluster/status`);
  const { partitioning } = (await status.json()) as StatusDocument;
  const owners = partitioning.unsharded_databases?.[0]?.owners ?? [];
  const [master = 0, second = 0, third = 0] = owners.map((id) => 'abc'.indexOf(id));
  const west = await TestCluster.start(
    [
      ...COMMON,
      ...LOW,
      ...keyFlags,
      '--cluster',
      'west',
      '--port',
      `${port}`,
      '--remote',
      `east=${cluster.at(master).url}`,
    ],
    1,
  );
  const follow = ['cluster', 'follow', 'east', `${DURABLE}`, '--url', west.at(0).url];
  expect(await orlop(follow)).toMatchObject({ code: 0 });
  await cluster.at(second).stop('SIGTERM');
  await cluster.launch(second, undefined, LOW);
  await cluster.waitUntilReady();
  // The second node gets the values as they are written, and the third in a catch-up.
  await cluster.at(third).stop('SIGTERM');
  await write(await through(cluster.at(master)));
  const remote = await through(west.at(0));
  await expect.poll(() => read(remote)).toEqual(WHOLE);
  rmSync(join(folder, 'abc'.charAt(third)), { recursive: true });
  await cluster.launch(third, undefined, LOW);
  await cluster.waitUntilReady();
  await cluster.waitUntilStable();
  await cluster.at(master).stop('SIGKILL');
  const call = await through(cluster.at(third));
  await expect.poll(() => call('SET', '{k}next', 'v'), { timeout: 30_000 }).toBe('OK');
  expect([await read(call), await read(await through(cluster.at(second)))]).toEqual([WHOLE, WHOLE]);
  expect((await call('LMOVE', '{k}elements', '{k}active', 'RIGHT', 'LEFT')) === ELEMENT).toBe(true);
  await expect.poll(() => remote('LLEN', '{k}active')).toBe(1);
});
