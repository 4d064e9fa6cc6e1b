/** The servers that the suites run against, and clients that close when their test ends. */
import type { Server } from 'node:http';
import { Cluster, Redis } from 'ioredis6';
import { createClient, createCluster } from 'redis';
import { onTestFinished } from 'vitest';
import { listenInTest } from '../../support/listen.js';
import { waitFor } from '../../support/waitFor.js';

export const HOST = '127.0.0.1';

export interface Deployment {
  /** The ports for plain clients, one for each node. */
  ports: readonly number[];
}

/** Node `n`, or the only one. Clients that must cooperate are given different nodes. */
export function portAt({ ports }: Deployment, n = 0): number {
  return ports[n % ports.length] as number;
}

export const urlOf = (port: number): string => `redis://${HOST}:${port}`;

export function ioredis(port: number, protocol: 2 | 3 = 3): Redis {
  const client = new Redis({ host: HOST, port, protocol });
  onTestFinished(() => client.disconnect());
  return client;
}

/** The port that a node names for database 2. It knows none for a moment after a change. */
export function masterPortAt(client: Redis): Promise<number> {
  return waitFor(async () => {
    const address = await client.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'orlop-db2');
    return Number((address as string[])[1]);
  });
}

export function ioredisCluster(port: number): Cluster {
  const client = new Cluster([{ host: HOST, port }]);
  onTestFinished(() => client.disconnect());
  return client;
}

export async function nodeRedis(port: number) {
  const client = await createClient({ url: urlOf(port) }).connect();
  onTestFinished(() => client.destroy());
  return client;
}

export async function nodeRedisCluster(port: number) {
  const client = createCluster({ rootNodes: [{ url: urlOf(port) }] });
  await client.connect();
  onTestFinished(() => client.destroy());
  return client;
}

/** Resolves to the server's URL. */
export async function listen(server: Server): Promise<string> {
  return `http://${HOST}:${await listenInTest(server)}`;
}

/** Enough keys for every node to lead some. */
export function keysNamed(prefix: string, count = 60): string[] {
  return Array.from({ length: count }, (_, n) => `${prefix}:${n}`).sort();
}
