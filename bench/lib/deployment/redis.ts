/** Redis as a primary with replicas, or as a cluster. */
import { execFile } from 'node:child_process';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import type { Binary } from '../binaries.js';
import type { Defer } from '../cleanup.js';
import { call, withPipeline } from '../respCalls.js';
import { freePort, type TlsFiles } from '../servers.js';
import { waitFor } from '../waitFor.js';
import { type DeploymentOptions, RespDeployment } from './deployment.js';

const SYNC_TIMEOUT_MS = 30_000;

/** Runs one of Redis' tools, and resolves with its output. An error reply fails it. */
export async function runTool(
  redis: Binary,
  name: 'redis-cli' | 'redis-benchmark',
  ...args: string[]
) {
  return (await promisify(execFile)(join(dirname(redis.path ?? ''), name), args)).stdout;
}

interface RedisOptions extends DeploymentOptions {
  /** Encrypts the replication of `RedisReplicas`, but not the clients' connections. */
  readonly linkTls?: TlsFiles | undefined;
}

abstract class RedisDeployment extends RespDeployment<RedisOptions> {
  override async launchAll(): Promise<void> {
    // A replica needs the port of its primary.
    for (const n of this.initialNodes) await this.launch(n);
  }

  respPort(n: number): number {
    return this.at(n).port;
  }

  /** A full synchronization starts without the usual 5 s. A replica saves it even without a log. */
  protected async flagsOf(n: number): Promise<string[]> {
    return [
      '--dir',
      this.directoryOf(n),
      '--repl-diskless-sync-delay',
      '0',
      ...(await this.roleFlagsOf(n)),
    ];
  }

  protected abstract roleFlagsOf(n: number): Promise<string[]>;
}

/** Node 0 is the primary. */
export class RedisReplicas extends RedisDeployment {
  #tlsPort = 0;

  override async start(): Promise<this> {
    await this.launchAll();
    const replicas = `${this.running.size - 1}`;
    const [, confirmed] = await withPipeline(this.respPort(0), (pipeline) =>
      pipeline([
        ['SET', 'probe', '1'],
        ['WAIT', replicas, `${SYNC_TIMEOUT_MS}`],
      ]),
    );
    if (confirmed !== replicas) throw new Error('the replicas of Redis have not connected');
    return this;
  }

  protected async roleFlagsOf(n: number): Promise<string[]> {
    const { linkTls } = this.options;
    const follow = (port: number): string[] => ['--replicaof', '127.0.0.1', `${port}`];
    if (linkTls === undefined) return n === 0 ? [] : follow(this.respPort(0));
    this.#tlsPort ||= await freePort();
    const { certFile, keyFile } = linkTls;
    return [
      ...['--tls-cert-file', certFile, '--tls-key-file', keyFile, '--tls-ca-cert-file', certFile],
      ...['--tls-replication', 'yes', '--tls-auth-clients', 'no'],
      ...(n === 0 ? ['--tls-port', `${this.#tlsPort}`] : follow(this.#tlsPort)),
    ];
  }
}

/** Three masters with a replica each. The masters come first. */
export class RedisCluster extends RedisDeployment {
  constructor(binary: Binary, options: DeploymentOptions, defer: Defer) {
    super(binary, { nodes: 6, ...options }, defer);
  }

  override async start(): Promise<this> {
    await this.launchAll();
    const create = ['--cluster', 'create', ...this.servers.map(({ port }) => `127.0.0.1:${port}`)];
    await runTool(this.binary, 'redis-cli', ...create, '--cluster-replicas', '1', '--cluster-yes');
    for (const { port } of this.servers) {
      const isReady = async (): Promise<boolean> =>
        /state=online|master_link_status:up/.test(await call(port, 'INFO', 'replication')) &&
        (await call(port, 'CLUSTER', 'INFO')).includes('cluster_state:ok');
      await waitFor('the Redis Cluster to form', isReady);
    }
    return this;
  }

  protected async roleFlagsOf(): Promise<string[]> {
    return ['--cluster-enabled', 'yes', '--cluster-port', `${await freePort()}`];
  }
}
