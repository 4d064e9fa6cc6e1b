import { expect } from 'vitest';
import { fetchNodes, freePorts, startMember } from './cluster.js';
import { proxyAddress, RecordingProxy } from './recordingProxy.js';
import type { TestServer } from './server.js';

const LIMIT = { timeout: 60_000, interval: 50 };

/** A three-node cluster whose peer traffic passes through a `RecordingProxy`. */
export class ProxiedCluster {
  readonly proxy = new RecordingProxy();
  readonly servers: TestServer[] = [];

  /** Starts the nodes and waits until the topology has all three and their peer links are up. */
  async start(flags: readonly string[]): Promise<void> {
    const ports = await freePorts(3);
    await this.proxy.forwardGossip(ports);
    const join = ports.map((port, n) => `${proxyAddress(n)}:${port}`).join(',');
    for (const [n, port] of ports.entries()) {
      const networkFlags = ['--advertise', proxyAddress(n), '--join', join, '--replicas', '2'];
      const server = await startMember('abc'[n] ?? 'x', port, [], [...networkFlags, ...flags]);
      this.servers.push(server);
      await this.proxy.forwardWebSockets(n, server.port);
    }
    for (const server of this.servers) {
      const members = async () => (await fetchNodes(server)).topology?.members.length;
      await expect.poll(members, LIMIT).toBe(3);
    }
    for (const n of [0, 1, 2]) {
      for (let key = 0; key < 8; key++) {
        await expect.poll(() => this.put(n, `settled-${key}`, '1'), LIMIT).toBe(204);
      }
    }
  }

  /** Writes through node `n` at consistency level `all`. Returns the HTTP status. */
  async put(n: number, key: string, body: string): Promise<number> {
    const path = `${this.servers[n]?.httpUrl}/v1/keys/${key}`;
    const headers = { 'orlop-level': 'all' };
    return (await fetch(path, { method: 'PUT', body, headers })).status;
  }

  /** Reads through node `n`, which need not be an owner. */
  async get(n: number, key: string): Promise<string> {
    return (await fetch(`${this.servers[n]?.httpUrl}/v1/keys/${key}`)).text();
  }

  async stop(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.stop('SIGKILL')));
    this.proxy.close();
  }
}
