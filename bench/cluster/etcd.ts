/** A three-node etcd on this machine, with its default settings, driven over gRPC. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import type { Etcd3 } from 'etcd3';
import type { Defer } from '../lib/cleanup.js';
import { peerProgram } from '../lib/currentPeers.js';
import { Deployment, type DeploymentOptions } from '../lib/deployment/deployment.js';
import { ServerProcess } from '../lib/serverProcess.js';
import { freePort } from '../lib/servers.js';
import type { Print } from './benchmark.js';
import { type Contender, NODES, VALUE } from './callers.js';

const START_TIMEOUT_MS = 30_000;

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
  const response = await fetch(`${url}/health`);
  await response.arrayBuffer();
  return response.ok;
}

async function leaderOf(clients: readonly Etcd3[]): Promise<Etcd3> {
  for (const client of clients) {
    const { header, leader } = await client.maintenance.status();
    if (header.member_id === leader) return client;
  }
  throw new Error('etcd has no leader');
}

const urlOf = (port: number | undefined): string => `http://127.0.0.1:${port}`;

/** `ports` has the client port of each node, and then the peer port of each. */
class EtcdCluster extends Deployment<DeploymentOptions & { path: string; ports: number[] }> {
  protected spawn(n: number, directory: string): Promise<ServerProcess> {
    const { path, ports } = this.options;
    const [url, peerUrls] = [urlOf(ports[n]), ports.slice(NODES).map(urlOf)];
    const members = peerUrls.map((peerUrl, m) => `etcd-${m}=${peerUrl}`).join(',');
    const flags = [
      ...[`--name=etcd-${n}`, `--data-dir=${join(directory, 'data')}`],
      ...[`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`],
      ...[`--listen-peer-urls=${peerUrls[n]}`, `--initial-advertise-peer-urls=${peerUrls[n]}`],
      ...[`--initial-cluster=${members}`, '--logger=zap', '--log-level=error'],
    ];
    const server = new ServerProcess([path, ...flags], ports[n] as number);
    return server.waitUntil(() => isHealthy(url), START_TIMEOUT_MS);
  }
}

/** Starts a cluster. All calls go to the leader, which is etcd's cheapest case. */
export async function startEtcd(
  { path, name }: EtcdBinary,
  defer: Defer,
): Promise<Contender & { readonly leaderUrl: string }> {
  const { Etcd3 } = await import('etcd3');
  const ports = new Set<number>();
  while (ports.size < 2 * NODES) ports.add(await freePort());
  const { servers, pids } = await new EtcdCluster({ path, ports: [...ports] }, defer).start();
  const clients = servers.map(({ port }) => new Etcd3({ hosts: urlOf(port) }));
  for (const client of clients) defer(() => client.close());
  const leader = await leaderOf(clients);
  const { kv } = leader;
  const value = Buffer.from(VALUE);
  return {
    system: 'etcd',
    name,
    pids,
    leaderUrl: urlOf(servers[clients.indexOf(leader)]?.port),
    write: (key) => kv.put({ key: Buffer.from(key), value }),
    // A range request is linearizable unless it sets `serializable`.
    read: async (key) => (await kv.range({ key: Buffer.from(key) })).kvs[0]?.value.toString(),
  };
}
