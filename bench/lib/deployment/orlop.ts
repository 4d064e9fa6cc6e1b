/** A cluster of Orlop nodes. */
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { type Client, type ClientOptions, connect } from '../../../src/client/index.js';
import type {
  MembersDocument,
  ReplicationDocument,
  StatusDocument,
} from '../../../src/protocol/http/clusterDocuments.js';
import type { ServerProcess } from '../serverProcess.js';
import { freePort, getJson } from '../servers.js';
import { waitFor } from '../waitFor.js';
import { type DeploymentOptions, RespDeployment } from './deployment.js';

export interface OrlopOptions extends DeploymentOptions {
  /** Opens the plain Redis port on the first node or on all, or the cluster port on all. */
  readonly resp?: 'first' | 'all' | 'cluster';
  /** Leaves the unsharded databases to the default. Otherwise the databases in use are sharded. */
  readonly hasDefaultSharding?: boolean;
  /** Starts a single node without `--join`. */
  readonly isStandalone?: boolean;
  /** The names decide where keys are placed; default `node-N`. */
  readonly nameOf?: (n: number) => string;
}

const UNSHARDED_FLAG = '--unsharded-databases';

/** Finds UDP ports that are currently free. */
async function gossipPorts(count: number): Promise<number[]> {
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

export const membersOf = (server: ServerProcess): Promise<MembersDocument> =>
  getJson(server, '/cache/cluster/nodes');
export const statusOf = (server: ServerProcess): Promise<StatusDocument> =>
  getJson(server, '/cache/cluster/status');
export const replicationOf = (server: ServerProcess): Promise<ReplicationDocument> =>
  getJson(server, '/cache/replication');

/** Whether a node sees `count` members and no migration. */
export async function hasTopology(server: ServerProcess, count: number): Promise<boolean> {
  const { topology } = await membersOf(server);
  return topology?.members.length === count && !topology.migrating;
}

/** Whether a node has repaired from all of its peers since the cluster formed. */
async function hasRepaired(server: ServerProcess, formedMs: number): Promise<boolean> {
  const { peers } = await replicationOf(server);
  const seconds = (performance.now() - formedMs) / 1000;
  // A repair may have ended before `formedMs`. Any later one starts within a second per node.
  const isPastDue = seconds > peers.length + 2;
  // The reported age is rounded.
  return peers.every(
    ({ last_repair: last }) => last && (isPastDue || last.seconds_ago + 0.5 < seconds),
  );
}

export class OrlopCluster extends RespDeployment<OrlopOptions> {
  readonly #respPorts: number[] = [];
  #gossipPorts: number[] = [];

  /**
   * Also waits for the anti-entropy repair that follows a migration; the next is ten minutes later.
   * Under load, a repair would take seconds and a third of the CPU.
   */
  override async start(): Promise<this> {
    await this.launchAll();
    await this.waitForEach('the cluster to form', (it) => hasTopology(it, this.running.size));
    const formedMs = performance.now();
    await this.waitForEach('the first repair', (it) => hasRepaired(it, formedMs));
    return this;
  }

  override async launchAll(): Promise<void> {
    this.#gossipPorts = await gossipPorts(this.initialNodes.length);
    await super.launchAll();
  }

  respPort(n: number): number {
    const port = this.#respPorts[n];
    if (port === undefined) throw new Error(`node ${n} has no Redis port`);
    return port;
  }

  /** Connects a client to all nodes. It is closed before they are killed. */
  connect(options?: ClientOptions): Client {
    const client = connect(this.urls, options);
    this.defer(() => client.close({ drainMs: 0 }));
    return client;
  }

  protected async waitForEach(
    what: string,
    isDone: (server: ServerProcess) => Promise<boolean>,
  ): Promise<void> {
    await Promise.all([...this.running].map((n) => waitFor(what, () => isDone(this.at(n)))));
  }

  protected async flagsOf(n: number): Promise<string[]> {
    const { resp, isStandalone, nameOf, hasDefaultSharding } = this.options;
    if (n === this.#gossipPorts.length) this.#gossipPorts.push(...(await gossipPorts(1)));
    const flags = [
      '--name',
      nameOf?.(n) ?? `node-${n}`,
      '--gossip-port',
      `${this.#gossipPorts[n]}`,
    ];
    const seeds = this.initialNodes.map((seed) => `127.0.0.1:${this.#gossipPorts[seed]}`);
    if (!isStandalone) flags.push('--join', seeds.join());
    const isChosen = hasDefaultSharding || this.options.flags?.includes(UNSHARDED_FLAG);
    // No benchmark uses this database. A baseline may be too old for the value `none`.
    if (resp !== undefined && resp !== 'cluster' && !isStandalone && !isChosen)
      flags.push(UNSHARDED_FLAG, '15');
    if (resp === undefined || (resp === 'first' && n > 0)) return flags;
    this.#respPorts[n] ??= await freePort();
    const portFlag = resp === 'cluster' ? '--resp-cluster-port' : '--resp-port';
    return [...flags, portFlag, `${this.#respPorts[n]}`];
  }
}
