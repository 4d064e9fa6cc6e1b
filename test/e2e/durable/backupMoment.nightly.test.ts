/**
 * A backup of a durable database shows one moment. A script changes keys in every way, so that all
 * keys of a group follow from the number of its steps.
 */
import { writeFileSync } from 'node:fs';
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { messageOf } from '../../../src/base/errors.js';
import { openDatabase } from '../../support/openClient.js';
import { tempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { orlop } from '../support/cli.js';
import { fetchStatus } from '../support/documents.js';
import { keyFlags } from '../support/keyFile.js';
import { RESP_PORT_FLAGS } from '../support/respPorts.js';
import { startServer, type TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

const UNSHARDED = 2;
const SHARDED = 3;
const FLAGS = [
  ...[...RESP_PORT_FLAGS, '--memory', '192mb', '--max-value', '128kb'],
  ...['--unsharded-databases', '2', '--quota', '2=48mb:noeviction,3=48mb:noeviction'],
];

/** The prefixes of the keys of independent groups. */
interface Workload {
  readonly database: number;
  readonly groups: readonly string[];
  /** In each group. Together they are more than the buffers of a connection hold. */
  readonly fillers: number;
}

const ONE_GROUP: Workload = { database: UNSHARDED, groups: [''], fillers: 1200 };
const BY_SLOT: Workload = { database: SHARDED, groups: ['{a}', '{b}', '{c}'], fillers: 400 };
const FILLER_BYTES = 12_000;
const WINDOW = 20;
/** The first is oversized. The others are more large trees than an arena has snapshots. */
const LISTS = [300, ...new Array<number>(9).fill(70)];

const PRELUDE = `local p, lists = ARGV[1], {${LISTS}}
  local function element(n) return n .. string.rep('.', 1000) end`;
const FILL = `${PRELUDE}
  for l, length in ipairs(lists) do
    for i = 1 - length, 0 do redis.call('RPUSH', p .. 'list:' .. l, element(i)) end
  end
  redis.call('MSET', KEYS[1], 0, p .. 'name:0', 'renamed', p .. 'type', 0)`;
const STEP = `${PRELUDE}
  local n = redis.call('INCR', KEYS[1])
  redis.call('SET', p .. 'job:' .. n, n, 'EX', 3600)
  redis.call('DEL', p .. 'job:' .. n - ${WINDOW}, p .. 'type')
  redis.call('RENAME', p .. 'name:' .. n - 1, p .. 'name:' .. n)
  redis.call(n % 2 == 0 and 'SET' or 'SADD', p .. 'type', n)
  redis.call('PEXPIRE', p .. 'filler:' .. n, 1)
  for l in ipairs(lists) do
    redis.call('RPUSH', p .. 'list:' .. l, element(n))
    redis.call('LPOP', p .. 'list:' .. l)
  end
  return n`;

const range = (from: number, to: number): number[] =>
  Array.from({ length: Math.max(0, to - from + 1) }, (_, n) => from + n);

const folder = tempDir();

async function fill(server: TestServer, { database, groups, fillers }: Workload): Promise<void> {
  const client = await openDatabase(server.respPort, database);
  expect(await client.call('FLUSHDB')).toBe('OK');
  const value = 'x'.repeat(FILLER_BYTES);
  for (const group of groups) {
    expect(await client.call('EVAL', FILL, 1, `${group}steps`, group)).toBeNull();
    await client.pipeline(range(1, fillers).map((n) => ['SET', `${group}filler:${n}`, value]));
  }
}

/** Takes steps through two connections, until `stop`. */
async function startWriters(server: TestServer, { database, groups }: Workload) {
  let isRunning = true;
  const steps = groups.map(() => 0);
  const clients = [
    await openDatabase(server.respPort, database),
    await openDatabase(server.respPort, database),
  ];
  const loops = clients.map(async (client) => {
    while (isRunning) {
      for (const [at, group] of groups.entries()) {
        const step = await client.call('EVAL', STEP, 1, `${group}steps`, group);
        expect(step).toBeTypeOf('number');
        steps[at] = Math.max(steps[at] ?? 0, Number(step));
      }
    }
  });
  return {
    /** Resolves to the acknowledged steps of each group, once it has taken more. */
    async advance(): Promise<number[]> {
      const goal = Math.max(...steps) + WINDOW + 10;
      const reached = waitFor(() => expect(Math.min(...steps)).toBeGreaterThan(goal));
      await Promise.race([...loops, reached]);
      return [...steps];
    },
    async stop(): Promise<void> {
      isRunning = false;
      await Promise.all(loops);
    },
  };
}

/** Stops reading the backup at its first bytes, until `meanwhile` has run. */
async function backUp(server: TestServer, meanwhile: () => Promise<unknown>): Promise<Buffer> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const url = `${server.httpUrl}/cache/backup?scope=cluster`;
    httpRequest(url, { method: 'POST' }, resolve).on('error', reject).end();
  });
  expect(response.statusCode).toBe(200);
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    if (bytes < 500_000 && bytes + chunk.length >= 500_000) await meanwhile();
    bytes += chunk.length;
  }
  return Buffer.concat(chunks);
}

async function backUpWhileWriting(writing: TestServer, reading: TestServer, workload: Workload) {
  await fill(writing, workload);
  const writers = await startWriters(writing, workload);
  const acknowledged = await writers.advance();
  const backup = await backUp(reading, writers.advance).finally(writers.stop);
  return { backup, acknowledged };
}

async function clear(server: TestServer): Promise<void> {
  expect(await (await openDatabase(server.respPort, 0)).call('FLUSHALL')).toBe('OK');
}

