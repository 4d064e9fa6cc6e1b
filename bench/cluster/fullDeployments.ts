/** The deployments of `full.ts`. Each step returns when an operator would go on to the next. */
import type { Binary } from '../lib/binaries.js';
import type { Defer } from '../lib/cleanup.js';
import type { DeploymentOptions } from '../lib/deployment/deployment.js';
import { hasTopology, membersOf, OrlopCluster, statusOf } from '../lib/deployment/orlop.js';
import { RedisReplicas } from '../lib/deployment/redis.js';
import { call } from '../lib/respCalls.js';
import { getJson } from '../lib/servers.js';
import { waitFor } from '../lib/waitFor.js';

const MEMORY_MB = 32;

export type FullNodes = FullOrlop | FullRedis;

/** `policy` is Orlop's name for the eviction policy. */
export function startFullNodes(
  binary: Binary,
  policy: string,
  options: DeploymentOptions,
  defer: Defer,
): Promise<FullNodes> {
  if (binary.system === 'redis') return new FullRedis(binary, policy, options, defer).start();
  const own = {
    memoryMb: MEMORY_MB,
    isStandalone: options.nodes === 1,
    flags: ['--policy', policy],
  };
  return new FullOrlop(binary, { ...options, ...own, resp: 'all' }, defer).start();
}

export class FullOrlop extends OrlopCluster {
  /** The RESP port that the application uses now. */
  get port(): number {
    return this.respPort(Math.min(...this.running));
  }

  override async start(): Promise<this> {
    await this.launchAll();
    await this.#waitUntilHealthy();
    return this;
  }

  override async restart(n: number): Promise<void> {
    await super.restart(n);
    await this.#waitUntilHealthy();
  }

  #waitUntilHealthy(): Promise<void> {
    return this.waitForEach('a healthy cluster', async (server) => {
      if (!(await hasTopology(server, this.running.size))) return false;
      return (await statusOf(server)).health.overall === 'healthy';
    });
  }

  override async kill(n: number, signal: NodeJS.Signals): Promise<void> {
    await super.kill(n, signal);
    await this.waitForEach('the failure detector', async (server) => {
      const { nodes } = await membersOf(server);
      const up = nodes.filter(({ state }) => state === 'alive' || state === 'suspect');
      return up.length === this.running.size;
    });
  }

  /** Decommissions a node, and stops it. */
  async leave(n: number): Promise<void> {
    const url = `http://127.0.0.1:${this.at(n).port}/cache/cluster/nodes/node-${n}`;
    const response = await fetch(url, { method: 'DELETE' });
    if (!response.ok) throw new Error(`the decommission was refused: ${await response.text()}`);
    const staying = this.at(n === 0 ? 1 : 0);
    await waitFor('the decommission', () => hasTopology(staying, this.running.size - 1));
    await this.kill(n, 'SIGTERM');
    await this.#waitUntilHealthy();
  }

  /** The compactions of the data log that every node has completed. */
  async countCompactions(): Promise<number> {
    const all = this.servers.map((server) =>
      getJson<{ log: { compactions: number } }>(server, '/v1/stats'),
    );
    return Math.min(...(await Promise.all(all)).map(({ log }) => log.compactions));
  }
}

/** The benchmark does what Sentinel would. Redis has no S3-FIFO, and uses its LFU instead. */
class FullRedis extends RedisReplicas {
  readonly #policy: string;
  #primary = 0;
  #rewrites = 0;

  constructor(binary: Binary, policy: string, options: DeploymentOptions, defer: Defer) {
    super(binary, { ...options, redisFlags: ['--repl-diskless-load', 'swapdb'] }, defer);
    this.#policy = policy === 'lru' ? 'allkeys-lru' : 'allkeys-lfu';
  }

  get port(): number {
    return this.respPort(this.#primary);
  }

  /** The primary changes, so a node gets its role once it runs. */
  protected override async roleFlagsOf(): Promise<string[]> {
    return [];
  }

  protected override async launch(n: number): Promise<void> {
    await super.launch(n);
    const limit = ['maxmemory-policy', this.#policy, 'maxmemory', `${MEMORY_MB}mb`];
    await call(this.respPort(n), 'CONFIG', 'SET', ...limit);
    if (n !== this.#primary) await this.#follow(this.respPort(n));
  }

  async #follow(replicaPort: number): Promise<void> {
    await call(replicaPort, 'REPLICAOF', '127.0.0.1', `${this.port}`);
    await waitFor('a replica', async () =>
      (await call(replicaPort, 'INFO', 'replication')).includes('master_link_status:up'),
    );
  }

  override async kill(n: number, signal: NodeJS.Signals): Promise<void> {
    await super.kill(n, signal);
    const [successor, ...others] = this.running;
    if (n !== this.#primary || successor === undefined) return;
    this.#primary = successor;
    await call(this.port, 'REPLICAOF', 'NO', 'ONE');
    for (const replica of others) await this.#follow(this.respPort(replica));
  }

  /** Automatic rewrites of the AOF are off, so each call makes one. */
  async countCompactions(): Promise<number> {
    for (const { port } of this.servers) {
      const isIdle = async (): Promise<boolean> =>
        (await call(port, 'INFO', 'persistence')).includes('aof_rewrite_in_progress:0');
      await waitFor('a rewrite of the AOF', isIdle);
      await call(port, 'BGREWRITEAOF');
      await waitFor('a rewrite of the AOF', isIdle);
    }
    return ++this.#rewrites;
  }
}
