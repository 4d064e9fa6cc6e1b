/** The response headers of `POST /cache/backup`. */

/** The shards of the strong keyspace that a backup lacks: their numbers, or `all`. */
export const MISSING_SHARDS_HEADER = 'orlop-missing-shards';
/** The owners that a backup of the cluster has not read. It is complete without them. */
export const SKIPPED_NODES_HEADER = 'orlop-skipped-nodes';
