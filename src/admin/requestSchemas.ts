/** The bodies of the admin API's POST requests. The export names appear in `/openapi.json`. */

import { z } from 'zod';
import { FIRST_CLUSTER_VERSION, MAX_CLUSTER_VERSION } from '../base/clusterVersion.js';
import { DATABASES } from '../base/databases.js';
import { MIGRATION_RATE_MAX, MIGRATION_RATE_MIN } from '../config/clusterSettings.js';
import { MAX_SETTING_NAME, MAX_SETTING_TEXT } from '../config/runningSettings.js';
import {
  MAX_MASTER_LEASE_MS,
  MAX_REPLICAS,
  MAX_SPLIT_BYTES,
  MAX_WEIGHT,
  MIN_MASTER_LEASE_MS,
} from '../topology/topology.js';

export const NodeChangeRequest = z.union([
  z.strictObject({
    address: z
      .string()
      .describe('`HOST:GOSSIP_PORT` of an empty standalone node, which then joins.'),
    discard_strong_keys: z
      .boolean()
      .optional()
      .describe('Required if that node has strong keys, which it then sets aside.'),
  }),
  z.strictObject({ id: z.string(), weight: z.int().min(0).max(MAX_WEIGHT) }),
  z.strictObject({
    id: z.string().describe('A standby.'),
    replaces: z.string().describe('The dead member whose place and weight the standby takes.'),
  }),
]);

export const RebalanceRequest = z.strictObject({
  rate: z
    .int()
    .min(MIGRATION_RATE_MIN)
    .max(MIGRATION_RATE_MAX)
    .optional()
    .describe('The rate limit of migrations, in bytes per second.'),
  threshold: z
    .int()
    .min(1)
    .max(1000)
    .optional()
    .describe('How far a node may exceed its fair share, in percent.'),
});

export const SettingsRequest = z.strictObject({
  settings: z
    .record(
      z.string().max(MAX_SETTING_NAME),
      z.union([z.string().max(MAX_SETTING_TEXT), z.number(), z.null()]),
    )
    .describe('Values by name, as in flags. Null returns to the configured value.'),
  node: z.string().max(64).optional().describe('The only node to change. By default, all members.'),
});

export const RecoverRequest = z.strictObject({
  lost: z.array(z.string()).optional().describe('The members to remove without a majority.'),
});

export const RaiseVersionRequest = z.strictObject({
  version: z
    .int()
    .min(FIRST_CLUSTER_VERSION)
    .max(MAX_CLUSTER_VERSION)
    .optional()
    .describe('By default, the highest that any member supports.'),
});

export const ReplicasRequest = z.strictObject({
  replicas: z.int().min(1).max(MAX_REPLICAS).describe('The copies of each key, in total.'),
});

export const MasterLeaseRequest = z.strictObject({
  lease_ms: z
    .int()
    .min(MIN_MASTER_LEASE_MS)
    .max(MAX_MASTER_LEASE_MS)
    .describe('How long a master may edit without hearing from a majority.'),
});

export const UnshardRequest = z.strictObject({
  databases: z
    .array(z.int().min(0).lt(DATABASES))
    .min(1)
    .max(DATABASES)
    .describe('One that is already as requested stays unchanged.'),
});

export const FollowRequest = UnshardRequest.extend({ remote: z.string() });

const shard = z.int().min(0);

export const ResetShardRequest = z.strictObject({
  shard: z.union([shard, z.literal('all')]).describe('`all`: the shards without a majority.'),
  confirm: z.array(shard).optional().describe('Exactly the selected shards.'),
});

export const SplitRequest = z.strictObject({
  split: z
    .string()
    .min(1)
    .describe(`The first key of the new range, at most ${MAX_SPLIT_BYTES} bytes.`),
});