async function restore(server: TestServer, backup: Buffer, query = ''): Promise<void> {
  const request = { method: 'POST', body: new Uint8Array(backup) };
  const response = await fetch(`${server.httpUrl}/cache/restore${query}`, request);
  expect(await response.json()).toMatchObject({ refused: 0 });
}

async function expectOneMoment(server: TestServer, workload: Workload, acknowledged: number[]) {
  const client = await openDatabase(server.respPort, workload.database);
  for (const [at, group] of workload.groups.entries()) {
    const n = Number(await client.call('GET', `${group}steps`));
    expect(n).toBeGreaterThanOrEqual(acknowledged[at] as number);
    const names = [
      ...['steps', 'type', `name:${n}`],
      ...range(Math.max(1, n - WINDOW + 1), n).map((it) => `job:${it}`),
      ...range(n + 1, workload.fillers).map((it) => `filler:${it}`),
      ...range(1, LISTS.length).map((it) => `list:${it}`),
    ];
    const keys = (await client.call('KEYS', `${group}*`)) as string[];
    expect(keys.sort()).toEqual(names.map((name) => group + name).sort());
    expect(String(await client.call(n % 2 ? 'SMEMBERS' : 'GET', `${group}type`))).toBe(`${n}`);
    for (const [index, length] of LISTS.entries()) {
      const list = (await client.call('LRANGE', `${group}list:${index + 1}`, 0, -1)) as string[];
      expect(list.map(Number.parseFloat).join()).toBe(range(n - length + 1, n).join());
    }
  }
}

let source: TestServer;
let target: TestServer;
const cli = (server: TestServer, ...args: string[]) => orlop([...args, '--url', server.url]);

beforeAll(async () => {
  const flags = [...FLAGS, '--threads', '2', '--arenas', '2'];
  [source, target] = await Promise.all([startServer({ flags }), startServer({ flags: FLAGS })]);
});
afterAll(() => Promise.all([source.stop('SIGKILL'), target.stop('SIGKILL')]));

describe('a single node', () => {
  it('gives one moment to a merge, a restore, the CLI and warm', async () => {
    const { backup, acknowledged } = await backUpWhileWriting(source, source, ONE_GROUP);
    const file = join(folder, 'single.orlop');
    writeFileSync(file, backup);
    const consumers = [
      () => restore(target, backup, '?merge'),
      () => restore(target, backup),
      async () => expect(await cli(target, 'restore', file)).toMatchObject({ code: 0 }),
      async () => expect(await cli(target, 'warm', '--from', file)).toMatchObject({ code: 0 }),
    ];
    for (const consume of consumers) {
      await consume();
      await expectOneMoment(target, ONE_GROUP, acknowledged);
      await clear(target);
    }
  });

  it('keeps the moment and the count in a backup that the CLI encrypts', async () => {
    await fill(source, ONE_GROUP);
    const writers = await startWriters(source, ONE_GROUP);
    const acknowledged = await writers.advance();
    const args = [join(folder, 'encrypted.orlop'), '--json', ...keyFlags(folder)];
    const written = await cli(source, 'backup', ...args).finally(writers.stop);
    const restored = await cli(target, 'restore', ...args);
    const { items } = JSON.parse(written.stdout);
    expect(JSON.parse(restored.stdout)).toMatchObject({ items, refused: 0 });
    await expectOneMoment(target, ONE_GROUP, acknowledged);
  });

  it('undoes the keys from before a FLUSHDB, and no others', async () => {
    await Promise.all([fill(source, ONE_GROUP), clear(target)]);
    const [client, restored] = [
      await openDatabase(source.respPort, UNSHARDED),
      await openDatabase(target.respPort, UNSHARDED),
    ];
    await restored.call('SET', 'unrelated', 1);
    const commands = [['FLUSHDB'], ['SET', 'after', '1']];
    await restore(target, await backUp(source, () => client.pipeline(commands)));
    expect(((await restored.call('KEYS', '*')) as string[]).sort()).toEqual(['after', 'unrelated']);
  });
});

describe('a cluster with more nodes than copies', () => {
  const cluster = TestCluster.shared(FLAGS, 4);

  async function roles(): Promise<{ master: TestServer; other: TestServer }> {
    const { partitioning } = await fetchStatus(cluster.at(0));
    const owners = partitioning.unsharded_databases?.[0]?.owners.map((it) => 'abcd'.indexOf(it));
    const other = range(0, 3).find((n) => !owners?.includes(n));
    return { master: cluster.at(owners?.[0] ?? -1), other: cluster.at(other ?? -1) };
  }

  it('merges one moment through a node that is no owner', async () => {
    const { other } = await roles();
    const { backup, acknowledged } = await backUpWhileWriting(source, source, ONE_GROUP);
    await restore(other, backup, '?merge');
    await expectOneMoment(other, ONE_GROUP, acknowledged);
  });

  it('gives one moment of each slot', async () => {
    await clear(cluster.at(0));
    const { backup, acknowledged } = await backUpWhileWriting(
      cluster.at(0),
      cluster.at(1),
      BY_SLOT,
    );
    await restore(target, backup);
    await expectOneMoment(target, BY_SLOT, acknowledged);
  });

  it('gives one moment through a node that is no owner, and restores it', async () => {
    const { master, other } = await roles();
    const { backup, acknowledged } = await backUpWhileWriting(master, other, ONE_GROUP);
    await clear(master);
    await restore(other, backup);
    await expectOneMoment(other, ONE_GROUP, acknowledged);
  });

  it('fails if the master stops', async () => {
    const { master, other } = await roles();
    const failure = await backUp(other, () => master.stop()).then(() => 'none', messageOf);
    expect(failure).toBe('aborted');
    await expect.poll(other.output).toContain('failed to copy database 2');
  });
});
