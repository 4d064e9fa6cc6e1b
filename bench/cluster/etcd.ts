/** A three-node etcd on this machine, with its default settings, driven over gRPC. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Etcd3 } from 'etcd3';
import { peerProgram } from '../lib/currentPeers.js';
import { freePort } from '../lib/servers.js';
import type { Print } from './benchmark.js';
import { type Contender, NODES, VALUE } from './callers.js';

const START_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 100;

export interface EtcdBinary {
  readonly path: string;
  /** `etcd 3.4.16` or similar. */
  readonly name: string;
}

/** Locates etcd and reads its version. An unusable one is reported and skipped. */
export async function findEtcd(print: Print, given?: string): Promise<EtcdBinary | undefined> {
  const path = given ?? (await peerProgram('etcd', print));
  const { stdout, error } = spawnSync(path, ['--version'], { encoding: 'utf8' });
  const version = error ? undefined : /^etcd Version: (\S+)/.exec(stdout)?.[1];
  if (version !== undefined) return { path, name: `etcd ${version}` };
  const problem = error ? 'was not found' : 'is an unknown program';
  print(`skipping etcd: ${path} ${problem}; pass its binary with --etcd <path>`);
  return undefined;
}

async function isHealthy(url: string): Promise<boolean> {
  const response = await fetch(`${url}/health`).catch(() => undefined);
  await response?.arrayBuffer();
  return response?.ok === true;
}

async function waitUntilHealthy(urls: readonly string[]): Promise<void> {
  const deadlineMs = performance.now() + START_TIMEOUT_MS;
  while (!(await Promise.all(urls.map(isHealthy))).every(Boolean)) {
    if (performance.now() > deadlineMs) throw new Error('etcd did not start');
    await sleep(POLL_INTERVAL_MS);
  }
}

async function leaderOf(clients: readonly Etcd3[]): Promise<Etcd3> {
  for (const client of clients) {
    const { header, leader } = await client.maintenance.status();
    if (header.member_id === leader) return client;
  }
  throw new Error('etcd has no leader');
}

/** Runs `work` on a new cluster. All calls go to the leader, which is etcd's cheapest case. */
export async function withEtcd<T>(
  { path, name }: EtcdBinary,
  directory: string,
  work: (contender: Contender, leaderUrl: string) => Promise<T>,
): Promise<T> {
  const { Etcd3 } = await import('etcd3');
  const ports = new Set<number>();
  while (ports.size < 2 * NODES) ports.add(await freePort());
  const urls = [...ports].map((port) => `http://127.0.0.1:${port}`);
  const [clientUrls, peerUrls] = [urls.slice(0, NODES), urls.slice(NODES)];
  const members = peerUrls.map((url, n) => `etcd-${n}=${url}`).join(',');
  const children = clientUrls.map((url, n): ChildProcess => {
    const flags = [
      ...[`--name=etcd-${n}`, `--data-dir=${join(directory, `etcd-${n}`)}`],
      ...[`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`],
      ...[`--listen-peer-urls=${peerUrls[n]}`, `--initial-advertise-peer-urls=${peerUrls[n]}`],
      ...[`--initial-cluster=${members}`, '--logger=zap', '--log-level=error'],
    ];
    return spawn(path, flags, { stdio: 'ignore' });
  });
  const exits = children.map((child) => once(child, 'exit'));
  const kill = (): void => {
    for (const child of children) child.kill('SIGKILL');
  };
  process.once('exit', kill);
  const clients = clientUrls.map((hosts) => new Etcd3({ hosts }));
  try {
    await waitUntilHealthy(clientUrls);
    const leader = await leaderOf(clients);
    const { kv } = leader;
    const value = Buffer.from(VALUE);
    const contender: Contender = {
      system: 'etcd',
      name,
      pids: children.flatMap(({ pid }) => pid ?? []),
      write: (key) => kv.put({ key: Buffer.from(key), value }),
      // A range request is linearizable unless it sets `serializable`.
      read: async (key) => (await kv.range({ key: Buffer.from(key) })).kvs[0]?.value.toString(),
    };
    return await work(contender, clientUrls[clients.indexOf(leader)] as string);
  } finally {
    for (const client of clients) client.close();
    process.off('exit', kill);
    kill();
    await Promise.all(exits);
  }
}
