/** Encryption at rest: the data log and backups must be unreadable without the key. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { Client } from '../../../src/client/index.js';
import { useTempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { keyFlags } from '../support/keyFile.js';
import { startServer, type TestServer } from '../support/server.js';
import { withClient } from '../support/withClient.js';

const KNOWN = 'a value that is never in a file';
const OLD = Buffer.alloc(32, 1);
const FRESH = Buffer.alloc(32, 2);

const temp = useTempDir();

/** Writes a key file and returns the flags that select it. */
const withKeys = (...keys: readonly Uint8Array[]): string[] => keyFlags(temp.root, keys);

const start = (...flags: readonly string[]): Promise<TestServer> =>
  startServer({ flags: ['--data-dir', temp.dataDir, '--fsync', 'always', ...flags] });

/** Lists the files in the data directory that contain the known key or value in plaintext. */
function leaks(): string[] {
  return readdirSync(temp.dataDir).filter((name) => {
    const bytes = readFileSync(join(temp.dataDir, name));
    return bytes.includes(KNOWN) || bytes.includes('known key');
  });
}

async function fill(client: Client): Promise<void> {
  for (let n = 0; n < 20; n++) await client.set(`known key ${n}`, `${n} ${KNOWN}`);
}

it('writes no plaintext to disk and recovers after a crash', async () => {
  let server = await start(...withKeys(OLD));
  await withClient(server, fill);
  await server.stop('SIGKILL');
  expect(leaks()).toEqual([]);
  server = await start(...withKeys(OLD));
  await withClient(server, async (client) => {
    expect(await client.get('known key 7')).toBe(`7 ${KNOWN}`);
  });
  expect((await server.stop()).code).toBe(0);
  expect(leaks()).toEqual([]);
});

it('control: the search finds plaintext in an unencrypted log @nightly', async () => {
  const server = await start();
  await withClient(server, fill);
  await server.stop();
  expect(leaks()).toEqual(['0000000001.orlop']);
});

it('rejects a missing or wrong key, and verifies the log with the right one', async () => {
  const server = await start(...withKeys(OLD));
  await withClient(server, fill);
  await server.stop();
  await expect(start()).rejects.toThrow(/exited with 2.*is encrypted with the key [0-9a-f]{32}/s);
  await expect(start(...withKeys(FRESH))).rejects.toThrow(/the keys given are [0-9a-f]{32}/);
  const withoutKey = await orlop(['log', 'verify', temp.dataDir]);
  expect([withoutKey.code, withoutKey.stderr]).toEqual([
    2,
    expect.stringMatching(/no key was given/),
  ]);
  const withKey = await orlop(['log', 'verify', temp.dataDir, ...withKeys(OLD)]);
  expect([withKey.code, withKey.stdout]).toEqual([0, expect.stringMatching(/ 20 .*intact$/m)]);
});

it('encrypts backups over HTTP and to a file, and restores them @nightly', async () => {
  const server = await start(...withKeys(OLD), '--tier', 'ssd:256mb');
  await withClient(server, fill);
  const encrypted = await fetch(`${server.httpUrl}/cache/backup`, { method: 'POST' });
  const bytes = Buffer.from(await encrypted.arrayBuffer());
  expect(bytes.includes(KNOWN) || bytes.includes('known key')).toBe(false);
  const plain = await fetch(`${server.httpUrl}/cache/backup?plain`, { method: 'POST' });
  expect(Buffer.from(await plain.arrayBuffer()).includes(KNOWN)).toBe(true);

  const run = (...args: string[]) => orlop([...args, '--url', server.url]);
  const file = join(temp.dataDir, 'sealed.orlop');
  expect((await run('backup', file)).stdout).toMatch(/^20 items in /);
  expect((await run('backup', `${file}.gz`)).code).toBe(0);
  expect(leaks()).toEqual([]);
  expect((await run('backup', join(temp.dataDir, 'open.orlop'), '--plain')).code).toBe(0);
  expect(leaks()).toEqual(['open.orlop']);
  expect((await run('restore', file, '--check')).stderr).toMatch(/encrypted with the key/);
  expect((await run('restore', file, '--check', ...withKeys(OLD))).code).toBe(0);

  const restore = (body: Uint8Array<ArrayBuffer>) =>
    fetch(`${server.httpUrl}/cache/restore`, { method: 'POST', body });
  await withClient(server, (client) => client.clear());
  expect(await (await restore(bytes)).json()).toMatchObject({ items: 20, restored: 20 });
  await withClient(server, async (client) => {
    expect(await client.get('known key 7')).toBe(`7 ${KNOWN}`);
    await client.clear();
  });
  const restoreRun = await run('restore', `${file}.gz`, ...withKeys(OLD));
  expect(restoreRun.stdout).toMatch(/^20 of 20 items restored/);
  await server.stop();
  expect(leaks()).toEqual(['open.orlop']);
  const keylessNode = await startServer();
  const refused = await fetch(`${keylessNode.httpUrl}/cache/restore`, {
    method: 'POST',
    body: bytes,
  });
  expect([refused.status, await refused.text()]).toEqual([
    400,
    expect.stringMatching(/is encrypted with the key [0-9a-f]{32}, and no key was given/),
  ]);
  await keylessNode.stop();
});

it('writes with a new key and still reads data written with the old one @nightly', async () => {
  let server = await start(...withKeys(OLD));
  await withClient(server, fill);
  await server.stop();
  // Check this first: a node with both keys soon re-encrypts the whole log.
  await expect(start(...withKeys(FRESH))).rejects.toThrow(/is encrypted with the key/);
  server = await start(...withKeys(FRESH, OLD));
  await withClient(server, (client) => client.set('known key 1', `fresh, ${KNOWN}`));
  await server.stop('SIGKILL');
  server = await start(...withKeys(FRESH, OLD));
  await withClient(server, async (client) => {
    expect(await client.get('known key 1')).toBe(`fresh, ${KNOWN}`);
    expect(await client.get('known key 2')).toBe(`2 ${KNOWN}`);
  });
  await server.stop();
  expect(leaks()).toEqual([]);
});

it('rejects a world-readable key file, and a key without data-dir', async () => {
  const flags = withKeys(OLD);
  const text = OLD.toString('base64');
  const open = join(temp.root, 'open');
  writeFileSync(open, text, { mode: 0o644 });
  const refused = await orlop(['serve', '--data-dir', temp.dataDir, '--data-key-file', open]);
  expect([refused.code, refused.stderr]).toEqual([2, expect.stringMatching(/chmod 600/)]);
  expect(refused.stderr).not.toContain(text);
  const withoutDataDir = await orlop(['serve', ...flags]);
  expect([withoutDataDir.code, withoutDataDir.stderr]).toEqual([
    2,
    expect.stringMatching(/Set data-dir/),
  ]);
});
