/** Counts the keys of a cluster without their copies, for the status and the console. */

export interface HeldKeys {
  readonly keys: number;
  /** The share of all partitions, from 0 to 1, of which the node holds a copy. */
  readonly keyspace_share: number;
  /** The `keys` in other partitions, which it is receiving or has yet to drop. */
  readonly stray_keys?: number | null | undefined;
}

/**
 * The shares of all nodes add up to the number of copies, so the result is exact while they are in
 * sync. If some nodes are missing, the others are a sample. Null if none holds a partition.
 */
export function distinctKeys(nodes: readonly HeldKeys[]): number | null {
  const owners = nodes.filter(({ keyspace_share }) => keyspace_share > 0);
  const sum = (field: keyof HeldKeys): number =>
    owners.reduce((total, owner) => total + (owner[field] ?? 0), 0);
  if (owners.length === 0) return null;
  return Math.round((sum('keys') - sum('stray_keys')) / sum('keyspace_share'));
}
