/**
 * Clusters of node processes. A cluster that a test starts is killed when the test ends, and any
 * other at the end of the file.
 *
 * A start takes seconds: each process loads the server, a majority bootstraps the cluster, and the
 * others join it with a migration. So tests share a cluster where they can (`TestCluster.shared`).
 */
import { afterAll, beforeAll, expect, onTestFinished, TestRunner } from 'vitest';
import type { MembersDocument } from '../../../src/protocol/http/clusterDocuments.js';
import { bySet } from '../../support/sets.js';
import { waitFor } from '../../support/waitFor.js';
import { startMember } from './cluster.js';
import { type HttpOptions, httpRequest, NEAREST } from './httpRequest.js';
import { freePorts } from './ports.js';
import { type TestServer, THREADS } from './server.js';

/** One value for all nodes, or a function of a node's name (`a`, `b`, …) and index. */
type PerNode<T> = T | ((name: string, n: number) => T);
type Flags = PerNode<readonly string[]>;

interface Options {
  readonly environment?: PerNode<Readonly<Record<string, string>>>;
  /** Authenticates the cluster's own requests, if the flags require a login. */
  readonly token?: string;
  /** The entry point of the build that node `n` starts with next. Default: the current build. */
  readonly main?: (n: number) => string | undefined;
}

type Arguments = [flags?: Flags, count?: number, options?: Options];

/** CI gives only the first node an I/O thread: the others take a quarter less CPU time without. */
const FURTHER_THREADS = bySet({ quick: THREADS, ci: '0', nightly: THREADS });

const PLAIN_TEXT = { 'content-type': 'text/plain;charset=UTF-8' };

const clusters: TestCluster[] = [];

/** Kills the nodes of all clusters. */
export async function stopClusters(): Promise<void> {
  await Promise.all(clusters.map((cluster) => cluster.stop()));
}

// Registered on import, and so run after the hooks of the test file.
afterAll(stopClusters);

/** A cluster of node processes (three by default), addressed by index. */
export class TestCluster {
  /** The latest process of each node. */
  readonly servers: TestServer[] = [];
  /** The gossip port of each node. */
  readonly ports: number[] = [];
  readonly #launched: Promise<TestServer>[] = [];
  readonly #flags: Flags;
  readonly #count: number;
  readonly #options: Options;

  private constructor(flags: Flags = [], count = 3, options: Options = {}) {
    this.#flags = flags;
    this.#count = count;
    this.#options = options;
    clusters.push(this);
    if (TestRunner.getCurrentTest() !== undefined) onTestFinished(() => this.stop());
  }

  /** Chooses the ports, and leaves it to the caller to launch the nodes. */
  static async prepare(...args: Arguments): Promise<TestCluster> {
    const cluster = new TestCluster(...args);
    await cluster.#choosePorts();
    return cluster;
  }

  /** Launches all nodes, and waits until the cluster is stable. */
  static async start(...args: Arguments): Promise<TestCluster> {
    const cluster = new TestCluster(...args);
    await cluster.#start();
    return cluster;
  }

