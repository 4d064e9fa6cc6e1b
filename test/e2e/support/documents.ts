/** Reads the documents and metrics of a node that requires no login. */

import { slotOf } from '../../../src/base/slot.js';
import type { StatusDocument } from '../../../src/protocol/http/clusterDocuments.js';
import type { TestServer } from './server.js';

type Node = Pick<TestServer, 'httpUrl'>;

export async function fetchJson<T = unknown>({ httpUrl }: Node, path: string): Promise<T> {
  return (await (await fetch(httpUrl + path)).json()) as T;
}

export function fetchStatus(node: Node): Promise<StatusDocument> {
  return fetchJson(node, '/cache/cluster/status');
}

export async function fetchMetrics({ httpUrl }: Node): Promise<string> {
  return (await fetch(`${httpUrl}/metrics`)).text();
}

/**
 * Reads the first sample of a metric. `name` includes any labels, or is a pattern for the line.
 * Returns NaN if there is none.
 */
export async function fetchMetric(node: Node, name: string | RegExp): Promise<number> {
  const line = (await fetchMetrics(node))
    .split('\n')
    .find((it) => (typeof name === 'string' ? it.startsWith(`${name} `) : name.test(it)));
  return Number(line?.split(' ').at(-1));
}

/** The keys of a database in the node's own store. */
export async function fetchKeyCount(node: Node, database: number): Promise<number> {
  const name = new RegExp(`^orlop_database_keys\\{.*database="${database}"`);
  return (await fetchMetric(node, name)) || 0;
}

/** Looks up the owners of keys as the node knows them now, primary or chain head first. */
export async function fetchOwners(node: Node): Promise<(key: string) => string[]> {
  type Range = { from: number; to: number; owners: string[] };
  const { owners } = await fetchJson<{ owners: Range[] }>(node, '/cache/partitioning');
  return (key) => {
    const slot = slotOf(Buffer.from(key));
    return owners.find(({ from, to }) => from <= slot && slot <= to)?.owners ?? [];
  };
}
