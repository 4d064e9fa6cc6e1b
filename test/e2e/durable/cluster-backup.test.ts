import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { BackupReader } from '../../../src/persistence/backup/backupReader.js';
import { DataKeys, NO_KEYS } from '../../../src/persistence/disk/encryption.js';
import { useTempDir } from '../../support/tempDir.js';
import { type CliResult, orlop } from '../support/cli.js';
import { keyFlags } from '../support/keyFile.js';
import { startServer, type TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';
import { withClient } from '../support/withClient.js';

const SOURCE_PATH = '/cache/backup/source';
const ITEMS = Array.from({ length: 1_000 }, (_, n) => [`key-${n}`, `value-${n}`] as const);

const temp = useTempDir();

const backupFile = (): string => join(temp.root, 'cluster.orlop');

function backUp({ url }: TestServer, ...flags: string[]): Promise<CliResult> {
  return orlop(['backup', '--cluster', backupFile(), '--url', url, '--timeout', '30s', ...flags]);
}

/** Expects exactly these items among the keys that start with `key-`, each once. */
function expectBackup(items: Iterable<readonly [string, string]>, keys = NO_KEYS): void {
  const found: string[] = [];
  const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();
  const reader = new BackupReader(
    Infinity,
    (record) => found.push(`${text(record.key())}=${text(record.value())}`),
    keys,
  );
  reader.push(readFileSync(backupFile()));
  reader.finish();
  const expected = [...items].map(([key, value]) => `${key}=${value}`);
  expect(found.filter((item) => item.startsWith('key-')).sort()).toEqual(expected.sort());
}

function expiriesInBackup(): number[] {
  const expiries: number[] = [];
  const reader = new BackupReader(Infinity, ({ expiryMs }) => expiries.push(expiryMs), NO_KEYS);
  reader.push(readFileSync(backupFile()));
  return expiries.filter((expiryMs) => expiryMs !== 0);
}

function expectFailure({ code, stderr }: CliResult, exitCode: number, message: RegExp): void {
  expect(stderr).toMatch(message);
  expect(code).toBe(exitCode);
  expect(readdirSync(temp.root).filter((name) => name.includes('.orlop'))).toEqual([]);
}

async function startCluster(...args: Parameters<typeof TestCluster.start>): Promise<TestCluster> {
  const cluster = await TestCluster.start(...args);
  await cluster.waitUntilRecovered();
  return cluster;
}

function fill(server: TestServer): Promise<number> {
  return withClient(server, (client) => client.setMany(ITEMS, { level: 'all' }));
}

/** Kills a node and takes its port, to run `action` at the moment a backup turns to that node. */
async function intercept(node: TestServer, action: () => Promise<unknown>): Promise<void> {
  await node.stop('SIGKILL');
  const server = createServer(async ({ url, socket }) => {
    if (url === SOURCE_PATH) await action();
    socket.destroy();
  });
  onTestFinished(() => void server.close());
  await once(server.listen(node.port, '127.0.0.1'), 'listening');
}

it('writes the newest value of every key once, and restores into an empty cluster', async () => {
  // Node a rejects larger replicated values, so it lags for good: it lacks keys or has old values.
  const cluster = await startCluster((name) => (name === 'a' ? ['--max-value', '1kb'] : []), 4);
  const expected = new Map<string, string>(ITEMS);
  await fill(cluster.at(1));
  const large = 'x'.repeat(2_000);
  const writes = Array.from({ length: 40 }, async (_, at) => {
    const n = 980 + at;
    const put = async (): Promise<boolean> =>
      (await cluster.put(1, `key-${n}`, large, 'quorum')) === 204 ||
      (await cluster.put(2, `key-${n}`, large, 'quorum')) === 204;
    await expect.poll(put).toBe(true);
    expected.set(`key-${n}`, large);
  });
  await Promise.all(writes);
  const expiresAt = Date.now() + 3_600_000;
  const binaryKey = Uint8Array.of(0xff, 0);
  await withClient(cluster.at(1), async (client) => {
    await client.del('key-0', { level: 'quorum' });
    await client.set(binaryKey, { a: [1n] }, { level: 'quorum', expiresAt });
    await client.incr('counter', 41, { level: 'quorum' });
  });
  expected.delete('key-0');
  expect(await backUp(cluster.at(1))).toMatchObject({ code: 0, stderr: '' });
  expectBackup(expected);
  expect(expiriesInBackup()).toEqual([expiresAt]);

  await cluster.stop();
  const empty = await startCluster(['--replicas', '2']);
  expect(await orlop(['restore', backupFile(), '--url', empty.at(0).url])).toMatchObject({
    code: 0,
  });
  await withClient(empty.at(1), async (client) => {
    const values = () => client.getMany<string | Uint8Array>(expected.keys(), { level: 'all' });
    const texts = async () => (await values()).map((value) => Buffer.from(value ?? '').toString());
    await expect.poll(texts).toEqual([...expected.values()]);
    const restored = await client.getWithMeta(binaryKey, { level: 'all' });
    expect(restored).toMatchObject({ value: { a: [1n] }, ttlMs: expect.any(Number) });
    expect(await client.incr('counter')).toBe(42);
  });
});

it('tolerates the loss of a minority of owners, and otherwise fails without a file', async () => {
  const cluster = await startCluster([], 4);
  await fill(cluster.at(0));
  let onListed = async (): Promise<unknown> => undefined;
  await intercept(cluster.at(3), () => onListed());
  const degraded = await backUp(cluster.at(0));
  expect(degraded.stderr).toMatch(/node d is unusable: .*complete without it/);
  expect(degraded.code).toBe(0);
  expectBackup(ITEMS);

  const previous = readFileSync(backupFile());
  onListed = () => cluster.at(1).stop('SIGKILL');
  const interrupted = await backUp(cluster.at(0), '--timeout', '3s');
  expect(interrupted.stderr).toMatch('failed to read a key at level quorum');
  const refused = await backUp(cluster.at(0));
  expect(refused.stderr).toMatch(/majority of the owners.*node b is unusable.*node d is unusable/);
  expect([interrupted.code, refused.code]).toEqual([4, 4]);
  expect(readdirSync(temp.root)).toEqual(['cluster.orlop']);
  expect(readFileSync(backupFile())).toEqual(previous);
});

it('backs up ranges through a standby, and fails if the topology changes meanwhile', async () => {
  const flags = ['--partitioner', 'range', '--strategy', 'primary-replica'];
  const weight = (name: string): string[] => ['--weight', name === 'd' ? '0' : '1'];
  const cluster = await startCluster((name) => [...flags, ...weight(name)], 4);
  const split = (key: string) => orlop(['cluster', 'split', key, '--url', cluster.at(1).url]);
  await fill(cluster.at(1));
  expect(await split('key-5')).toMatchObject({ code: 0 });
  await expect.poll(async () => (await backUp(cluster.at(3))).code).toBe(0);
  expectBackup(ITEMS);

  const describe = async () => (await fetch(`${cluster.at(1).httpUrl}${SOURCE_PATH}`)).text();
  await intercept(cluster.at(0), async () => {
    const before = await describe();
    await expect.poll(() => split('key-7').then(describe)).not.toBe(before);
  });
  const result = await backUp(cluster.at(3));
  expect(result.stderr).toMatch('node b is unusable: the topology has changed');
  expect(result.code).toBe(4);
});

it('backs up a standalone node, and never drops encryption unasked', async () => {
  const dataKey = Buffer.alloc(32, 9);
  const keys = keyFlags(temp.root, [dataKey]);
  const server = await startServer({ flags: ['--data-dir', temp.dataDir, ...keys] });
  onTestFinished(async () => void (await server.stop('SIGKILL')));
  await fill(server);
  expectFailure(await backUp(server), 2, /pass --data-key-file, or --plain/);
  expect(await backUp(server, ...keys)).toMatchObject({ code: 0, stderr: '' });
  expect(readFileSync(backupFile()).includes('value-1')).toBe(false);
  expectBackup(ITEMS, new DataKeys([dataKey]));
  expect(await backUp(server, '--plain')).toMatchObject({ code: 0, stderr: '' });
  expectBackup(ITEMS);
});
