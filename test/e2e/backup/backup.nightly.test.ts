import { existsSync, lstatSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { type Client, connect } from '../../../src/client/index.js';
import { useTempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { keyFlags } from '../support/keyFile.js';
import { SLOW_SUITE_LISTENERS } from '../support/listeners.js';
import { startServer, type TestServer } from '../support/server.js';

const temp = useTempDir();

const connectTo = (server: TestServer): Client => connect(server.url, { timeoutMs: 20_000 });

const KEYS = 3000;
const valueFor = (n: number): string => `value ${n} `.repeat(1 + (n % 50));

async function fill(client: Client): Promise<void> {
  await client.setMany(Array.from({ length: KEYS }, (_, n) => [`key ${n}`, valueFor(n)]));
  await client.set('object', { a: [1, 2, 3] });
  await client.set('large', Buffer.alloc(700_000, 'large'));
  await client.set('short', 'lived', { ttl: '1ms' });
  await client.set('long', 'lived', { ttl: '1h' });
}

describe.each(SLOW_SUITE_LISTENERS)('backup and restore ($name)', ({ flags }) => {
  let server: TestServer;
  let client: Client;
  beforeAll(async () => {
    const plain = ['--memory', '192mb', '--max-value', '1mb'];
    server = await startServer({ flags: [...plain, ...flags] });
    client = connectTo(server);
  });
  beforeEach(async () => {
    await client.clear();
    await fill(client);
  });
  afterAll(async () => {
    await client.close();
    await server.stop();
  });

  const run = (...args: string[]) => orlop([...args, '--url', server.url]);

  it('restores all items, overriding later writes and deletes', async () => {
    const file = join(temp.root, 'all.orlop');
    const saved = await run('backup', file, '--json');
    expect(saved.stderr).toBe('');
    expect(JSON.parse(saved.stdout)).toMatchObject({ file, items: KEYS + 3 });
    expect(statSync(file).mode & 0o777).toBe(0o600);
    await client.clear();
    await client.set('key 7', 'later');
    await client.del('key 8');
    await client.set('other', 'stays');
    const restoreRun = await run('restore', file, '--json');
    expect(restoreRun.stderr).toBe('');
    const items = KEYS + 3;
    const none = { older: 0, expired: 0, refused: 0 };
    expect(JSON.parse(restoreRun.stdout)).toEqual({ items, restored: items, ...none });
    for (let n = 0; n < KEYS; n += 7) expect(await client.get(`key ${n}`)).toBe(valueFor(n));
    expect(await client.get('key 8')).toBe(valueFor(8));
    expect(await client.get('object')).toEqual({ a: [1, 2, 3] });
    expect(await client.get('large')).toHaveLength(700_000);
    expect(await client.get('short')).toBeUndefined();
    expect(await client.get('other')).toBe('stays');
    const { ttlMs = 0 } = (await client.getWithMeta('long')) ?? {};
    expect(ttlMs).toBeGreaterThan(3_500_000);
    expect(ttlMs).toBeLessThanOrEqual(3_600_000);
  });

  it('waits for a slow reader', async () => {
    const value = Buffer.alloc(900_000, 'large');
    for (let n = 0; n < 40; n++) await client.set(`large ${n}`, value);
    const url = ['--url', server.url];
    // Longer than the idle connection timeout.
    const saved = await orlop(['backup', '-', ...url], { readAfterMs: 12_000 });
    expect(saved.stderr).toMatch(/^\d+ items in -/);
    const file = join(temp.root, 'late.orlop');
    writeFileSync(file, saved.bytes);
    expect((await run('restore', file, '--check')).stdout).toContain(`${KEYS + 43} items`);
  });

  it('keeps the versions of the backup with --merge', async () => {
    const file = join(temp.root, 'all.orlop.gz');
    const before = await client.getWithMeta('key 1');
    expect((await run('backup', file)).code).toBe(0);
    expect(gunzipSync(readFileSync(file)).subarray(0, 8).toString()).toBe('ORLOPLOG');
    await client.set('key 7', 'later');
    const restoreRun = await run('restore', file, '--merge');
    expect(restoreRun.stdout).toBe(
      `0 of ${KEYS + 3} items restored; ${KEYS + 3} skipped, because the cluster already has ` +
        'the same value, or a later write or delete\n',
    );
    expect(await client.get('key 7')).toBe('later');
    expect(await client.getWithMeta('key 1')).toEqual(before);
  });

  it('works with pipes and gzip, and does not replace devices or symlinks', async () => {
    for (const flags of [[], ['--gzip']]) {
      const saved = await run('backup', '-', ...flags);
      expect(saved).toMatchObject({ code: 0, stderr: expect.stringMatching(/^3003 items in -, /) });
      await client.clear();
      const restoreRun = await orlop(['restore', '-', '--url', server.url], { stdin: saved.bytes });
      expect(restoreRun).toMatchObject({
        code: 0,
        stdout: `${KEYS + 3} of ${KEYS + 3} items restored\n`,
      });
      expect(await client.get('object')).toEqual({ a: [1, 2, 3] });
      const short = saved.bytes.subarray(0, saved.bytes.length >> 1);
      expect((await orlop(['restore', '-', '--check'], { stdin: short })).code).toBe(2);
    }
    expect((await orlop(['restore', '-', '--check'], { stdin: '' })).code).toBe(2);
    expect((await run('backup', temp.root)).stderr).toMatch(/is a directory/);
    const at = (name: string): string => join(temp.root, name);
    symlinkSync('/dev/null', at('sink'));
    writeFileSync(at('target'), '');
    symlinkSync(at('target'), at('link'));
    for (const name of ['sink', 'link']) {
      expect((await run('backup', at(name))).code).toBe(0);
      expect(lstatSync(at(name)).isSymbolicLink()).toBe(true);
    }
    expect((await run('restore', at('target'))).code).toBe(0);
  });

  it('includes all earlier acknowledged writes under concurrent writes', async () => {
    const file = join(temp.root, 'busy.orlop');
    const writers = Array.from({ length: 4 }, () => connectTo(server));
    let done = false;
    const rounds = writers.map(async (writer, w) => {
      for (let n = 0; !done; n++) await writer.set(`busy ${w} ${n % 500}`, `${n}`);
    });
    await client.set('last', 'before');
    const saved = await run('backup', file);
    done = true;
    await Promise.all([...rounds, ...writers.map((writer) => writer.close())]);
    expect(saved.code).toBe(0);
    await client.clear();
    expect((await run('restore', file)).code).toBe(0);
    for (let n = 0; n < KEYS; n++) expect(await client.get(`key ${n}`)).toBe(valueFor(n));
    expect(await client.get('last')).toBe('before');
  });

  it('restores nothing from a damaged file, and a stream up to the damage', async () => {
    const file = join(temp.root, 'all.orlop');
    await run('backup', file);
    const bytes = readFileSync(file);
    const at = bytes.length - 5000;
    bytes[at] = (bytes[at] ?? 0) ^ 1;
    writeFileSync(file, bytes);
    writeFileSync(join(temp.root, 'short'), readFileSync(file).subarray(0, 100_000));
    await client.clear();
    const damagedRun = await run('restore', file);
    expect(damagedRun.code).toBe(2);
    expect(damagedRun.stderr).toMatch(/damaged at offset \d+: block checksum mismatch/);
    expect((await run('restore', join(temp.root, 'short'))).stderr).toMatch(
      /the footer is missing/,
    );
    expect((await run('scan')).stdout).toBe('');
    const reply = await fetch(`${server.httpUrl}/cache/restore`, { method: 'POST', body: bytes });
    expect(reply.status).toBe(400);
    const [, count] =
      /damaged at offset \d+.*; .* partial, with at least (\d+) items/.exec(await reply.text()) ??
      [];
    const keys = new Set<string>();
    for await (const key of client.scan()) keys.add(key);
    expect(keys.size).toBeGreaterThan(300);
    expect(keys.size).toBe(Number(count));
  });

  it('reports invalid requests', async () => {
    const send = (path: string, method = 'POST') => fetch(server.httpUrl + path, { method });
    expect((await send('/cache/backup', 'GET')).status).toBe(405);
    expect((await send('/cache/backup?x')).status).toBe(400);
    expect((await send('/cache/backup?scope=all')).status).toBe(400);
    expect((await send('/cache/nothing')).status).toBe(404);
    expect((await send('/cache/restore')).status).toBe(400);
    const file = join(temp.root, 'none', 'all.orlop');
    const run = await orlop(['backup', file, '--url', server.url]);
    expect(run.stderr).toContain('does not exist: create it first');
    expect(existsSync(`${file}.part`)).toBe(false);
  });

  it('is not blocked by a stalled client, and aborts when it disconnects', async () => {
    const stop = new AbortController();
    const url = `${server.httpUrl}/cache/backup`;
    const slow = await fetch(url, { method: 'POST', signal: stop.signal });
    expect(slow.status).toBe(200);
    for (let n = 0; n < 50; n++) expect(await client.get(`key ${n}`)).toBe(valueFor(n));
    stop.abort();
    for (let tries = 0; tries < 100; tries++) {
      const again = await fetch(url, { method: 'POST' });
      await again.arrayBuffer();
      if (again.status === 200) return;
      expect(again.status).toBe(503);
    }
    throw new Error('the abandoned backup is still running');
  });
});

it('requires the token, and restored items survive a restart', async () => {
  const flags = ['--memory', '64mb', '--data-dir', join(temp.root, 'log'), '--fsync', 'always'];
  const token = 'secret-token-0123456789';
  const file = join(temp.root, 'all.orlop');
  const start = () => startServer({ flags: [...flags, '--auth-token', token] });
  let server = await start();
  const variables = { ORLOP_AUTH_TOKEN: token };
  const run = (...args: string[]) => orlop([...args, '--url', server.url], { variables });
  await run('set', 'a', '1');
  await run('set', 'b', '2');
  expect((await orlop(['backup', file, '--url', server.url])).stderr).toMatch(/token/);
  expect((await run('backup', file)).stdout).toMatch(/^2 items in /);
  await run('del', 'a', 'b');
  expect((await orlop(['restore', file, '--url', server.url])).stderr).toMatch(/token/);
  expect((await run('restore', file)).stdout).toMatch(/^2 of 2 items restored/);
  await server.stop('SIGKILL');
  server = await start();
  expect((await run('get', 'a')).stdout).toBe('1\n');
  expect((await run('get', 'b')).stdout).toBe('2\n');
  await server.stop();
});

it('an encrypted backup cannot be read without the key', async () => {
  const server = await startServer({ flags: ['--memory', '64mb'] });
  const file = join(temp.root, 'sealed.orlop');
  const keyArgs = keyFlags(temp.root);
  const run = (...args: string[]) => orlop([...args, '--url', server.url]);
  const secret = 'a value that is never in a file';
  await run('set', 'key', secret);
  expect((await run('backup', file, ...keyArgs)).stdout).toMatch(/^1 item /);
  expect(readFileSync(file).includes(secret)).toBe(false);
  await run('del', 'key');
  expect((await run('restore', file)).stderr).toMatch(/encrypted with the key/);
  const restoreRun = await run('restore', file, ...keyArgs);
  expect(restoreRun.stdout).toMatch(/^1 of 1 items restored/);
  expect((await run('get', 'key')).stdout).toBe(`${secret}\n`);
  await server.stop();
});

it('a restored key that was deleted survives a restart', async () => {
  const start = (): Promise<TestServer> =>
    startServer({ flags: ['--memory', '64mb', '--data-dir', temp.dataDir] });
  const file = join(temp.root, 'all.orlop');
  const first = await start();
  for (const args of [
    ['set', 'key', 'old'],
    ['backup', file],
    ['del', 'key'],
    ['restore', file],
  ]) {
    expect(await orlop([...args, '--url', first.url])).toMatchObject({ code: 0 });
  }
  await first.stop();
  const second = await start();
  expect((await orlop(['get', 'key', '--url', second.url])).stdout).toBe('old\n');
  await second.stop();
});

it('restores into a smaller node, and counts what did not fit', async () => {
  const file = join(temp.root, 'all.orlop');
  const large = await startServer({ flags: ['--memory', '128mb', '--max-value', '1mb'] });
  const client = connectTo(large);
  const items = Array.from({ length: 20_000 }, (_, n) => [`key ${n}`, 'x'.repeat(2000)] as const);
  for (let at = 0; at < items.length; at += 2000) await client.setMany(items.slice(at, at + 2000));
  await client.set('huge', Buffer.alloc(900_000));
  expect((await orlop(['backup', file, '--url', large.url])).code).toBe(0);
  await client.close();
  await large.stop();
  const flags = ['--memory', '16mb', '--max-value', '100kb', '--memory-limit', '128mb'];
  const small = await startServer({ flags });
  const restoreRun = await orlop(['restore', file, '--url', small.url, '--json']);
  expect(restoreRun.stderr).toMatch(/^{"incomplete":\["1 rejected .*","memory is full/);
  const { restored, refused, evicted } = JSON.parse(restoreRun.stdout);
  expect([restoreRun.code, restored, refused]).toEqual([1, 20_000, 1]);
  const { keys } = JSON.parse((await orlop(['stats', '--url', small.url, '--json'])).stdout);
  expect(evicted).toBe(restored - keys.count);
  await small.stop();
});

it('restores only what is selected, and a merge survives a restart', async () => {
  const flags = ['--data-dir', temp.dataDir, '--fsync', 'always', '--max-value', '64kb'];
  let server = await startServer({ flags });
  const open = (database: number) => connect(server.url, { timeoutMs: 20_000, database });
  let clients = [0, 3].map(open);
  const stop = () => Promise.all(clients.map((it) => it.close())).then(() => server.stop());
  onTestFinished(async () => void (await stop()));
  const run = (...args: string[]) => orlop([...args, '--url', server.url, '--timeout', '20s']);
  const present = () => Promise.all(clients.map((it) => it.call('EXISTS', 'a:1', 'b:1', 'parts')));
  const file = join(temp.root, 'selected.orlop');
  for (const client of clients) {
    await client.setMany([
      ['a:1', 1],
      ['b:1', 2],
    ]);
    for (let n = 0; n < 10; n++) await client.call('RPUSH', 'parts', 'x'.repeat(20_000));
  }
  await run('backup', file);
  for (const client of clients) await client.call('DEL', 'a:1', 'b:1', 'parts');
  const init = { method: 'POST', body: readFileSync(file) };
  const response = await fetch(`${server.httpUrl}/cache/restore?database=3&prefix=a:`, init);
  expect(await response.json()).toMatchObject({ items: 6, restored: 1, unselected: 5 });
  expect(await present()).toEqual([0, 1]);
  expect(await run('restore', file, '--prefix', 'typo:')).toMatchObject({ code: 1 });
  expect(await run('restore', file, '--database', '0', '--merge')).toMatchObject({
    code: 0,
    stdout: '3 of 6 items restored; 3 not selected\n',
    stderr: expect.stringContaining('does not undo deletes'),
  });
  await clients[0]?.del('b:1');
  await stop();
  server = await startServer({ flags });
  clients = [0, 3].map(open);
  expect(await present()).toEqual([2, 1]);
  expect(await clients[0]?.call('LLEN', 'parts')).toBe(10);
});
