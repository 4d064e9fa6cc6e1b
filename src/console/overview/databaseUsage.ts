/** Combines what the nodes report about each database. */
import { QUOTA_WARNING_RATIO } from '../../base/databases.js';
import { sumOf } from '../../base/sum.js';
import { distinctKeys } from '../../protocol/distinctKeys.js';
import type { ByNode, Diagnostics } from '../../protocol/http/diagnostics.js';

type Nodes = ByNode<Diagnostics['databases']>['nodes'];
export type DatabaseUsage = ReturnType<typeof usageOf>;

const UNUSED = { keys: 0, bytes: 0, quota_bytes: 0, evicted: 0, refused: 0, mode: '' };

/** A quota refuses the write that would exceed it, so it seldom reaches all of its size. */
const FULL_RATIO = 0.99;

/** Only a quota that refuses writes can be full: a database may exceed one that evicts. */
function quotaStateOf(refusingRatio = 0): 'full' | 'nearly full' | undefined {
  if (refusingRatio >= FULL_RATIO) return 'full';
  return refusingRatio > QUOTA_WARNING_RATIO ? 'nearly full' : undefined;
}

function usageOf(nodes: Nodes, database: number) {
  const parts = nodes.map(({ node, keyspace_share, stray_keys, quota_usage, databases }) => {
    const part = databases.find((it) => it.database === database) ?? UNUSED;
    // Under `volatile`, this leaves out the keys with a TTL, which are evicted instead.
    const refusingRatio = quota_usage.find((it) => it.database === database)?.ratio;
    const ratio = refusingRatio ?? part.bytes / part.quota_bytes;
    const held = { keyspace_share, stray_keys: stray_keys?.[database] };
    return { ...part, ...held, node, ratio, state: quotaStateOf(refusingRatio) };
  });
  const sum = (field: 'keys' | 'bytes' | 'evicted' | 'refused'): number =>
    sumOf(parts, (part) => part[field]);
  const isUnsharded = nodes.some(({ unsharded }) => unsharded.includes(database));
  // A quota applies to each node, so the fullest one evicts or refuses first.
  const [fullest] = parts
    .filter(({ quota_bytes }) => quota_bytes > 0)
    .sort((a, b) => b.ratio - a.ratio);
  return {
    database,
    isDurable: nodes.some(({ durable }) => durable.includes(database)),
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
