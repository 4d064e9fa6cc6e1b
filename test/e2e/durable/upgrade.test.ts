/**
 * A rolling upgrade under load. The nightly tier starts with a build of an earlier commit. In CI,
 * the current build stands in for it, at the earlier cluster version.
 */

import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { SUPPORTED_VERSIONS } from '../../../src/base/clusterVersion.js';
import type { StatusDocument } from '../../../src/protocol/http/clusterDocuments.js';
import { useTempDir } from '../../support/tempDir.js';
import { byTier } from '../../support/tier.js';
import { orlop } from '../support/cli.js';
import { buildEarlierCommit, EARLIER_VERSION } from '../support/earlierBuild.js';
import { keyOf, usersFile } from '../support/security.js';
import { fetchMetric, startServer, type TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';

type Build = 'earlier' | 'current';
type Step = readonly [node: number, Build, NodeJS.Signals];

const STEPS = byTier<readonly Step[]>({
  ci: [[1, 'current', 'SIGTERM']],
  nightly: [
    [0, 'current', 'SIGTERM'],
    [1, 'current', 'SIGTERM'],
    [2, 'current', 'SIGTERM'],
    [1, 'earlier', 'SIGKILL'],
    [1, 'current', 'SIGTERM'],
  ],
});
/** Resolves to undefined for the current build. */
const findEarlierMain = byTier<() => Promise<string | undefined>>({
  ci: async () => undefined,
  nightly: buildEarlierCommit,
});
/** Acknowledged by each node in each keyspace, after each step. */
const WRITES_PER_STEP = byTier({ ci: 3, nightly: 30 });
const PAUSE_MS = byTier({ ci: 100, nightly: 20 });
const READERS = 32;
const CURRENT_VERSION = SUPPORTED_VERSIONS.highest;
const START_EARLIER = ['--initial-cluster-version', String(EARLIER_VERSION)];
const QUORUM = { 'orlop-level': 'quorum' };

const temp = useTempDir();

/** Writes through every node. Each write has its own key, so that none can hide a lost one. */
class Load {
  readonly #cluster: TestCluster;
  /** The acknowledged paths of each writer. A path is also its value. */
  readonly #acknowledged: string[][] = [];
  readonly #writers: Promise<void>[];
  #isRunning = true;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
    this.#writers = [0, 1, 2].flatMap((n) => [
      this.#write(n, '/v1/keys', QUORUM),
      this.#write(n, '/v1/strong/keys', {}),
    ]);
    onTestFinished(() => this.stop());
  }

  async #write(n: number, keyspace: string, headers: Record<string, string>): Promise<void> {
    const paths: string[] = [];
    this.#acknowledged.push(paths);
    for (let count = 0; this.#isRunning; count++) {
      const path = `${keyspace}/${n}-${count}`;
      const url = this.#cluster.at(n).httpUrl + path;
      const reply = await fetch(url, { method: 'PUT', body: path, headers }).catch(() => undefined);
      if (reply?.ok) paths.push(path);
      await reply?.text().catch(() => undefined);
      await wait(PAUSE_MS);
    }
  }

  async expectProgress(): Promise<void> {
    const before = this.#acknowledged.map(({ length }) => length);
    const gains = () => this.#acknowledged.map(({ length }, at) => length - (before[at] ?? 0));
    await expect.poll(() => Math.min(...gains())).toBeGreaterThanOrEqual(WRITES_PER_STEP);
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#writers);
  }

  async findLostWrites(): Promise<string[]> {
    const lost: string[] = [];
    // The readers share one iterator, so each path is read once.
    const unread = this.#acknowledged.flat().entries();
    const read = async (): Promise<void> => {
      for (const [at, path] of unread) {
        const headers = path.startsWith('/v1/keys') ? QUORUM : {};
        const url = this.#cluster.at(at % 3).httpUrl + path;
        if ((await fetchWhenAvailable(url, { headers })).text !== path) lost.push(path);
      }
    };
    await Promise.all(Array.from({ length: READERS }, read));
    return lost;
  }
}

/** Retries only temporary errors, so that a missing key is not given time to reappear. */
async function fetchWhenAvailable(url: string, init: RequestInit) {
  let result = { status: 0, text: '' };
  const attempt = async (): Promise<boolean> => {
    const reply = await fetch(url, init);
    result = { status: reply.status, text: await reply.text() };
    return reply.status < 500 || reply.status === 501;
  };
  await expect.poll(attempt).toBe(true);
  return result;
}

async function raise({ httpUrl }: TestServer, body: object, token?: string) {
  const headers = {
    'content-type': 'application/json',
    ...(token && { authorization: `Bearer ${token}` }),
  };
  const init = { method: 'POST', headers, body: JSON.stringify(body) };
  const reply = await fetch(`${httpUrl}/cache/cluster/raise-version`, init);
  return { status: reply.status, text: await reply.text() };
}

function backUp({ httpUrl }: TestServer, query = '') {
  return fetchWhenAvailable(`${httpUrl}/cache/backup${query}`, { method: 'POST' });
}

/** Waits until all nodes know the cluster version, and the highest that each member supports. */
async function expectVersions(cluster: TestCluster, version: number, highest: readonly number[]) {
  for (const { httpUrl } of cluster.abc) {
    const versions = async (): Promise<unknown> => {
      const reply = await fetch(`${httpUrl}/cache/cluster/status`);
      const status = (await reply.json()) as StatusDocument;
      return [status.cluster_version, status.nodes.map((node) => node.max_cluster_version)];
    };
    await expect.poll(versions).toEqual([version, highest]);
  }
}

