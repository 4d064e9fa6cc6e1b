import { expect } from 'vitest';
import { freePorts, nodesOf, startMember } from './cluster.js';
import type { TestServer } from './server.js';

const LIMIT = { timeout: 60_000, interval: 50 };

const running: TestServer[] = [];

/** Ends all nodes that were started, stopped ones, too. */
export async function endTrios(): Promise<void> {
  const servers = running.splice(0);
  for (const { process } of servers) process.kill('SIGCONT');
  await Promise.all(servers.map((server) => server.stop('SIGKILL')));
}

/** What each node is started with, by its name. */
type Flags = (name: string) => readonly string[];

/** Nodes of one cluster, three by default, which all hold a configuration with all of them. */
export class Trio {
  readonly servers: TestServer[] = [];
  readonly #ports: number[];
  readonly #flags: Flags;

  private constructor(ports: number[], flags: Flags) {
    this.#ports = ports;
    this.#flags = flags;
  }

  static async start(flags: readonly string[] | Flags = [], count = 3): Promise<Trio> {
    const flagsOf: Flags = typeof flags === 'function' ? flags : () => flags;
    const trio = new Trio(await freePorts(count), flagsOf);
    await Promise.all(trio.#ports.map((_, n) => trio.launch(n)));
    await trio.settled();
    return trio;
  }

  /** Starts the node of a number, perhaps again, with the list of all or another one to join. */
  async launch(n: number, join: readonly number[] = this.#ports): Promise<void> {
    const name = 'abcde'[n] ?? 'x';
    const server = await startMember(name, this.#ports[n] ?? 0, join, this.#flags(name));
    running.push(server);
    this.servers[n] = server;
  }

  at(n: number): TestServer {
    return this.servers[n] as TestServer;
  }

  /** Whether a node counts as an owner, as it says itself. */
  async counts(n: number): Promise<boolean> {
    const response = await fetch(`${this.at(n).httpUrl}/cache/replication`);
    const { lacking } = (await response.json()) as { lacking?: boolean };
    return lacking === false;
  }

  /** Whether a node says that it is ready. */
  async isReady(n: number): Promise<boolean> {
    return (await fetch(`${this.at(n).httpUrl}/readyz`)).ok;
  }

  /** Waits until all know all, and their links stand: a change at level `all` is answered. */
  async settled(): Promise<void> {
    for (const server of this.servers) {
      const settled = async (): Promise<string> => {
        const { configuration } = await nodesOf(server);
        return `${configuration?.members.length} ${configuration?.moving}`;
      };
      await expect.poll(settled, LIMIT).toBe(`${this.#ports.length} false`);
    }
    for (const n of this.#ports.keys()) {
      await expect.poll(() => this.put(n, `settled ${n}`, '1', 'all'), LIMIT).toBe(204);
    }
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

  /** What a read is answered with: 200, 404, 503 … */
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
