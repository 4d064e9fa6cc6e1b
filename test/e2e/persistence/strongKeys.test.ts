/** The strong keyspace in backups and in the data directory. */
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { type Client, connect } from '../../../src/client/index.js';
import { BackupReader } from '../../../src/persistence/backup/backupReader.js';
import { DataKeys, NO_KEYS } from '../../../src/persistence/disk/encryption.js';
import { readRaftFile } from '../../../src/strong/storage.js';
import { bySet } from '../../support/sets.js';
import { useTempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { keyFlags } from '../support/keyFile.js';
import { keyOf, usersFile } from '../support/security.js';
import type { TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';
import { withClient } from '../support/withClient.js';

const HOUR_MS = 3_600_000;
/** Enough for every shard to have some, and for several pages in each. */
const KEYS = Array.from({ length: 400 }, (_, n) => `known key ${n}`);
const valueFor = (key: string): string => `known value of ${key}`.padEnd(3_000, '.');

/** Strong keys are served by the main thread. */
const THREADS = ['--threads', bySet({ ci: '0', nightly: '1' })];

const temp = useTempDir();

const start = (...flags: string[]): Promise<TestServer> =>
  startTemporaryServer({ flags: [...THREADS, ...flags] });

function connectTo({ url }: TestServer, token?: string): Client {
  const client = connect(url, { token, timeoutMs: 60_000 });
  onTestFinished(() => client.close());
  return client;
}

async function fill({ strong }: Client): Promise<void> {
  await Promise.all(KEYS.map((key) => strong.set(key, valueFor(key))));
}

async function expectFilled({ strong }: Client): Promise<void> {
  expect(await Promise.all(KEYS.map((key) => strong.get(key)))).toEqual(KEYS.map(valueFor));
}

async function post(
  { httpUrl }: TestServer,
  path: string,
  body?: Uint8Array<ArrayBuffer>,
): Promise<Response> {
  return fetch(`${httpUrl}${path}`, { method: 'POST', body: body ?? null });
}

const backUp = async (server: TestServer, query = ''): Promise<Uint8Array<ArrayBuffer>> =>
  new Uint8Array(await (await post(server, `/cache/backup${query}`)).arrayBuffer());

/** Runs a command that must succeed without warnings, and returns its JSON output. */
async function run({ url }: TestServer, ...args: string[]): Promise<unknown> {
  const result = await orlop([...args, '--url', url, '--timeout', '60s', '--json']);
  expect(result).toMatchObject({ code: 0, stderr: '' });
  return JSON.parse(result.stdout);
}

it('restores strong keys into another shard count, and leaves a held lock alone', async () => {
  const [source, target] = await Promise.all([
    start('--strong-shards', '3'),
    start('--strong-shards', '2', '--strong-memory', '4mb'),
  ]);
  const [from, to] = [connectTo(source), connectTo(target)];
  await fill(from);
  await from.set('both', 'cache');
  await from.strong.set('both', { strong: true });
  await from.strong.set('expiring', 1, { ttl: HOUR_MS });
  await from.lock('lock', { ttl: HOUR_MS });
  const items = KEYS.length + 4;
  const file = join(temp.root, 'all.orlop');
  const keys = keyFlags(temp.root);
  expect(await run(source, 'backup', file, '--cluster', ...keys)).toMatchObject({ items });
  expect(readFileSync(file).includes('known')).toBe(false);

  await to.lock('lock', { ttl: HOUR_MS });
  const holder = await to.strong.get('lock');
  const before = await to.strong.setWithMeta('both', 'later');
  const outcome = { items, restored: items - 1, older: 1, expired: 0, refused: 0 };
  const first = await orlop(['restore', file, ...keys, '--url', target.url, '--timeout', '60s']);
  const stderr = expect.stringMatching(/incomplete: 1 strong keys were kept.*--overwrite-strong/);
  expect(first).toMatchObject({ code: 1, stderr });
  expect(await to.strong.get('both')).toBe('later');
  const restore = (...flags: string[]) => run(target, 'restore', file, ...keys, ...flags);
  expect(await restore('--database', '0')).toMatchObject({ restored: 1, unselected: items - 1 });
  expect(await restore('--prefix', 'bo', '--overwrite-strong')).toMatchObject({ restored: 2 });
  // Strong keys that have the values of the backup are no omission.
  expect(await restore()).toEqual({ ...outcome, restored: 1, older: items - 1 });
  await expectFilled(to);
  expect([await to.get('both'), await to.get('expiring')]).toEqual(['cache', undefined]);
  const both = await to.strong.getWithMeta('both');
  expect(both?.value).toEqual({ strong: true });
  expect(both?.version).toBeGreaterThan(before.version as bigint);
  expect((await to.strong.getWithMeta('expiring'))?.ttlMs).toBeGreaterThan(HOUR_MS / 2);
  // Each renewal gives a lock a new version, but only another acquisition has another value.
  expect(await to.strong.get('lock')).toBe(holder ?? expect.unreachable());

  await to.strong.set('both', 'later');
  await to.strong.del('known key 7');
  const merged = await post(target, '/cache/restore?merge', await backUp(source));
  expect(await merged.json()).toEqual({
    ...outcome,
    restored: 1,
    strong_restored: 1,
    older: items - 1,
  });
  await expectFilled(to);
  expect(await to.strong.get('both')).toBe('later');

  await Promise.all(KEYS.map((key) => from.strong.set(key, Buffer.alloc(12_000))));
  const refused = await post(target, '/cache/restore?overwrite_strong', await backUp(source));
  expect(await refused.json()).toMatchObject({
    code: 'NO_SPACE',
    detail: expect.stringContaining('raise --strong-memory'),
  });
});

it('keeps strong keys through kill -9, a key rotation, and with gossip on or off', async () => {
  const [oldKey, newKey] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2)];
  const [users, token] = [join(temp.root, 'users.yaml'), keyOf('root')];
  writeFileSync(users, usersFile({ root: ['admin'] }), { mode: 0o600 });
  // A node with users but no cluster key runs without gossip.
  const gossip = ['--cluster-key', oldKey.toString('base64'), '--strong-shards', '3'];
  const flags = ['--data-dir', temp.dataDir, '--fsync', 'never', '--users-file', users];
  const restart = (keys: Buffer[], ...more: string[]): Promise<TestServer> =>
    start(...flags, ...more, ...keyFlags(temp.root, keys));
  let lastVersion = 0n;
  const writeAndKill = async (server: TestServer): Promise<void> => {
    const client = connectTo(server, token);
    await expectFilled(client);
    const { version = 0n } = await client.strong.setWithMeta('deleted', 1, { ifAbsent: true });
    expect(version).toBeGreaterThan(lastVersion);
    lastVersion = version;
    expect(await client.strong.del('deleted')).toBe(true);
    await server.stop('SIGKILL');
    const names = readdirSync(temp.dataDir);
    const leaks = (name: string) => readFileSync(join(temp.dataDir, name)).includes('known');
    expect(names).toContain('cluster.raft');
    expect(names.filter(leaks)).toEqual([]);
  };
  const first = await restart([oldKey]);
  await fill(connectTo(first, token));
  await writeAndKill(first);
  const second = await restart([newKey, oldKey], ...gossip);
  await expect.poll(second.output).toContain('key rotation complete');
  await writeAndKill(second);
  const third = await restart([newKey]);
  const headers = { authorization: `Bearer ${token}` };
  const backup = await fetch(`${third.httpUrl}/cache/backup`, { method: 'POST', headers });
  const reader = new BackupReader(Infinity, () => {}, new DataKeys([newKey]));
  reader.push(new Uint8Array(await backup.arrayBuffer()));
  reader.finish();
  expect(reader.items).toBe(KEYS.length);
  await writeAndKill(third);
  await writeAndKill(await restart([newKey], ...gossip));
});

