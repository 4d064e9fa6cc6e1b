/** The deployments of `full.ts`: an Orlop cluster, or a Redis primary with replicas. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Binary } from '../lib/binaries.js';
import { freePort, Server, type ServerOptions } from '../lib/servers.js';
import { withPipeline } from './fullLoad.js';
import { gossipPorts } from './localCluster.js';

const MEMORY_MB = 32;
export const TIMEOUT_MS = 600_000;
const POLL_INTERVAL_MS = 250;

export interface DeploymentOptions {
  readonly binary: Binary;
  /** Orlop's name for it. */
  readonly policy: string;
  /** The parent of the data directories, if there are to be any. */
  readonly directory: string | undefined;
}

export async function waitFor(what: string, isDone: () => Promise<boolean>): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS;
  while (!(await isDone())) {
    if (performance.now() > deadlineMs) throw new Error(`timed out waiting for ${what}`);
    await sleep(POLL_INTERVAL_MS);
  }
}

/** Nodes are addressed by index, and keep their ports through restarts. */
export abstract class Deployment {
  protected readonly options: DeploymentOptions;
  protected readonly running = new Map<number, Server>();
  readonly #ports: number[] = [];

  constructor(options: DeploymentOptions) {
    this.options = options;
  }

  /** The RESP port that the application uses now. */
  abstract get port(): number;
  /** Starts nodes 0 to `count` - 1, and waits like `start`. */
  abstract form(count: number): Promise<void>;
  /** Starts a node, and waits until an operator would go on to the next. */
  abstract start(n: number): Promise<void>;
  /** Called under load. The compactions of the data log that every node has completed. */
  abstract countCompactions(): Promise<number>;

  /** Returns once the others have taken over. */
  async stop(n: number, signal: NodeJS.Signals): Promise<void> {
    await this.running.get(n)?.stop(signal);
    this.running.delete(n);
  }

  async close(): Promise<void> {
    await Promise.all([...this.running.values()].map((server) => server.stop('SIGKILL')));
  }

  protected directoryOf(n: number): string | undefined {
    const { directory } = this.options;
    return directory && join(directory, `node-${n}`);
  }

  protected async launch(n: number, flags: ServerOptions['flags'] = []): Promise<Server> {
    const { system, path } = this.options.binary;
    const directory = this.directoryOf(n);
    const server = await Server.start(system, {
      path,
      port: this.#ports[n],
      threads: 1,
      memoryMb: MEMORY_MB,
      data: directory === undefined ? undefined : { directory, fsync: 'everysec' },
      startTimeoutMs: TIMEOUT_MS,
      flags,
    });
    this.#ports[n] = server.port;
    this.running.set(n, server);
    return server;
  }
}

interface Status {
  readonly health: { readonly overall: string };
}

interface Nodes {
  readonly nodes: readonly { readonly state: string }[];
  readonly topology?: { readonly members: readonly unknown[]; readonly migrating: boolean };
}

export async function getJson<T>({ port }: Server, path: string): Promise<T> {
  return (await (await fetch(`http://127.0.0.1:${port}${path}`)).json()) as T;
}

export class OrlopDeployment extends Deployment {
  readonly #respPorts: number[] = [];
  #gossipPorts: number[] = [];
  #seeds: string[] = [];

  get port(): number {
    return this.#respPorts[Math.min(...this.running.keys())] as number;
  }

