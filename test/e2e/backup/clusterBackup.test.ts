import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { BackupReader } from '../../../src/persistence/backup/backupReader.js';
import { DataKeys, NO_KEYS } from '../../../src/persistence/disk/encryption.js';
import { useTempDir } from '../../support/tempDir.js';
import { type CliResult, orlop } from '../support/cli.js';
import { NO_FAULTS } from '../support/cluster.js';
import { keyFlags } from '../support/keyFile.js';
import type { TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';
import { withClient } from '../support/withClient.js';

const ITEMS = Array.from({ length: 1_000 }, (_, n) => [`key-${n}`, `value-${n}`] as const);

const temp = useTempDir();

const backupFile = (): string => join(temp.root, 'cluster.orlop');

function backUp({ url }: TestServer, ...flags: string[]): Promise<CliResult> {
  return orlop(['backup', backupFile(), '--url', url, '--timeout', '30s', ...flags]);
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

const post = ({ httpUrl }: TestServer, path: string, body?: BodyInit): Promise<Response> =>
  fetch(`${httpUrl}${path}`, { method: 'POST', body: body ?? null });

async function download(response: Response): Promise<void> {
  expect(response.status).toBe(200);
  writeFileSync(backupFile(), Buffer.from(await response.arrayBuffer()));
}

async function itemsInBackup(): Promise<number> {
  const { stdout } = await orlop(['restore', backupFile(), '--check', '--json']);
  return JSON.parse(stdout).items;
}

async function startCluster(...args: Parameters<typeof TestCluster.start>): Promise<TestCluster> {
  const cluster = await TestCluster.start(...args);
  await cluster.waitUntilRecovered();
  return cluster;
}

function fill(server: TestServer): Promise<number> {
  return withClient(server, (client) => client.setMany(ITEMS, { level: 'all' }));
}

it('writes the newest value of every key once, and restores into an empty cluster', async () => {
  // Node a rejects larger replicated values, so it lags for good: it lacks keys or has old values.
  const cluster = await startCluster(
    (name) => [
      ...NO_FAULTS,
      ...(name === 'a' ? ['--max-value', '1kb', '--memory-limit', '128mb'] : []),
    ],
    4,
  );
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
    expected.set('key-1', 'renewed'.padEnd(500));
    await client.set('key-1', expected.get('key-1'), { level: 'quorum', ttl: '1m' });
    await client.touch('key-1', new Date(expiresAt), { level: 'quorum' });
    await client.incr('counter', 41, { level: 'quorum' });
  });
  expected.delete('key-0');
  await expect.poll(() => backUp(cluster.at(1))).toMatchObject({ code: 0, stderr: '' });
  expectBackup(expected);
  const [fromCli, items] = [readFileSync(backupFile()), await itemsInBackup()];
  await download(await post(cluster.at(1), '/cache/backup?scope=node'));
  expect(await itemsInBackup()).toBeLessThan(items);
  // The lagging node itself can back up the cluster.
  await download(await post(cluster.at(0), '/cache/backup'));
  expectBackup(expected);
  expect(expiriesInBackup()).toEqual([expiresAt, expiresAt]);

  await cluster.stop();
  const empty = await startCluster([...NO_FAULTS, '--replicas', '2']);
  const restore = async (...flags: string[]) =>
    JSON.parse((await orlop(['restore', backupFile(), '--json', ...flags])).stdout);
  const share = await restore('--url', empty.at(2).url, '--node');
  expect(share.restored + share.skipped).toBe(items);
  expect(Math.min(share.restored, share.skipped)).toBeGreaterThan(0);
  const merged = await post(empty.at(0), '/cache/restore?merge', fromCli);
  expect(await merged.json()).toMatchObject({ items, refused: 0 });
  // The receiving node has stored only its share.
  await download(await post(empty.at(0), '/cache/backup?scope=node&incomplete'));
  expect(await itemsInBackup()).toBeLessThan(items);
  writeFileSync(backupFile(), fromCli);
  await withClient(empty.at(1), async (client) => {
    const values = () => client.getMany<string | Uint8Array>(expected.keys(), { level: 'all' });
    const texts = async () => (await values()).map((value) => Buffer.from(value ?? '').toString());
    await expect.poll(texts).toEqual([...expected.values()]);
    const restored = await client.getWithMeta(binaryKey, { level: 'all' });
    expect(restored).toMatchObject({ value: { a: [1n] }, ttlMs: expect.any(Number) });
    expect(await client.incr('counter')).toBe(42);
    await client.clear();
    expect(await restore('--url', empty.at(0).url)).toMatchObject({ restored: items });
    await expect.poll(texts).toEqual([...expected.values()]);
  });
});

it('does without a minority of owners, but not without one that it reads @nightly', async () => {
  const cluster = await startCluster(['--memory', '128mb'], 4);
  await fill(cluster.at(0));
  // More than the sockets buffer, so that a backup that is not read stays unfinished.
  await withClient(cluster.at(0), async (client) => {
    for (let n = 0; n < 80; n++) await client.set(`${n}`, Buffer.alloc(500_000), { level: 'all' });
  });
  await cluster.at(3).stop('SIGKILL');
  const stderr = expect.stringMatching(/down or recovering \(d\).*complete without/);
  await expect.poll(() => backUp(cluster.at(0))).toMatchObject({ code: 0, stderr });
  expectBackup(ITEMS);

  const previous = readFileSync(backupFile());
  const interrupted = await post(cluster.at(0), '/cache/backup');
  expect(interrupted.headers.get('orlop-skipped-nodes')).toBe('d');
  await cluster.at(1).stop('SIGKILL');
  await expect(interrupted.arrayBuffer()).rejects.toThrow();
  await expect.poll(cluster.at(0).output).toMatch(/^(?=.*aborted a backup).*node b is unusable/m);
  const refused = await backUp(cluster.at(0));
  expect(refused.stderr).toMatch(/majority of the owners.*node b is unusable.*node d is unusable/);
  expect(refused.code).toBe(4);
  expect(readdirSync(temp.root)).toEqual(['cluster.orlop']);
  expect(readFileSync(backupFile()).equals(previous)).toBe(true);
});

it('backs up ranges and disk tiers via a standby, encrypted unless asked @nightly', async () => {
  const dataKey = Buffer.alloc(32, 9);
  const flags = ['--partitioner', 'range', '--strategy', 'primary-replica', '--replicas', '2'];
  flags.push('--memory', '16mb', '--tier', 'ssd:256mb', '--data-file-size', '4mb');
  flags.push('--max-value', '100kb', ...keyFlags(temp.root, [dataKey]));
  const cluster = await startCluster((name) => [
    ...flags,
    ...['--weight', name === 'c' ? '0' : '1', '--data-dir', join(temp.root, name)],
  ]);
  // More than fits in memory.
  const items = ITEMS.map(([key, value]) => [key, value.padEnd(20_000)] as const);
  await withClient(cluster.at(1), async (client) => {
    for (let at = 0; at < items.length; at += 20)
      await client.setMany(items.slice(at, at + 20), { level: 'all' });
  });
  const split = await orlop(['cluster', 'split', 'key-5', '--url', cluster.at(1).url]);
  expect(split).toMatchObject({ code: 0 });
  await expect.poll(async () => (await backUp(cluster.at(2))).code).toBe(0);
  expect(readFileSync(backupFile()).includes('value-1')).toBe(false);
  expectBackup(items, new DataKeys([dataKey]));
  await expect.poll(async () => (await backUp(cluster.at(2), '--plain')).code).toBe(0);
  expectBackup(items);
});
