/** A test cluster: one process per node, each with its own IP address. */
import { mkdtempSync, rmSync } from 'node:fs';
import { Agent } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { systemClock } from '../../../src/base/clock.js';
import { messageOf } from '../../../src/base/errors.js';
import { systemRandom } from '../../../src/base/random.js';
import { createClient } from '../../../src/client/client.js';
import type { SocketFactory } from '../../../src/client/connection/socket.js';
import { type Client, type ClientOptions, connect } from '../../../src/client/index.js';
import { nodeSockets } from '../../../src/client/platform/nodeSocket.js';
import { nodeTimers } from '../../../src/client/platform/nodeTimers.js';
import type {
  MembersDocument,
  StatusDocument,
} from '../../../src/protocol/http/clusterDocuments.js';
import {
  type HttpOptions,
  type HttpReply,
  httpRequest,
  NEAREST,
} from '../../e2e/support/httpRequest.js';
import { PortForwarder } from '../../e2e/support/portForwarder.js';
import { type ServerOptions, startServer, type TestServer } from '../../e2e/support/server.js';
import { ABSENT, type ReadResult } from './history.js';
import { addressOf, GOSSIP_PORT, Network, PORT, TEST_PROCESS } from './network.js';
import { failoverLimitMs, NoMasterOracle } from './noMaster.js';

export const TOKEN = 'token-of-the-cluster-tests';
const CLUSTER_KEY = Buffer.alloc(32, 7).toString('base64');
const CLOSED_PORT_URL = 'ws://127.0.0.1:1';
const POLL_MS = 100;
const REQUEST_TIMEOUT_MS = 10_000;
/** A generous timeout for waits that are not under test. */
export const WAIT_TIMEOUT_MS = 90_000;

export interface NodesOptions {
  readonly flags?: readonly string[];
  /** True if the machine is otherwise idle, so that a failover gets no extra time. */
  readonly idleMachine?: boolean;
  /** Gives each node a data directory, which is reused on restart. */
  readonly persistent?: boolean;
  /** Reserves addresses for this many extra nodes. */
  readonly spares?: number;
  /** Delays what all nodes but the first send to their peers, as a busy machine does. */
  readonly replicationDelayMs?: number;
  /** How to connect if `flags` turn TLS on. */
  readonly tls?: { readonly ca: string };
  /** Called at each start of a node. Its flags come last. */
  readonly server?: (n: number) => ServerOptions;
  /** Extra environment variables per node. */
  readonly environment?: (n: number) => Readonly<Record<string, string>>;
}

/** Polls until the condition holds and returns the elapsed milliseconds. Throws on timeout. */
export async function until(
  description: string,
  condition: () => boolean | Promise<boolean>,
  timeoutMs = WAIT_TIMEOUT_MS,
): Promise<number> {
  const startMs = performance.now();
  while (performance.now() - startMs < timeoutMs) {
    if (await condition()) return performance.now() - startMs;
    await wait(POLL_MS);
  }
  throw new Error(`timed out after ${Math.round(timeoutMs / 1000)} s waiting until ${description}`);
}

