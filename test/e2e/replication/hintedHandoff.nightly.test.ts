/** Hinted handoff: hints for a peer that is down survive a crash and are replayed later. */
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { HINT_FILE } from '../../../src/cluster/replication/hints/hintFile.js';
import { nightlyAfterFirst } from '../../support/sets.js';
import { tempDir } from '../../support/tempDir.js';
import { fetchMetric } from '../support/documents.js';
import type { TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

const KEYS = 50;
const KEY = 'known-key-';
const KNOWN = 'a value that is never in a file';
const SECRET = Buffer.alloc(32, 7).toString('base64');

const metric = (server: TestServer, name: string) =>
  fetchMetric(server, new RegExp(`^${name}(\\{[^}]*"b"[^}]*\\})? `));

/** Lists a node's files that contain the known key or value in plaintext. */
async function leaks(folder: string): Promise<string[]> {
  const names = await readdir(folder);
  const files = names.map(async (file) => {
    const bytes = await readFile(join(folder, file));
    return bytes.includes(KNOWN) || bytes.includes(KEY) ? [file] : [];
  });
  return (await Promise.all(files)).flat();
}

it.each(
  nightlyAfterFirst([
    ['encrypted', ['--data-key-file']],
    ['unencrypted', []],
  ]),
)('a killed node delivers its hints after a restart (%s)', async (_, keyFlag) => {
  const folder = tempDir();
  const keyFile = join(folder, 'key');
  await writeFile(keyFile, SECRET, { mode: 0o600 });
  const keyFlags = keyFlag.flatMap((flag) => [flag, keyFile]);
  const cluster = await TestCluster.start((name) => [
    ...['--replicas', '3', '--data-dir', join(folder, name), ...keyFlags],
  ]);
  const [a, b, c] = cluster.abc;
  const hints = () => metric(cluster.at(0), 'orlop_replication_hints');
  await b.stop('SIGKILL');
  for (let n = 0; n < KEYS; n++) {
    expect(await cluster.put(0, `${KEY}${n}`, KNOWN)).toBe(204);
  }
  await expect.poll(hints).toBe(KEYS);
  const size = async () => (await readFile(join(folder, 'a', HINT_FILE))).length;
  await expect.poll(size).toBeGreaterThan(KEYS * KNOWN.length);
  await a.stop('SIGKILL');
  // Control: without a key, the search finds plaintext in both the hint file and the log.
  const found = (await leaks(join(folder, 'a'))).toSorted();
  expect(found).toEqual(keyFlag.length > 0 ? [] : ['0000000001.orlop', HINT_FILE]);
  await cluster.launch(0);
  await expect.poll(hints).toBe(KEYS);
  // With c down, b can only get the writes from a.
  await c.stop('SIGKILL');
  await cluster.launch(1);
  await expect.poll(hints).toBe(0);
  for (let n = 0; n < KEYS; n++) expect(await cluster.status(1, `${KEY}${n}`)).toBe(200);
});
