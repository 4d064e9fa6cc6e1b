/**
 * Read repair: resolves the replicas' responses for one key. The newest version wins, and replicas
 * with an older one are sent it.
 *
 * A replica without the key is repaired only if it never had that version. Each slot keeps an
 * eviction watermark, the highest version it evicted or cleaned up, and anything at or below it is
 * absent on purpose. Read repair thus never resurrects deleted, expired or evicted keys.
 */

/** The version of a key on one replica. */
export interface ReplicaVersion {
  readonly id: string;
  /** The version of the item or tombstone; undefined if the replica has neither. */
  readonly version: bigint | undefined;
  readonly tombstone: boolean;
  /** The highest version evicted or cleaned up from the key's slot; 0n if there is an item. */
  readonly evictionWatermark: bigint;
  /** The version of the cluster's last clear, if the replica lacks the key and reported one. */
  readonly clearVersion?: bigint | undefined;
}

export interface Resolution<T> {
  /** Undefined if no replica has the key, or only those that missed a clear of it. */
  readonly newest: T | undefined;
  /** Ids of the replicas to repair. */
  readonly stale: readonly string[];
}

/** Whether `a` supersedes `b`. As in a merge, a tombstone wins at equal versions. */
function isNewer(a: ReplicaVersion, b: ReplicaVersion | undefined): boolean {
  if (a.version === undefined) return false;
  if (b?.version === undefined || a.version > b.version) return true;
  return a.version === b.version && a.tombstone && !b.tombstone;
}

function needsRepair(replica: ReplicaVersion, newest: ReplicaVersion): boolean {
  return (newest.version as bigint) > replica.evictionWatermark && isNewer(newest, replica);
}

/** Finds the newest version and the replicas that need it. */
export function resolveVersions<T extends ReplicaVersion>(replicas: readonly T[]): Resolution<T> {
  let newest: T | undefined;
  for (const replica of replicas) if (isNewer(replica, newest)) newest = replica;
  const isCleared = ({ clearVersion = -1n }: T): boolean => clearVersion >= (newest?.version ?? 0n);
  if (newest === undefined || replicas.some(isCleared)) return { newest: undefined, stale: [] };
  const stale = replicas.filter((replica) => needsRepair(replica, newest));
  return { newest, stale: stale.map(({ id }) => id) };
}
