/** The model store of the `rebalance` scenario: a map from each key to its version. */

export type Versions = Map<string, number>;

export function encodeJson(value: unknown): Uint8Array {
  return Buffer.from(JSON.stringify(value));
}

export function decodeJson<T>(bytes: Uint8Array): T {
  return JSON.parse(Buffer.from(bytes).toString()) as T;
}

export function keyBytes(key: string): Uint8Array {
  return Buffer.from(key);
}

/** Stores `version` if it is newer, and returns whether it was. */
export function merge(data: Versions, key: string, version: number): boolean {
  if ((data.get(key) ?? 0) >= version) return false;
  data.set(key, version);
  return true;
}

/** Returns the versions of one cluster, creating the map if needed. */
export function versionsIn(clusters: Map<string, Versions>, cluster: string): Versions {
  const versions = clusters.get(cluster) ?? new Map<string, number>();
  clusters.set(cluster, versions);
  return versions;
}
