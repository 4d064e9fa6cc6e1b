/** A rolling upgrade under load from the real previous release, a rollback, and a raise. */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { SUPPORTED_VERSIONS } from '../../../src/base/clusterVersion.js';
import { connect } from '../../../src/client/index.js';
import type { StatusDocument } from '../../../src/protocol/http/clusterDocuments.js';
import { PREVIOUS_RELEASE } from '../../support/releases.js';
import { bySet, nightlyAfterFirst } from '../../support/sets.js';
import { useTempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { fetchMetric } from '../support/documents.js';
import { type HttpOptions, httpRequest } from '../support/httpRequest.js';
import { buildRelease } from '../support/releaseBuild.js';
import { keyOf, usersFile } from '../support/security.js';
import { startServer, type TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';
import { DURABLE_DATABASE, readContents, writeContents } from './support/contents.js';
import { fingerprint } from './support/fingerprint.js';

type Build = 'earlier' | 'current';
type Step = readonly [node: number, Build, NodeJS.Signals];

const UPGRADE: readonly Step[] = [0, 1, 2].map((n) => [n, 'current', 'SIGTERM']);
const ROLLBACK = nightlyAfterFirst<Step>([
  [1, 'earlier', 'SIGKILL'],
  [2, 'earlier', 'SIGTERM'],
  [0, 'earlier', 'SIGTERM'],
]);
/** Acknowledged by each writer, after each step. */
const WRITES_PER_STEP = bySet({ ci: 2, nightly: 30 });
const PAUSE_MS = bySet({ ci: 700, nightly: 20 });
const READERS = 32;
const CURRENT_VERSION = SUPPORTED_VERSIONS.highest;
const EARLIER_VERSION = PREVIOUS_RELEASE.clusterVersion;
const CAN_RAISE = CURRENT_VERSION > EARLIER_VERSION;
const QUORUM = { 'orlop-level': 'quorum' };
/** The path, query and headers of each kind of write that an upgrade must not lose. */
const KEYSPACES = [
  ['/v1/keys', '', QUORUM],
  ['/v1/keys', `?database=${DURABLE_DATABASE}`, {}],
  ['/v1/strong/keys', '', {}],
] as const;

const temp = useTempDir();
let earlier: string;
let connectEarlier: typeof connect;

beforeAll(async () => {
  earlier = await buildRelease();
  const client = pathToFileURL(join(dirname(earlier), 'client', 'index.js'));
  connectEarlier = (await import(client.href)).connect;
});

/** Writes through every node. Each write has its own key, so that none can hide a lost one. */
class Load {
  readonly #cluster: TestCluster;
  /** The acknowledged paths of each writer. A path is also its value. */
  readonly #acknowledged: string[][] = [];
  readonly #writers: Promise<void>[];
  #isRunning = true;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
    this.#writers = [0, 1, 2].flatMap((n) => KEYSPACES.map((it) => this.#write(n, it)));
    onTestFinished(() => this.stop());
  }

  async #write(n: number, [keyspace, query, headers]: (typeof KEYSPACES)[number]): Promise<void> {
    const paths: string[] = [];
    this.#acknowledged.push(paths);
    for (let count = 0; this.#isRunning; count++) {
      const path = `${keyspace}/load-${n}-${count}${query}`;
      const url = this.#cluster.at(n).httpUrl + path;
      const put = { method: 'PUT', body: path, headers };
      const reply = await httpRequest(url, put).catch(() => undefined);
      if (reply !== undefined && reply.status < 300) paths.push(path);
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
async function fetchWhenAvailable(url: string, init: HttpOptions) {
  let result = { status: 0, text: '' };
  const attempt = async (): Promise<boolean> => {
    const reply = await httpRequest(url, init);
    result = { status: reply.status, text: reply.bytes.toString() };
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

async function expectRefusal(folder: string): Promise<void> {
  // A start would create the first again and delete the second.
  rmSync(join(folder, 'LOCK'));
  writeFileSync(join(folder, '0000000999.orlop'), 'not in the manifest');
  const before = fingerprint(folder);
  await expect(startServer({ flags: ['--data-dir', folder], main: earlier })).rejects.toThrow(
    /exited with 2:.*too old for the data directory .* run a newer release/s,
  );
  expect(fingerprint(folder)).toEqual(before);
}

/** Runs a command of the earlier release, which must succeed. */
async function runEarlier({ url }: TestServer, ...args: string[]): Promise<string> {
  const result = await orlop([...args, '--url', url, '--timeout', '60s'], { main: earlier });
  expect(result).toMatchObject({ code: 0 });
  return result.stdout;
}

async function expectEarlierToolsToWork(server: TestServer): Promise<void> {
  const cache = connectEarlier<string>(server.url, { timeoutMs: 60_000 });
  onTestFinished(() => cache.close());
  const load = () => cache.getOrSet('native page', async () => 'loaded', { tags: ['pages'] });
  expect([await load(), await load()]).toEqual(['loaded', 'loaded']);
  await (await cache.lock('native lock')).release();
  await runEarlier(server, 'set', 'native greeting', 'hello');
  expect(await runEarlier(server, 'get', 'native greeting')).toMatch('hello');
  await runEarlier(server, 'stats');
  const backup = join(temp.root, 'backup.orlop');
  await runEarlier(server, 'backup', backup);
  await runEarlier(server, 'restore', backup, '--merge');
}

it('upgrades, rolls back and raises the version without losing a write', async () => {
  const builds: Build[] = ['earlier', 'earlier', 'earlier'];
  const isEarlier = (n: number): boolean => builds[n] === 'earlier';
  const highest = () => builds.map((_, n) => (isEarlier(n) ? EARLIER_VERSION : CURRENT_VERSION));
  const flags = ['--strong-shards', '2', '--resp-port', '0', '--memory', '32mb'];
  const quota = ['--quota', `${DURABLE_DATABASE}=8mb:noeviction`];
  const cluster = await TestCluster.start(
    (name) => ['--data-dir', join(temp.root, name), ...flags, ...quota],
    3,
    { main: (n) => (isEarlier(n) ? earlier : undefined) },
  );
  await writeContents({ server: cluster.at(0), connect: connectEarlier }, 1);
  const contents = await readContents({ server: cluster.at(0), connect: connectEarlier });
  const load = new Load(cluster);
  await load.expectProgress();
  await cluster.waitUntilRecovered();

  const take = async ([n, build, signal]: Step): Promise<void> => {
    await cluster.at(n).stop(signal);
    builds[n] = build;
    await cluster.launch(n);
    await expectVersions(cluster, EARLIER_VERSION, highest());
    const refusal = { status: 409, text: expect.stringContaining('needs another release') };
    if (CAN_RAISE && builds.includes('earlier'))
      expect(await raise(cluster.at(0), { version: CURRENT_VERSION })).toEqual(refusal);
    await load.expectProgress();
    await cluster.waitUntilReady();
    await cluster.waitUntilRecovered();
  };
  for (const step of [...UPGRADE, ...ROLLBACK]) await take(step);
  // On a starved machine a node can lose its lease for a moment. Only an error is retried.
  const read = () => readContents({ server: cluster.at(1), connect });
  expect(await vi.waitFor(read, { timeout: 60_000, interval: 500 })).toEqual(contents);
  for (const step of UPGRADE) if (isEarlier(step[0])) await take(step);

  const [a, b, c] = cluster.abc;
  const status = await orlop(['cluster', 'status', '--url', b.url, '--timeout', '60s']);
  expect(status.stdout.includes(`raise-version" raises it to ${CURRENT_VERSION}`)).toBe(CAN_RAISE);
  await runEarlier(b, 'cluster', 'raise-version');
  await expectVersions(cluster, CURRENT_VERSION, highest());
  expect(await fetchMetric(c, 'orlop_cluster_version')).toBe(CURRENT_VERSION);
  expect((await raise(a, { version: CURRENT_VERSION - 1 })).text).toMatch('cannot be lowered');
  await load.expectProgress();
  await load.stop();
  expect(await load.findLostWrites()).toEqual([]);
  await cluster.waitUntilReady();
  await cluster.waitUntilRecovered();
  for (const client of [connect, connectEarlier])
    expect(await readContents({ server: b, connect: client })).toEqual(contents);
  await expectEarlierToolsToWork(a);

  await cluster.stop();
  expect(readFileSync(join(temp.root, 'c', 'VERSION'), 'utf8')).toBe(`${CURRENT_VERSION}\n`);
  if (CAN_RAISE) await expectRefusal(join(temp.root, 'c'));
});

it('does not roll into a cluster until its version is raised', async () => {
  let main: string | undefined = earlier;
  const version = ['--initial-cluster-version', `${SUPPORTED_VERSIONS.lowest - 1}`];
  const flags = (name: string) => ['--data-dir', join(temp.root, name), ...(main ? version : [])];
  const cluster = await TestCluster.start(flags, 3, { main: () => main });
  await runEarlier(cluster.at(0), 'set', 'greeting', 'hello', '--level', 'all');
  await cluster.at(0).stop();
  main = undefined;
  const seed = ['--join', `127.0.0.1:${cluster.ports[1]}`];
  const same = [...seed, ...flags('a'), '--name', 'a'];
  const refused = await startTemporaryServer({ flags: same, skipReadiness: true });
  expect(await refused.exited).toMatchObject({ code: 2 });
  expect(refused.output()).toMatch(/too new for the cluster .* "orlop cluster raise-version"/);
  await runEarlier(cluster.at(1), 'cluster', 'raise-version');
  await cluster.launch(0);
  await expectVersions(cluster, EARLIER_VERSION, [
    CURRENT_VERSION,
    EARLIER_VERSION,
    EARLIER_VERSION,
  ]);
  await cluster.waitUntilReady();
  expect(await runEarlier(cluster.at(0), 'get', 'greeting')).toMatch('hello');
});

it('keeps the version of a node without gossip until it is raised', async () => {
  // With users and no cluster key, a node does not gossip.
  const users = join(temp.root, 'users.yaml');
  writeFileSync(users, usersFile({ ada: ['admin'] }), { mode: 0o600 });
  const flags = ['--data-dir', temp.dataDir, '--users-file', users, '--threads', '0'];
  const saved = (): number => Number(readFileSync(join(temp.dataDir, 'VERSION'), 'utf8'));
  await (await startTemporaryServer({ flags, main: earlier })).stop();
  const server = await startTemporaryServer({ flags });
  expect(saved()).toBe(EARLIER_VERSION);
  expect((await raise(server, { version: CURRENT_VERSION + 1 }, keyOf('ada'))).status).toBe(409);
  expect((await raise(server, {}, keyOf('ada'))).status).toBe(200);
  expect(saved()).toBe(CURRENT_VERSION);
});