  /** A cluster that runs from the first to the last test of the enclosing file or `describe`. */
  static shared(...args: Arguments): TestCluster {
    const cluster = new TestCluster(...args);
    beforeAll(() => cluster.#start());
    afterAll(() => cluster.stop());
    return cluster;
  }

  async #choosePorts(): Promise<void> {
    this.ports.push(...(await freePorts(this.#count)));
  }

  async #start(): Promise<void> {
    await this.#choosePorts();
    await this.launchAll();
    await this.waitUntilStable();
  }

  /**
   * Starts or restarts node `n`, and does not wait for it to join. `join` defaults to the gossip
   * ports of all nodes, and `flags` override the cluster's. A node without a port picks one.
   */
  async launch(
    n: number,
    join: readonly number[] = this.ports,
    flags: readonly string[] = [],
  ): Promise<TestServer> {
    const name = 'abcdefgh'.charAt(n);
    const { environment = {} } = this.#options;
    const launched = startMember(
      name,
      this.ports[n] ?? 0,
      join,
      [
        ...['--threads', n === 0 ? THREADS : FURTHER_THREADS],
        ...(typeof this.#flags === 'function' ? this.#flags(name, n) : this.#flags),
        ...flags,
      ],
      typeof environment === 'function' ? environment(name, n) : environment,
      this.#options.main?.(n),
    );
    this.#launched.push(launched);
    this.servers[n] = await launched;
    return this.at(n);
  }

  /** Launches all nodes concurrently. */
  async launchAll(join?: readonly number[]): Promise<void> {
    await Promise.all(this.ports.map((_, n) => this.launch(n, join)));
  }

  /** Adds a node, and waits until it has received its partitions. */
  async addNode(): Promise<void> {
    this.ports.push(...(await freePorts(1)));
    await this.launch(this.ports.length - 1);
    await this.waitUntilStable();
  }

  /** Stops all nodes, including those that are still starting. They can be launched again. */
  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const launched = this.#launched.splice(0);
    // A start that failed has been reported to its caller.
    await Promise.allSettled(launched.map(async (server) => (await server).stop(signal)));
  }

  at(n: number): TestServer {
    return this.servers[n] as TestServer;
  }

  /** The first three nodes, for destructuring. */
  get abc(): [TestServer, TestServer, TestServer] {
    return [this.at(0), this.at(1), this.at(2)];
  }

  /** Whether node `n` reports that it is not recovering, and so counts for quorum reads. */
  async isRecovered(n: number): Promise<boolean> {
    const { body } = await this.#request(n, '/cache/replication');
    return (JSON.parse(body) as { recovering?: boolean }).recovering === false;
  }

  async isReady(n: number): Promise<boolean> {
    return (await this.#request(n, '/readyz')).status === 200;
  }

  /** Waits until these nodes have a topology of as many members, and no migration is running. */
  async waitForTopology(nodes = [...this.ports.keys()]): Promise<void> {
    await this.#waitForEach(nodes, async (n) => {
      const { body } = await this.#request(n, '/cache/cluster/nodes');
      const { topology } = JSON.parse(body) as MembersDocument;
      expect([topology?.members.length, topology?.migrating]).toEqual([nodes.length, false]);
    });
  }

  /** Waits for the topology, and until each node `n` has written `settled n` at level `all`. */
  async waitUntilStable(): Promise<void> {
    await this.waitForTopology();
    await this.#waitForEach(this.ports.keys(), async (n) =>
      expect(await this.put(n, `settled ${n}`, '1', 'all')).toBe(204),
    );
  }

  async waitUntilRecovered(): Promise<void> {
    await this.#waitForEach(this.ports.keys(), async (n) =>
      expect(await this.isRecovered(n)).toBe(true),
    );
  }

  async waitUntilReady(nodes = [...this.ports.keys()]): Promise<void> {
    await this.#waitForEach(nodes, async (n) => expect(await this.isReady(n)).toBe(true));
  }

  async #waitForEach(nodes: Iterable<number>, check: (n: number) => Promise<void>): Promise<void> {
    for (const n of nodes) await waitFor(() => check(n));
  }

  /** Returns the HTTP status. */
  async put(n: number, key: string, body: string, level = 'one'): Promise<number> {
    return (await this.#requestKey(n, key, level, { method: 'PUT', body })).status;
  }

  async get(n: number, key: string, level = 'one'): Promise<string | undefined> {
    const { status, body } = await this.#requestKey(n, key, level);
    return status === 200 ? body : undefined;
  }

  /** Returns the HTTP status of a read. */
  async status(n: number, key: string, level = 'one'): Promise<number> {
    return (await this.#requestKey(n, key, level)).status;
  }

  /** Returns the HTTP status. */
  async del(n: number, key: string, level = 'one'): Promise<number> {
    return (await this.#requestKey(n, key, level, { method: 'DELETE' })).status;
  }

  /** Node `n` runs the request on its own copy, if it has one, and not on the master's. */
  #requestKey(n: number, key: string, level: string, init: HttpOptions = {}) {
    const headers = {
      ...NEAREST,
      'orlop-level': level,
      ...(init.body !== undefined && PLAIN_TEXT),
    };
    return this.#request(n, `/v1/keys/${encodeURIComponent(key)}`, { ...init, headers });
  }

  async #request(n: number, path: string, init: HttpOptions = {}) {
    const { token } = this.#options;
    const headers = { ...init.headers, ...(token && { authorization: `Bearer ${token}` }) };
    const reply = await httpRequest(`${this.at(n).httpUrl}${path}`, { ...init, headers });
    return { status: reply.status, body: reply.bytes.toString() };
  }
}