/** The names, modification times and contents of everything in a folder. */
function fingerprint(folder: string): string[] {
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' });
  return ['.', ...names.sort()].map((name) => {
    const stats = statSync(join(folder, name));
    const bytes = stats.isFile() ? readFileSync(join(folder, name)) : '';
    return `${name} ${stats.mtimeMs} ${createHash('sha256').update(bytes).digest('hex')}`;
  });
}

/** A stand-in for the earlier build supports every version, so it gets a later one to refuse. */
async function expectRefusal(folder: string, main: string | undefined): Promise<void> {
  if (main === undefined) writeFileSync(join(folder, 'VERSION'), `${CURRENT_VERSION + 1}\n`);
  // A start would create the first again and delete the second.
  rmSync(join(folder, 'LOCK'));
  writeFileSync(join(folder, '0000000999.orlop'), 'not in the manifest');
  const before = fingerprint(folder);
  await expect(startServer({ flags: ['--data-dir', folder], main })).rejects.toThrow(
    /exited with 2:.*too old for the data directory .* run a newer release/s,
  );
  expect(fingerprint(folder)).toEqual(before);
}

it('upgrades, rolls back and raises the version without losing a write', async () => {
  const earlier = await findEarlierMain();
  const builds: Build[] = ['earlier', 'earlier', 'earlier'];
  const isEarlier = (n: number): boolean => earlier !== undefined && builds[n] === 'earlier';
  const highest = () => builds.map((_, n) => (isEarlier(n) ? EARLIER_VERSION : CURRENT_VERSION));
  const cluster = await TestCluster.start(
    (name, n) => [
      ...['--data-dir', join(temp.root, name), '--strong-shards', '2'],
      ...(builds[n] === 'earlier' ? START_EARLIER : []),
    ],
    3,
    { main: (n) => (isEarlier(n) ? earlier : undefined) },
  );
  const load = new Load(cluster);
  await load.expectProgress();

  for (const [n, build, signal] of STEPS) {
    await cluster.waitUntilReady();
    await cluster.waitUntilRecovered();
    await cluster.at(n).stop(signal);
    builds[n] = build;
    await cluster.launch(n);
    await expectVersions(cluster, EARLIER_VERSION, highest());
    // While the current build stands in for all nodes, only a later version can be refused.
    const version = Math.min(...highest()) + 1;
    expect(await raise(cluster.at(n), { version })).toEqual({
      status: 409,
      text: expect.stringContaining('needs another release on some nodes'),
    });
    const backUpCluster = () => backUp(cluster.at(n), '?scope=cluster').then((it) => it.status);
    if (build !== 'earlier') await expect.poll(backUpCluster).toBe(200);
    await load.expectProgress();
  }

  const [a, b, c] = cluster.abc;
  const refusal = expect.stringMatching(/needs cluster version 2.*orlop cluster raise-version/);
  expect(await backUp(a)).toEqual({ status: 501, text: refusal });
  expect((await backUp(a, '?scope=node')).status).toBe(200);
  const status = await orlop(['cluster', 'status', '--url', b.url, '--timeout', '60s']);
  expect(status.stdout).toMatch(`raise-version" raises it to ${CURRENT_VERSION}`);
  const raised = await orlop(['cluster', 'raise-version', '--url', b.url, '--timeout', '60s']);
  expect(raised).toMatchObject({ code: 0, stderr: '' });
  await expectVersions(cluster, CURRENT_VERSION, highest());
  expect(await fetchMetric(c, 'orlop_cluster_version')).toBe(CURRENT_VERSION);
  await expect.poll(async () => (await backUp(a)).status).toBe(200);
  expect((await raise(a, { version: EARLIER_VERSION })).text).toMatch('cannot be lowered');
  await load.expectProgress();
  await load.stop();
  expect(await load.findLostWrites()).toEqual([]);

  await cluster.stop();
  expect(readFileSync(join(temp.root, 'c', 'VERSION'), 'utf8')).toBe(`${CURRENT_VERSION}\n`);
  await expectRefusal(join(temp.root, 'c'), earlier);
});

it('keeps the version of a node without gossip until it is raised', async () => {
  // With users and no cluster key, a node does not gossip.
  const users = join(temp.root, 'users.yaml');
  writeFileSync(users, usersFile({ ada: ['admin'] }), { mode: 0o600 });
  const flags = ['--data-dir', temp.dataDir, '--users-file', users, '--threads', '0'];
  const saved = (): number => Number(readFileSync(join(temp.dataDir, 'VERSION'), 'utf8'));
  const main = await findEarlierMain();
  await (await startTemporaryServer({ flags: [...flags, ...START_EARLIER], main })).stop();
  const server = await startTemporaryServer({ flags });
  expect(saved()).toBe(EARLIER_VERSION);
  expect((await raise(server, { version: CURRENT_VERSION + 1 }, keyOf('ada'))).status).toBe(409);
  expect((await raise(server, {}, keyOf('ada'))).status).toBe(200);
  expect(saved()).toBe(CURRENT_VERSION);
});

it.each(['inspect', 'verify', 'salvage'])('log %s refuses a later directory', async (command) => {
  writeFileSync(join(temp.root, 'VERSION'), `${CURRENT_VERSION + 1}\n`);
  writeFileSync(join(temp.root, 'MANIFEST'), 'a later format');
  const before = fingerprint(temp.root);
  const stderr = expect.stringContaining('too old for the data directory');
  expect(await orlop(['log', command, temp.root])).toMatchObject({ code: 2, stderr });
  expect(fingerprint(temp.root)).toEqual(before);
});