/** Repeats a request until it no longer fails, and returns its result. */
export async function whenAnswered<T>(request: () => Promise<T>): Promise<T> {
  for (const endMs = performance.now() + WAIT_TIMEOUT_MS; ; await wait(POLL_MS)) {
    try {
      return await request();
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
  }
}

export function nameOf(n: number): string {
  return 'abcdefg'[n] ?? `n${n}`;
}

/** A client whose connections to all other nodes are refused. */
function connectOnlyTo(url: string, options: ClientOptions): Client {
  const open = nodeSockets(undefined);
  const openSocket: SocketFactory = (target, events) =>
    open(new URL(target).host === new URL(url).host ? target : CLOSED_PORT_URL, events);
  const runtime = { clock: systemClock, timers: nodeTimers, random: systemRandom, openSocket };
  return createClient(runtime, url, options);
}

/** A `Response` of `fetch`, which takes no certificate authority. */
function responseOf({ status, headers, bytes }: HttpReply): Response {
  const fields = Object.entries(headers).map(([name, value]): [string, string] => [
    name,
    `${value}`,
  ]);
  return new Response(bytes.length === 0 ? null : bytes, { status, headers: fields });
}

export class Nodes {
  readonly network: Network;
  /** Must be told of each request that gets `NO_MASTER`, or `CLUSTERDOWN` on the Redis port. */
  readonly noMaster: NoMasterOracle;
  readonly #options: NodesOptions;
  readonly #folder = mkdtempSync(join(tmpdir(), 'orlop-cluster-'));
  readonly #servers = new Map<number, TestServer>();
  readonly #clients: Client[] = [];
  readonly #seeds: readonly number[];
  readonly #agent: Agent | undefined;
  readonly #forwarder = new PortForwarder();
  /** The nodes that were started, and not removed through the admin API since. */
  readonly #members = new Set<number>();
  readonly #frozen = new Set<number>();
  /** When a node last started, stopped, froze, thawed or was removed. */
  #changedMs = 0;

  private constructor(count: number, options: NodesOptions) {
    this.#options = options;
    this.#agent = options.tls && new Agent({ ...options.tls, keepAlive: true, maxFreeSockets: 4 });
    this.#seeds = Array.from({ length: count }, (_, n) => n);
    this.network = new Network(count + (options.spares ?? 0));
    this.noMaster = new NoMasterOracle({
      limitMs: failoverLimitMs(options.idleMachine ?? false),
      members: () => [...this.#members],
      areLinked: (m, n) =>
        this.awake.includes(m) && this.awake.includes(n) && this.network.areLinked(m, n),
      changedMs: () => Math.max(this.#changedMs, this.network.changedMs),
      explain: (n) => this.explain(n),
    });
  }

  /** Runs `work` on a new cluster of `count` nodes, then tears the cluster down. */
  static async with<T>(
    count: number,
    options: NodesOptions,
    work: (nodes: Nodes) => Promise<T>,
  ): Promise<T> {
    const nodes = new Nodes(count, options);
    try {
      await nodes.#delayReplication(count + (options.spares ?? 0));
      await Promise.all(nodes.#seeds.map((n) => nodes.launch(n)));
      await nodes.waitUntilStable(count);
      return await work(nodes);
    } finally {
      await nodes.#close();
    }
  }

  /** Their responses to the first node use its connections, and so are not delayed. */
  async #delayReplication(count: number): Promise<void> {
    const { replicationDelayMs: delayMs } = this.#options;
    for (let m = 0; delayMs !== undefined && m < count; m++) {
      const [from, to] = [
        { host: addressOf(TEST_PROCESS), port: 0 },
        { host: addressOf(m), port: PORT },
      ];
      const port = await this.#forwarder.forwardTcp(from, to, delayMs);
      for (let n = 1; n < count; n++) if (n !== m) this.network.redirect(n, m, PORT, port);
    }
  }

  async #close(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close({ drainMs: 100 })));
    for (const server of this.#servers.values()) server.process.kill('SIGCONT');
    await Promise.all([...this.#servers.keys()].map((n) => this.stop(n, 'SIGKILL')));
    this.#agent?.destroy();
    this.#forwarder.close();
    this.network.close();
    rmSync(this.#folder, { recursive: true, force: true });
  }

  /** Starts or restarts a node. Resolves when it is listening. */
  async launch(n: number): Promise<void> {
    const host = addressOf(n);
    const join = this.#seeds.map((m) => `${addressOf(m)}:${GOSSIP_PORT}`).join(',');
    const { flags = [], persistent = false, environment, tls } = this.#options;
    const folder = this.dataDirOf(n);
    const own = this.#options.server?.(n);
    const server = await startServer({
      ...own,
      flags: [
        ...['--host', host, '--port', String(PORT), '--name', nameOf(n)],
        ...(own?.flags?.includes('--join') ? [] : ['--join', join]),
        ...(tls ? [] : ['--allow-plaintext']),
        ...['--memory', '32mb', ...(persistent ? ['--data-dir', folder] : []), ...flags],
        ...(own?.flags ?? []),
      ],
      environment: {
        ORLOP_AUTH_TOKEN: TOKEN,
        ORLOP_CLUSTER_KEY: CLUSTER_KEY,
        ...environment?.(n),
      },
      skipReadiness: true,
      wrapper: [...(own?.wrapper ?? []), ...this.network.enter(n)],
      host,
      tls,
    });
    this.#servers.set(n, server);
    this.#members.add(n);
    this.#frozen.delete(n);
    this.#changedMs = performance.now();
  }

  dataDirOf(n: number): string {
    return `${this.#folder}/${n}`;
  }

  /** Throws if the node is not running. */
  at(n: number): TestServer {
    const server = this.#servers.get(n);
    if (server === undefined) throw new RangeError(`node ${n} is not running`);
    return server;
  }

  /** The indexes of the running nodes. */
  get running(): number[] {
    return [...this.#servers.keys()].sort();
  }

  /** The running nodes that are not frozen. */
  get awake(): number[] {
    return this.running.filter((n) => !this.#frozen.has(n));
  }

  signal(n: number, signal: NodeJS.Signals): void {
    this.#changedMs = performance.now();
    this.at(n).process.kill(signal);
  }

  /** Sends SIGSTOP, and resolves once all threads have stopped. */
  freeze(n: number): Promise<void> {
    this.#frozen.add(n);
    this.#changedMs = performance.now();
    return this.at(n).freeze();
  }

  thaw(n: number): void {
    this.#frozen.delete(n);
    this.signal(n, 'SIGCONT');
  }

  /** Sends a signal and waits for the node to exit. */
  async stop(n: number, signal: NodeJS.Signals): Promise<void> {
    const server = this.at(n);
    this.#changedMs = performance.now();
    await server.stop(signal);
    this.#changedMs = performance.now();
    if (this.#servers.get(n) === server) this.#servers.delete(n);
  }

  /** Waits for a node to exit by itself and returns its exit code. */
  async waitForExit(n: number): Promise<number | null> {
    const { code } = await this.at(n).exited;
    this.#changedMs = performance.now();
    this.#servers.delete(n);
    return code;
  }

  /** Connects a client to all running nodes, or `only` to one. It is closed with the cluster. */
  async client(options: ClientOptions, only?: number): Promise<Client> {
    const urls = this.running.map((n) => this.at(n).url);
    const { tls } = this.#options;
    const all = { token: TOKEN, ...(tls && { tls }), ...options };
    const client = only === undefined ? connect(urls, all) : connectOnlyTo(this.at(only).url, all);
    this.#clients.push(client);
    await client.ping({ timeoutMs: WAIT_TIMEOUT_MS });
    return client;
  }

  /** Sends an authenticated HTTP request to a node. */
  async request(n: number, path: string, init: HttpOptions = {}): Promise<Response> {
    const removed = [...this.#members].find((m) => path === `/cache/cluster/nodes/${nameOf(m)}`);
    if (init.method === 'DELETE' && removed !== undefined) {
      this.#members.delete(removed);
      this.#changedMs = performance.now();
    }
    return responseOf(await this.#send(n, path, init));
  }

  async #send(n: number, path: string, init: HttpOptions = {}): Promise<HttpReply> {
    const headers = { authorization: `Bearer ${TOKEN}`, ...init.headers };
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
    const options = { signal, ...init, headers, agent: this.#agent };
    return httpRequest(`${this.at(n).httpUrl}${path}`, options);
  }

  /** A node's view of the cluster. */
  async viewOf(n: number): Promise<MembersDocument> {
    return JSON.parse((await this.#send(n, '/cache/cluster/nodes')).bytes.toString());
  }

  async statusOf(n: number): Promise<StatusDocument> {
    return JSON.parse((await this.#send(n, '/cache/cluster/status')).bytes.toString());
  }

  /** The health that a node reports, with its issues, which say what any node is waiting for. */
  async explain(n: number): Promise<string> {
    const { overall, issues } = (await this.statusOf(n)).health;
    return `${nameOf(n)} reports ${overall}: ${issues.join('; ') || 'no issue'}`;
  }

  async demotedSeenBy(n: number): Promise<readonly string[]> {
    return JSON.parse((await this.#send(n, '/cache/replication')).bytes.toString()).demoted;
  }

  /** The membership state of `other` according to node `n`. */
  async stateSeenBy(n: number, other: number): Promise<string | undefined> {
    const { nodes } = await this.viewOf(n);
    return nodes.find(({ id }) => id === nameOf(other))?.state;
  }

  async isReady(n: number): Promise<boolean> {
    const response = await this.#send(n, '/readyz').catch(() => undefined);
    return response?.status === 200;
  }

  /** The node's uptime by its own wall clock. */
  async uptimeMs(n: number): Promise<number> {
    const stats = await (await this.request(n, '/v1/stats')).json();
    return (stats as { readonly server: { readonly uptime_ms: number } }).server.uptime_ms;
  }

  /** Reads a sample from `/metrics`. `name` includes any labels. */
  async metric(n: number, name: string): Promise<number | undefined> {
    const text = await (await this.request(n, '/metrics')).text();
    const line = text.split('\n').find((sample) => sample.startsWith(`${name} `));
    return line === undefined ? undefined : Number(line.slice(name.length + 1));
  }

  /** Sums a metric over all running nodes. */
  async total(name: string): Promise<number> {
    const values = await Promise.all(this.running.map((n) => this.metric(n, name)));
    return values.reduce<number>((sum, value) => sum + (value ?? 0), 0);
  }

  /** Waits until all running nodes agree on the topology, are ready and replicate to each other. */
  async waitUntilStable(members: number): Promise<void> {
    await until(`${members} nodes agree on a stable topology`, async () => {
      const views = this.running.map((n) => this.viewOf(n).catch(() => undefined));
      const all = (await Promise.all(views)).map((seen) => seen?.topology);
      return all.every((topology) => {
        return (
          topology?.members.length === members &&
          !topology.migrating &&
          topology.version === all[0]?.version
        );
      });
    });
    await until('all nodes are ready', async () => {
      return (await Promise.all(this.running.map((n) => this.isReady(n)))).every(Boolean);
    }).catch(async (error) => {
      const reasons = this.running.map(async (n) => (await this.request(n, '/readyz')).text());
      throw new Error(`${messageOf(error)}: ${await Promise.all(reasons)}`);
    });
    await until('all peer connections are up', async () => {
      const puts = this.running.map((n) => this.put(n, `settled ${n}`, '1', 'all'));
      return (await Promise.all(puts)).every((version) => version !== undefined);
    });
  }

  /** Undefined if all running nodes are ready, and see all members alive and in sync. */
  async findInstability(): Promise<string | undefined> {
    const versions = new Set<number | undefined>();
    for (const n of this.running) {
      const { status, bytes } = await this.#send(n, '/readyz');
      if (status !== 200) return `${nameOf(n)} is not ready: ${bytes}`;
      const { nodes, topology } = await this.viewOf(n);
      const demoted = await this.demotedSeenBy(n);
      const behind = nodes.find(({ state }) => state !== 'alive')?.id ?? demoted[0];
      if (behind !== undefined) return `${nameOf(n)} sees ${behind} as down or demoted`;
      versions.add(topology?.version);
    }
    return versions.size > 1 ? 'the nodes have different topologies' : undefined;
  }

  /** Writes through node `n`. Returns the version, or undefined if not acknowledged. */
  async put(n: number, key: string, body: string, level: string): Promise<bigint | undefined> {
    const headers = { ...NEAREST, 'orlop-level': level, 'content-type': 'text/plain' };
    const path = `/v1/keys/${encodeURIComponent(key)}`;
    const response = await this.#send(n, path, { method: 'PUT', body, headers }).catch(
      () => undefined,
    );
    return response?.status === 204 ? versionIn(response) : undefined;
  }

  /** Reads the node's own copy of a key that it owns. Throws if it does not respond. */
  async readLocal(n: number, key: string): Promise<ReadResult> {
    const headers = { ...NEAREST, 'orlop-level': 'one' };
    const response = await this.#send(n, `/v1/keys/${encodeURIComponent(key)}`, { headers });
    if (response.status === 404) return ABSENT;
    if (response.status !== 200)
      throw new Error(`read from ${nameOf(n)} returned HTTP ${response.status}`);
    return { version: versionIn(response), value: response.bytes.toString() };
  }
}

function versionIn({ headers }: HttpReply): bigint {
  return BigInt((headers.etag ?? '"0"').replaceAll('"', ''));
}
