/** An application of the cluster: writes at `quorum`, and remembers what was acknowledged. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { type Client, connect } from '../../src/client/index.js';
import { OrlopError } from '../../src/protocol/errors.js';
import type { StatusDocument } from '../../src/protocol/http/clusterDocuments.js';
import { addressOf, type Host } from './hosts.js';
import { clientTls, request } from './https.js';

const valueFor = (key: string): string => `value of ${key}`;

export class Application {
  readonly acknowledged: string[] = [];
  token: string;
  /** Writes that were sent, whether or not they were acknowledged. */
  attempts = 0;

  constructor(token: string) {
    this.token = token;
  }

  async status(host: Host): Promise<StatusDocument> {
    const response = await request(host, '/cache/cluster/status', this.token);
    expect(response.status).toBe(200);
    return JSON.parse(response.body) as StatusDocument;
  }

  /** Writes new keys for as long as `action` runs. */
  async writeDuring(action: () => Promise<unknown>): Promise<void> {
    const before = this.acknowledged.length;
    await this.#withClient(async (client) => {
      let isDone = false;
      const write = async (): Promise<void> => {
        while (!isDone) await Promise.all([this.#writeOne(client), sleep(100)]);
      };
      const writers = Promise.all([write(), write(), write(), write()]);
      try {
        await action();
      } finally {
        isDone = true;
        await writers;
      }
    });
    expect(this.acknowledged.length).toBeGreaterThan(before);
  }

  /** The acknowledged keys that a `quorum` read does not return with their value. */
  lostKeys(): Promise<string[]> {
    return this.#withClient(async (client) => {
      const lost: string[] = [];
      for (let at = 0; at < this.acknowledged.length; at += 500) {
        const keys = this.acknowledged.slice(at, at + 500);
        const values = await client.getMany(keys);
        lost.push(...keys.filter((key, index) => values[index] !== valueFor(key)));
      }
      return lost;
    });
  }

  async #writeOne(client: Client): Promise<void> {
    const key = `key:${this.attempts++}`;
    try {
      await client.set(key, valueFor(key));
      this.acknowledged.push(key);
    } catch (error) {
      // A write in flight to a stopping node may fail; only acknowledged writes are promised.
      if (!(error instanceof OrlopError)) throw error;
    }
  }

  async #withClient<T>(use: (client: Client) => Promise<T>): Promise<T> {
    const urls = (['cache-1', 'cache-3'] as const).map((host) => `wss://${addressOf(host)}:7700`);
    const tls = await clientTls();
    const client = connect(urls, { token: this.token, tls, level: 'quorum', timeoutMs: 30_000 });
    try {
      return await use(client);
    } finally {
      await client.close();
    }
  }
}
