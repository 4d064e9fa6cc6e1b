/** Combines what the nodes report about each database. */
import { sumOf } from '../../base/sum.js';
import { distinctKeys } from '../../protocol/distinctKeys.js';
import type { ByNode, Diagnostics } from '../../protocol/http/diagnostics.js';

type Nodes = ByNode<Diagnostics['databases']>['nodes'];
export type DatabaseUsage = ReturnType<typeof usageOf>;

const UNUSED = { keys: 0, bytes: 0, quota_bytes: 0, evicted: 0, refused: 0, mode: '' };

function usageOf(nodes: Nodes, database: number) {
  const parts = nodes.map(({ node, keyspace_share, databases }) => ({
    ...(databases.find((it) => it.database === database) ?? UNUSED),
    node,
    keyspace_share,
  }));
  const sum = (field: 'keys' | 'bytes' | 'evicted' | 'refused'): number =>
    sumOf(parts, (part) => part[field]);
  const isUnsharded = nodes.some(({ unsharded }) => unsharded.includes(database));
  // A quota applies to each node, so the fullest one evicts or refuses first.
  const [fullest] = parts
    .filter(({ quota_bytes }) => quota_bytes > 0)
    .sort((a, b) => b.bytes / b.quota_bytes - a.bytes / a.quota_bytes);
  return {
    database,
    keys: isUnsharded ? Math.max(...parts.map(({ keys }) => keys)) : distinctKeys(parts),
    keysWithCopies: sum('keys'),
    bytes: sum('bytes'),
    evicted: sum('evicted'),
    refused: sum('refused'),
    fullest,
  };
}

export function databaseUsage(nodes: Nodes): DatabaseUsage[] {
  const numbers = new Set(nodes.flatMap(({ databases }) => databases.map((it) => it.database)));
  return [...numbers].sort((a, b) => a - b).map((database) => usageOf(nodes, database));
}
