/**
 * The data directories and backups that each release has written (`support/fixture.ts`) open whole,
 * and stay so through a compaction and a restart. `FIXTURES=DIR` opens the archives in DIR instead.
 */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { SUPPORTED_VERSIONS } from '../../../src/base/clusterVersion.js';
import { packageFile } from '../../../src/base/packageRoot.js';
import { connect } from '../../../src/client/index.js';
import { readKeyFile } from '../../../src/config/keys.js';
import { systemDevice } from '../../../src/persistence/disk/device.js';
import { DataKeys } from '../../../src/persistence/disk/encryption.js';
import { type ManifestFile, readManifest } from '../../../src/persistence/format/manifest.js';
import { readHeader } from '../../../src/persistence/format/manifestCheck.js';
import { STORED_RELEASES } from '../../support/releases.js';
import { nightlyAfterFirst } from '../../support/sets.js';
import { tempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { fetchMetric } from '../support/documents.js';
import type { TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';
import { type Contents, readContents } from './support/contents.js';
import { type Expected, flagsOf, MEMBERS, TOKEN } from './support/fixture.js';

const FIXTURES = process.env.FIXTURES ?? packageFile('test', 'e2e', 'releases', 'fixtures');

function unpack(release: string): { folder: string; expected: Expected } {
  const folder = tempDir();
  execFileSync('tar', ['-xzf', join(FIXTURES, `${release}.tgz`), '-C', folder]);
  return { folder, expected: JSON.parse(readFileSync(join(folder, 'expected.json'), 'utf8')) };
}

/** Puts a new key first, after which a node compacts every file that it has. */
function rotateKey(folder: string): string[] {
  const path = join(folder, 'data.key');
  const keys = `${randomBytes(32).toString('base64')}\n${readFileSync(path, 'utf8')}`;
  writeFileSync(path, keys);
  return ['--data-key-file', path];
}

async function waitUntilCompacted(folder: string, name: string): Promise<void> {
  const keys = new DataKeys(readKeyFile(join(folder, 'data.key')));
  const directory = join(folder, name);
  const isStale = ({ number }: ManifestFile): boolean => {
    const { header } = readHeader(systemDevice, directory, number);
    return typeof header === 'string' || keys.isStale(header.keyId);
  };
  await expect.poll(() => readManifest(systemDevice, directory)?.files.filter(isStale)).toEqual([]);
}

async function expectContents(server: TestServer, expected: Contents, token?: string) {
  expect(await readContents({ server, connect, token })).toEqual(expected);
}

describe.each(STORED_RELEASES)('the release %s', (release) => {
  it.each(['node', 'standalone'] as const)('has its directory %s opened', async (name) => {
    const { folder, expected } = unpack(release);
    const directory = join(folder, name);
    const token = name === 'standalone' ? TOKEN : undefined;
    const key = rotateKey(folder);
    expect(await orlop(['log', 'verify', directory, ...key])).toMatchObject({ code: 0 });
    const flags = [...flagsOf(folder, name, expected.hasQuotas), ...key, '--threads', '0'];
    const upgraded = await startTemporaryServer({ flags });
    await expectContents(upgraded, expected[name], token);
    await waitUntilCompacted(folder, name);
    await upgraded.stop();
    expect(upgraded.output()).not.toMatch(/unreadable|dropped|skipped/);
    await expectContents(await startTemporaryServer({ flags }), expected[name], token);
  });

  it('has its backups restored', async () => {
    const { folder, expected } = unpack(release);
    for (const name of ['plain.orlop', 'encrypted.orlop'] as const) {
      const flags = ['--resp-port', '0', '--memory', process.env.FIXTURE_MEMORY ?? '64mb'];
      const server = await startTemporaryServer({ flags: [...flags, '--threads', '0'] });
      const key = ['--data-key-file', join(folder, 'data.key')];
      const restored = await orlop(['restore', join(folder, name), '--url', server.url, ...key]);
      expect(restored).toMatchObject({ code: 0 });
      expect(await readContents({ server, connect }, false)).toEqual(expected[name]);
    }
  });

  // The cluster of bc885c9a has a version that this release must raise.
  const mark = [STORED_RELEASES.at(-1), 'bc885c9a'].includes(release) ? '' : ' @nightly';
  // Plain CI restarts only the single nodes after their compaction.
  const readers = nightlyAfterFirst([0, 2]);
  it(`has its cluster opened, with every write of any durable copy${mark}`, async () => {
    const { folder, expected } = unpack(release);
    const key = rotateKey(folder);
    const flags = (name: string) => [...flagsOf(folder, name, expected.hasQuotas), ...key];
    const cluster = await TestCluster.prepare(flags);
    const startAndRead = async (n: number): Promise<void> => {
      // Only b has the last writes, and the others are a majority without it.
      await Promise.all([cluster.launch(0), cluster.launch(2)]);
      await cluster.launch(1);
      await cluster.waitUntilStable();
      await cluster.waitUntilReady();
      await cluster.waitUntilRecovered();
      // The keys can be listed only after the first repair.
      const list = () => fetch(`${cluster.at(n).httpUrl}/v1/keys?limit=1`);
      await expect.poll(async () => (await list()).status).toBe(200);
      // On a starved machine a node can lose its majority for a moment. Only an error is retried.
      const read = () => readContents({ server: cluster.at(n), connect });
      expect(await vi.waitFor(read, { timeout: 90_000, interval: 500 })).toEqual(expected.cluster);
    };
    await startAndRead(0);
    const version = () => fetchMetric(cluster.at(0), 'orlop_cluster_version');
    await expect.poll(version).toBeGreaterThanOrEqual(SUPPORTED_VERSIONS.lowest);
    for (const name of MEMBERS) await waitUntilCompacted(folder, name);
    for (const n of readers.slice(1)) {
      await cluster.stop('SIGTERM');
      await startAndRead(n);
    }
  });
});
