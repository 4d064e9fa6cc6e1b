/** Runs a cluster on this machine, together with the drivers that load it. */
import { ORLOP } from '../lib/binaries.js';
import type { Defer } from '../lib/cleanup.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import type { RunResult } from '../lib/driver/messages.js';
import { DriverProcess } from '../lib/driverProcess.js';
import type { ServerProcess } from '../lib/serverProcess.js';

/** The load that each driver generates. */
export interface Load {
  readonly keys: number;
  readonly depth: number;
  readonly setShare: number;
  readonly measuredMs: number;
  /** Requests per frame; default 1. */
  readonly perFrame?: number;
  /** The consistency level, a `LEVEL_…` constant; default `LEVEL_ONE`. */
  readonly level?: number;
}

/** The combined result of all drivers. */
export interface ClusterResult {
  readonly operations: number;
  readonly seconds: number;
  /** Summed over all nodes. */
  readonly cpuSeconds: number;
  readonly latencies: readonly string[];
}

/** A cluster of one or more nodes in which every node has a replica of every key. */
export class LocalCluster {
  readonly servers: readonly ServerProcess[];
  readonly #drivers: readonly DriverProcess[];

  private constructor(servers: readonly ServerProcess[], drivers: readonly DriverProcess[]) {
    this.servers = servers;
    this.#drivers = drivers;
  }

  /**
   * Starts `nodes` nodes and `drivers` drivers, assigned round-robin, with `connections` each
   * (or a count per driver). Resolves when every node owns every key.
   */
  static async start(
    nodes: number,
    drivers: number,
    connections: number | readonly number[],
    defer: Defer,
  ): Promise<LocalCluster> {
    const cluster = await new OrlopCluster(ORLOP, { nodes }, defer).start();
    const opened: DriverProcess[] = [];
    for (let n = 0; n < drivers; n++) {
      const { port, pid } = cluster.at(n % nodes);
      const count = typeof connections === 'number' ? connections : (connections[n] ?? 0);
      opened.push(
        await DriverProcess.open({ system: 'orlop', port, pid, connections: count }, defer),
      );
    }
    return new LocalCluster(cluster.servers, opened);
  }

  /**
   * Stores the keys through one node and waits until they are replicated. Replication preserves
   * order, so a final write at level `all` confirms the earlier ones.
   */
  async preload(keys: number): Promise<void> {
    await this.#drivers[0]?.preload(keys);
    await this.setOnAllReplicas('preloaded');
  }

  /** Writes a key at level `all` through the node that was preloaded. */
  async setOnAllReplicas(key: string): Promise<void> {
    const url = `http://127.0.0.1:${this.servers[0]?.port}/v1/keys/${key}`;
    const headers = { 'orlop-level': 'all' };
    const response = await fetch(url, { method: 'PUT', body: 'x', headers });
    if (!response.ok) throw new Error(`SET at level all failed with status ${response.status}`);
  }

  /** Runs all drivers concurrently. */
  async run(load: Load): Promise<ClusterResult> {
    const command = { perFrame: 1, ...load, warmMs: 500 };
    const results = await Promise.all(this.#drivers.map((driver) => driver.run(command)));
    // Drivers that share a node each report that node's whole CPU time.
    const perNode = this.#drivers.length / this.servers.length;
    const sum = (of: (result: RunResult) => number): number =>
      results.reduce((total, result) => total + of(result), 0);
    return {
      operations: sum(({ operations }) => operations),
      seconds: sum(({ seconds }) => seconds) / results.length,
      cpuSeconds: sum(({ serverCpuSeconds }) => serverCpuSeconds) / perNode,
      latencies: results.map(({ latencies }) => latencies),
    };
  }
}
