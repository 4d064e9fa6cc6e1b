import { expect, vi } from 'vitest';
import { fetchNodes, freePorts, startMember } from './cluster.js';
import type { TestServer } from './server.js';

const LIMIT = { timeout: 60_000, interval: 50 };

const running: TestServer[] = [];

/** Kills all nodes started by `TestCluster`, including frozen ones. */
export async function stopClusters(): Promise<void> {
  const servers = running.splice(0);
  for (const { process } of servers) process.kill('SIGCONT');
  await Promise.all(servers.map((server) => server.stop('SIGKILL')));
}

/** Returns the flags for the node with the given name. */
type Flags = (name: string) => readonly string[];

/** A cluster of node processes (three by default), addressed by index. */
export class TestCluster {
  readonly servers: TestServer[] = [];
  readonly #ports: number[];
  readonly #flags: Flags;

  private constructor(ports: number[], flags: Flags) {
    this.#ports = ports;
    this.#flags = flags;
  }

  static async start(flags: readonly string[] | Flags = [], count = 3): Promise<TestCluster> {
    const flagsOf: Flags = typeof flags === 'function' ? flags : () => flags;
    const cluster = new TestCluster(await freePorts(count), flagsOf);
    await Promise.all(cluster.#ports.map((_, n) => cluster.launch(n)));
    await cluster.waitUntilStable();
    return cluster;
  }

  /** Starts or restarts node `n`. `join` defaults to the gossip ports of all nodes. */
  async launch(n: number, join: readonly number[] = this.#ports): Promise<void> {
    const name = 'abcde'[n] ?? 'x';
    const server = await startMember(name, this.#ports[n] ?? 0, join, this.#flags(name));
    running.push(server);
    this.servers[n] = server;
  }

  /** Adds a node, and waits until it has received its partitions. */
  async addNode(): Promise<void> {
    this.#ports.push(...(await freePorts(1)));
    await this.launch(this.#ports.length - 1);
    await this.waitUntilStable();
  }

  at(n: number): TestServer {
    return this.servers[n] as TestServer;
  }

  /** Whether node `n` reports that it is not recovering, and so counts for quorum reads. */
  async isRecovered(n: number): Promise<boolean> {
    const response = await fetch(`${this.at(n).httpUrl}/cache/replication`);
    const { recovering } = (await response.json()) as { recovering?: boolean };
    return recovering === false;
  }

  async isReady(n: number): Promise<boolean> {
    return (await fetch(`${this.at(n).httpUrl}/readyz`)).ok;
  }

  /** Waits until the topology is complete and stable, and each node can write at level `all`. */
  async waitUntilStable(): Promise<void> {
    for (const server of this.servers) {
      const topologyState = async (): Promise<string> => {
        const { topology } = await fetchNodes(server);
        return `${topology?.members.length} ${topology?.migrating}`;
      };
      const stable = `${this.#ports.length} false`;
      await vi.waitFor(async () => expect(await topologyState()).toBe(stable), LIMIT);
    }
    for (const n of this.#ports.keys()) {
      const write = (): Promise<number> => this.put(n, `settled ${n}`, '1', 'all');
      await vi.waitFor(async () => expect(await write()).toBe(204), LIMIT);
    }
  }

  async waitUntilRecovered(): Promise<void> {
    for (const n of this.#ports.keys())
      await vi.waitFor(async () => expect(await this.isRecovered(n)).toBe(true), LIMIT);
  }

  async put(n: number, key: string, body: string, level = 'one'): Promise<number> {
    const headers = { 'orlop-level': level };
    const path = `${this.at(n).httpUrl}/v1/keys/${encodeURIComponent(key)}`;
    return (await fetch(path, { method: 'PUT', body, headers })).status;
  }

  async get(n: number, key: string, level = 'one'): Promise<string | undefined> {
    const { status, body } = await this.#read(n, key, level);
    return status === 200 ? body : undefined;
  }

  /** Returns the HTTP status of a read. */
  async status(n: number, key: string, level = 'one'): Promise<number> {
    return (await this.#read(n, key, level)).status;
  }

  async #read(n: number, key: string, level: string): Promise<{ status: number; body: string }> {
    const headers = { 'orlop-level': level };
    const path = `${this.at(n).httpUrl}/v1/keys/${encodeURIComponent(key)}`;
    const reply = await fetch(path, { headers });
    return { status: reply.status, body: await reply.text() };
  }

  async del(n: number, key: string, level = 'one'): Promise<number> {
    const headers = { 'orlop-level': level };
    const path = `${this.at(n).httpUrl}/v1/keys/${encodeURIComponent(key)}`;
    return (await fetch(path, { method: 'DELETE', headers })).status;
  }
}
