/** Runs a cluster on this machine, together with the drivers that load it. */
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RunResult } from '../lib/driver/messages.js';
import { DriverProcess } from '../lib/driverProcess.js';
import { Server, type ServerOptions } from '../lib/servers.js';

const MEMORY_MB = 256;
const FORMATION_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 100;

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

interface Nodes {
  readonly topology?: { readonly members: readonly unknown[]; readonly migrating: boolean };
}

interface Replication {
  readonly peers: readonly { readonly last_repair?: { readonly seconds_ago: number } }[];
}

/** Finds UDP ports that are currently free. */
export async function gossipPorts(count: number): Promise<number[]> {
  const sockets = Array.from({ length: count }, (): Socket => createSocket('udp4'));
  const ports: number[] = [];
  for (const socket of sockets) {
    socket.bind(0, '127.0.0.1');
    await once(socket, 'listening');
    ports.push(socket.address().port);
  }
  for (const socket of sockets) socket.close();
  return ports;
}

/** A cluster of one or more nodes in which every node has a replica of every key. */
export class LocalCluster {
  readonly servers: readonly Server[];
  readonly #drivers: readonly DriverProcess[];

  private constructor(servers: readonly Server[], drivers: readonly DriverProcess[]) {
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
  ): Promise<LocalCluster> {
    const servers = await startServers(nodes);
    const opened: DriverProcess[] = [];
    for (let n = 0; n < drivers; n++) {
      const server = servers[n % nodes];
      if (server === undefined) throw new Error('a cluster needs at least one node');
      const { system, port, pid } = server;
      const count = typeof connections === 'number' ? connections : (connections[n] ?? 0);
      opened.push(await DriverProcess.open({ system, port, pid, connections: count }));
    }
    return new LocalCluster(servers, opened);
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

  async stop(): Promise<void> {
    for (const driver of this.#drivers) await driver.close();
    await Promise.all(this.servers.map((server) => server.stop()));
  }
}

/** Starts the nodes of a cluster and waits until it has formed. `optionsOf` gets a node's index. */
export async function startServers(
  count: number,
  optionsOf: (
    n: number,
  ) => Pick<ServerOptions, 'path' | 'node' | 'data' | 'flags' | 'memoryMb'> = () => ({}),
): Promise<Server[]> {
  const ports = await gossipPorts(count);
  const list = ports.map((port) => `127.0.0.1:${port}`).join(',');
  const servers = await Promise.all(
    ports.map((port, n) => {
      const { flags = [], ...options } = optionsOf(n);
      return Server.start('orlop', {
        memoryMb: MEMORY_MB,
        ...options,
        threads: 1,
        startTimeoutMs: FORMATION_TIMEOUT_MS,
        flags: ['--name', `node-${n}`, '--gossip-port', String(port), '--join', list, ...flags],
      });
    }),
  );
  await Promise.all(servers.map(({ port }) => waitForTopology(port, count)));
  const formedMs = performance.now();
  await Promise.all(servers.map(({ port }) => waitForRepair(port, formedMs)));
  return servers;
}

/** Polls an admin endpoint until its response satisfies `isDone`. */
async function pollUntil<T>(
  port: number,
  path: string,
  isDone: (body: T) => boolean,
): Promise<void> {
  const deadlineMs = performance.now() + FORMATION_TIMEOUT_MS;
  while (performance.now() < deadlineMs) {
    const response = await fetch(`http://127.0.0.1:${port}${path}`);
    if (isDone((await response.json()) as T)) return;
    await sleep(POLL_INTERVAL_MS);
  }
  throw new Error(`timed out waiting for the cluster to form: ${path}`);
}

/** Waits until a node sees `count` members and no migration. */
function waitForTopology(port: number, count: number): Promise<void> {
  return pollUntil<Nodes>(port, '/cache/cluster/nodes', ({ topology }) => {
    return topology?.members.length === count && !topology.migrating;
  });
}

/**
 * Waits for the anti-entropy repair that follows a migration; the next is ten minutes later. Under
 * load, a repair would take seconds and a third of the CPU.
 */
function waitForRepair(port: number, formedMs: number): Promise<void> {
  return pollUntil<Replication>(port, '/cache/replication', ({ peers }) => {
    const seconds = (performance.now() - formedMs) / 1000;
    // A repair may have ended before `formedMs`. Any later one starts within a second per node.
    const isPastDue = seconds > peers.length + 2;
    // The reported age is rounded.
    return peers.every(
      ({ last_repair: last }) => last && (isPastDue || last.seconds_ago + 0.5 < seconds),
    );
  });
}
