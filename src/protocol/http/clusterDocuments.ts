/**
 * The documents of the cluster admin API, for the server, the command line and the console. Their
 * fields are declared and described in `responseSchemas.ts`.
 */

import type * as schemas from './responseSchemas.js';
import type { DocumentOf } from './responseSchemas.js';

/** `GET /cache/cluster/status` */
export type StatusDocument = DocumentOf<typeof schemas.ClusterStatus>;
export type StatusNode = StatusDocument['nodes'][number];
/** All but `shard` are null or empty if no node knows the shard. */
export type StatusShard = StatusDocument['shards'][number];
export type StatusBackups = NonNullable<StatusDocument['backups']>;
export type StatusRemote = NonNullable<StatusDocument['remotes']>[number];

/** `GET /cache/cluster/nodes`: the members as one node sees them. */
export type MembersDocument = DocumentOf<typeof schemas.Members>;
export type TopologySummary = NonNullable<MembersDocument['topology']>;

/** `GET /cache/partitioning` */
export type PartitioningDocument = DocumentOf<typeof schemas.Partitioning>;
/** Consecutive partitions with the same owners, which are in preference order. */
export type OwnerRun = PartitioningDocument['owners'][number];
/** A range with its estimated load, if that is known. */
export type RangeDocument = NonNullable<PartitioningDocument['ranges']>[number];
/** The summary of the ranges, under range partitioning. */
export type SplittingDocument = NonNullable<PartitioningDocument['splitting']>;
export type RebalanceDocument = PartitioningDocument['rebalance'];

/** `GET /cache/replication` */
export type ReplicationDocument = DocumentOf<typeof schemas.Replication>;
export type PeerDocument = ReplicationDocument['peers'][number];

/** The response to a change that a majority has accepted. */
export type CommittedChange = DocumentOf<typeof schemas.CommittedChange>;
/** The response to a change that the cluster is still working on. */
export type PendingChange = DocumentOf<typeof schemas.PendingChange>;
/** `POST /cache/cluster/rebalance`: weights were restored, none differed, or settings were set. */
export type RebalanceResponse = DocumentOf<typeof schemas.RebalanceResponse>;