  async form(count: number): Promise<void> {
    this.#gossipPorts = await gossipPorts(count + 1);
    const seeds = this.#gossipPorts.slice(0, count).map((port) => `127.0.0.1:${port}`);
    this.#seeds = count === 1 ? [] : ['--join', seeds.join()];
    await Promise.all(seeds.map((_, n) => this.#launch(n)));
    await this.#waitUntilHealthy();
  }

  async start(n: number): Promise<void> {
    await this.#launch(n);
    await this.#waitUntilHealthy();
  }

  async #launch(n: number): Promise<void> {
    this.#respPorts[n] ??= await freePort();
    await this.launch(n, [
      ...['--name', `node-${n}`, '--policy', this.options.policy, ...this.#seeds],
      ...['--gossip-port', `${this.#gossipPorts[n]}`, '--resp-port', `${this.#respPorts[n]}`],
    ]);
  }

  async #waitForEach(what: string, isDone: (server: Server) => Promise<boolean>): Promise<void> {
    for (const server of this.running.values()) await waitFor(what, () => isDone(server));
  }

  #waitUntilHealthy(): Promise<void> {
    return this.#waitForEach('a healthy cluster', async (server) => {
      const { topology } = await getJson<Nodes>(server, '/cache/cluster/nodes');
      if (topology?.members.length !== this.running.size || topology.migrating) return false;
      return (await getJson<Status>(server, '/cache/cluster/status')).health.overall === 'healthy';
    });
  }

  override async stop(n: number, signal: NodeJS.Signals): Promise<void> {
    await super.stop(n, signal);
    await this.#waitForEach('the failure detector', async (server) => {
      const { nodes } = await getJson<Nodes>(server, '/cache/cluster/nodes');
      const up = nodes.filter(({ state }) => state === 'alive' || state === 'suspect');
      return up.length === this.running.size;
    });
  }

  /** Decommissions a node, and stops it. */
  async leave(n: number): Promise<void> {
    const [leaving, staying] = [this.running.get(n), this.running.get(n === 0 ? 1 : 0)];
    if (leaving === undefined || staying === undefined) throw new Error(`node ${n} cannot leave`);
    const url = `http://127.0.0.1:${leaving.port}/cache/cluster/nodes/node-${n}`;
    const response = await fetch(url, { method: 'DELETE' });
    if (!response.ok) throw new Error(`the decommission was refused: ${await response.text()}`);
    await waitFor('the decommission', async () => {
      const { topology } = await getJson<Nodes>(staying, '/cache/cluster/nodes');
      return topology?.members.length === this.running.size - 1 && !topology.migrating;
    });
    await this.stop(n, 'SIGTERM');
    await this.#waitUntilHealthy();
  }

  async countCompactions(): Promise<number> {
    const all = [...this.running.values()].map((server) =>
      getJson<{ log: { compactions: number } }>(server, '/v1/stats'),
    );
    return Math.min(...(await Promise.all(all)).map(({ log }) => log.compactions));
  }
}

export async function call({ port }: Pick<Server, 'port'>, ...command: string[]): Promise<string> {
  return (await withPipeline(port, (pipeline) => pipeline([command])))[0] ?? '';
}

/** The benchmark does what Sentinel would. Redis has no S3-FIFO, and uses its LFU instead. */
export class RedisDeployment extends Deployment {
  #primary = 0;
  #rewrites = 0;

  get port(): number {
    return (this.running.get(this.#primary) as Server).port;
  }

  async form(count: number): Promise<void> {
    for (let n = 0; n < count; n++) await this.start(n);
  }

  async start(n: number): Promise<void> {
    const directory = this.directoryOf(n);
    if (directory !== undefined) await mkdir(directory, { recursive: true });
    const server = await this.launch(n);
    const policy = this.options.policy === 'lru' ? 'allkeys-lru' : 'allkeys-lfu';
    await call(server, 'CONFIG', 'SET', 'maxmemory-policy', policy, 'maxmemory', `${MEMORY_MB}mb`);
    // A full synchronization must leave no file in the working directory.
    await call(server, 'CONFIG', 'SET', 'repl-diskless-load', 'swapdb');
    await call(server, 'CONFIG', 'SET', 'repl-diskless-sync-delay', '0');
    if (n !== this.#primary) await this.#follow(server);
  }

  async #follow(replica: Server): Promise<void> {
    await call(replica, 'REPLICAOF', '127.0.0.1', `${this.port}`);
    await waitFor('a replica', async () =>
      (await call(replica, 'INFO', 'replication')).includes('master_link_status:up'),
    );
  }

  override async stop(n: number, signal: NodeJS.Signals): Promise<void> {
    await super.stop(n, signal);
    const [successor, ...others] = this.running;
    if (n !== this.#primary || successor === undefined) return;
    this.#primary = successor[0];
    await call(successor[1], 'REPLICAOF', 'NO', 'ONE');
    for (const [, replica] of others) await this.#follow(replica);
  }

  /** Automatic rewrites of the AOF are off, so each call makes one. */
  async countCompactions(): Promise<number> {
    for (const server of this.running.values()) {
      const isIdle = async (): Promise<boolean> =>
        (await call(server, 'INFO', 'persistence')).includes('aof_rewrite_in_progress:0');
      await waitFor('a rewrite of the AOF', isIdle);
      await call(server, 'BGREWRITEAOF');
      await waitFor('a rewrite of the AOF', isIdle);
    }
    return ++this.#rewrites;
  }
}