it('a corrupt Raft file stops the start, and without one the node is a new member', async () => {
  const restart = (): Promise<TestServer> => start('--data-dir', temp.dataDir);
  const path = join(temp.dataDir, 'cluster.raft');
  const raftId = () => readRaftFile(readFileSync(path), NO_KEYS, path).get(0)?.id;
  const first = await restart();
  await withClient(first, fill);
  await withClient(first, (client) => client.set('cached', 1));
  await first.stop();
  const oldId = raftId();
  const bytes = readFileSync(path);
  const at = bytes.indexOf('known value');
  // This also shows that the search for plaintext can succeed.
  expect(at).toBeGreaterThan(0);
  writeFileSync(path, bytes.fill(0, at, at + 1));
  await expect(restart()).rejects.toThrow(/exited with 2:.*cluster\.raft is corrupt; delete it/s);
  const stdout = expect.stringMatching(/cluster\.raft: (?!intact)/);
  for (const [command, code] of Object.entries({ inspect: 0, verify: 1, salvage: 1 }))
    expect(await orlop(['log', command, temp.dataDir])).toMatchObject({ code, stdout });
  expect(readFileSync(path).equals(bytes)).toBe(true);

  rmSync(path);
  const second = await restart();
  expect(second.output()).toContain('the Raft log is missing');
  const client = connectTo(second);
  expect(await client.strong.set('known key 0', 1, { ifAbsent: true })).toBe(true);
  expect(await client.get('cached')).toBe(1);
  expect(raftId()).toEqual(expect.any(String));
  expect(raftId()).not.toBe(oldId);

  await second.stop();
  rmSync(join(temp.dataDir, 'cluster.memory'));
  expect(await connectTo(await restart()).strong.get('known key 0')).toBe(1);
});

it('any node backs up all shards, and leaves some out only if asked @nightly', async () => {
  // With one replica, a node has only a part of the cache, and is in only some Raft groups.
  const cluster = await TestCluster.start(['--replicas', '1', '--strong-shards', '16'], 4);
  const node = cluster.at(0);
  await cluster.waitUntilReady();
  await withClient(node, fill);
  const file = join(temp.root, 'all.orlop');
  const keys = keyFlags(temp.root);
  const save = (...flags: string[]) =>
    orlop(['backup', file, '--url', node.url, '--timeout', '60s', ...keys, ...flags]);
  const countStrong = async (): Promise<number> =>
    ((await run(node, 'restore', file, '--check', ...keys)) as { strong: number }).strong;
  for (const flags of [['--node'], []]) {
    await expect.poll(() => save(...flags)).toMatchObject({ code: 0 });
    expect(await countStrong()).toBe(KEYS.length);
  }
  const ofNode = await backUp(node, '?scope=node');

  // The groups that contain both nodes lose their majority.
  await Promise.all([2, 3].map((n) => cluster.at(n).stop('SIGKILL')));
  const refused = await post(node, '/cache/backup?scope=node');
  expect(refused.status).toBe(503);
  expect(await refused.text()).toMatch(/have no leader \(\d.*--incomplete/);
  const restored = await post(node, '/cache/restore', ofNode);
  expect(await restored.text()).toMatch('a shard of the strong keyspace has no leader');
  expect(await save('--node', '--incomplete')).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/lacks the strong keys of the shards without a leader \(\d/),
  });
  const saved = await countStrong();
  expect(saved).toBeGreaterThan(0);
  expect(saved).toBeLessThan(KEYS.length);
});
