/**
 * The JSON bodies of responses, under their names in `/openapi.json`. The types of the documents
 * are derived from them. The server does not run these schemas, and loads this file only for the
 * OpenAPI document. A test validates real responses against them.
 */
import { z } from 'zod';
import { COLLECTION_TYPES } from '../collections.js';
import { KEY_TYPES } from '../keyTypes.js';
import { REMOTE_STATES } from '../remoteStates.js';
import { VALUE_ENCODINGS } from '../typedValue.js';
import { CURVE_STATES } from './hitRatioCurve.js';
import { WAIT_CAUSES, type WaitCause } from './waitCauses.js';

type DeepReadonly<T> = T extends object ? { readonly [Key in keyof T]: DeepReadonly<T[Key]> } : T;

/** The type of the documents that a schema describes. */
export type DocumentOf<Schema> = DeepReadonly<z.output<Schema>>;

const int = z.int();
const number = z.number();
const string = z.string();
const strings = z.array(string);
const version = string.describe('An unsigned 64-bit integer in decimal.');
const ttlMs = int.optional().describe('The remaining TTL; absent without expiry.');
const base64 = string.meta({ contentEncoding: 'base64' });
const typeName = string.optional().describe('For `protobuf` and `custom`.');
const ENCODED = {
  base64,
  encoding: z.enum(VALUE_ENCODINGS).optional().describe('Of `base64`; absent for bytes.'),
  type_name: typeName,
};

type Words<Text> = Text extends `${infer First} ${infer Rest}`
  ? First | Words<Rest>
  : Text & string;

/** Fields of one type, given as names separated by spaces. */
function fields<Type extends z.ZodType, Names extends string>(type: Type, names: Names) {
  const entries = names.split(' ').map((name) => [name, type]);
  return Object.fromEntries(entries) as Record<Words<Names>, Type>;
}

const counts = <Names extends string>(names: Names) => z.object(fields(int, names));
const listOf = <Shape extends z.ZodRawShape>(shape: Shape) => z.array(z.object(shape));

export const Problem = z
  .object({
    type: string.describe('`urn:orlop:problem:` and the code.'),
    title: string,
    status: int,
    detail: string.describe('For people; the wording may change.'),
    code: string.describe('Stable, such as `VERSION_MISMATCH`.'),
    percent: int.optional().describe('With `LOADING`: the part of the data log that is loaded.'),
  })
  .describe('Problem details (RFC 9457).');

export const Value = z.union([
  z.object({ encoding: z.literal('text'), data: string }),
  z.object({ encoding: z.literal('json'), data: z.unknown() }),
  z.object({
    encoding: z.enum(VALUE_ENCODINGS).exclude(['text', 'json']),
    base64,
    type_name: typeName,
  }),
]);

export const BatchResponse = z.object({
  results: listOf({
    code: string.describe('`OK`, or the code of a problem, such as `NOT_FOUND`.'),
    detail: string.optional().describe('Unless the code is `OK`.'),
    value: Value.optional(),
    version: version.optional(),
    ttl_ms: ttlMs,
  }).describe('One for each item, in their order.'),
});

export const Counter = z.object({
  value: string.describe('A signed 64-bit integer in decimal.'),
  version,
  ttl_ms: ttlMs,
});

const KEY = {
  key: string.describe('Has U+FFFD in place of invalid UTF-8.'),
  key_base64: base64.optional().describe('The bytes of a key that is not UTF-8.'),
};

const KEY_DETAILS = z.object({
  type: z.enum(KEY_TYPES),
  encoding: z.enum(VALUE_ENCODINGS).optional().describe('Of a string.'),
  bytes: int.describe('The stored size of the value.'),
  memory_bytes: int.describe('The memory that one copy of the item takes.'),
  ttl_ms: int.nullable(),
  on_disk: z.literal(true).optional().describe('The value is in the disk tier.'),
});

const SCAN_STATE = {
  cursor: string.nullable().describe('Null after the last page.'),
  progress: number.describe('The part of the scan that is done, from 0 to 1.'),
  restarted: z.literal(true).optional().describe('The cluster changed, so this is the first page.'),
};

export const KeyPage = z.object({
  keys: listOf({ ...KEY, ...KEY_DETAILS.partial().shape }).describe(
    'May be empty before the scan is complete. The other fields need `details`.',
  ),
  ...SCAN_STATE,
});

const KEY_TOTALS = fields(int, 'count memory_bytes');

export const PrefixPage = z.object({
  prefixes: listOf({ prefix: string, ...KEY_TOTALS }).describe('Those with the most memory.'),
  other: z.object(KEY_TOTALS).describe('The keys of the prefixes that are not listed.'),
  leaves: z.object(KEY_TOTALS).describe('The keys without a further separator.'),
  examples: z.array(KEY_DETAILS.extend(KEY)).describe('Some of the leaves.'),
  counted: int.describe('The keys that were seen. In a sample, the other figures are estimates.'),
  ...SCAN_STATE,
});

export const StrongKeyPage = z.object({
  keys: listOf({ ...KEY, type: z.enum(VALUE_ENCODINGS), bytes: int, version, ttl_ms: ttlMs }),
  cursor: string.nullable().describe('Null after the last page.'),
});

export const LockLease = z.object({
  token: version.describe('The fencing token: an unsigned 64-bit integer in decimal.'),
  ttl_ms: int.describe('The lease. Count it from before the request was sent.'),
});

export const LockPage = z.object({
  locks: listOf({
    ...KEY,
    holder: string.describe('The name of its client and an id; empty for a plain value.'),
    token: version.describe('The fencing token, in decimal.'),
    ttl_ms: ttlMs,
    waiters: strings.describe('The first 100, in the order in which they will get the lock.'),
    waiter_count: int,
  }),
  cursor: string.nullable().describe('Null after the last page.'),
});

export const KeyMeta = z.object({
  type: z.enum([...VALUE_ENCODINGS, ...COLLECTION_TYPES, 'siblings', 'tagged']),
  tags: strings.optional().describe('Of a tagged entry.'),
  invalidated_tags: strings.optional().describe('Clients get a miss unless this is empty.'),
  unchecked_tags: strings.optional().describe('The tags whose keys could not be read.'),
  length: int.optional().describe('The number of elements of a collection.'),
  type_name: typeName,
  bytes: int,
  uncompressed_bytes: int.optional().describe('The size of the data of a compressed value.'),
  version,
  ttl_ms: int.nullable(),
  slot: int,
  owners: strings,
  durable: z.literal(true).optional().describe('Present if the database is durable.'),
});

const textOrBase64 = z.union([string, z.object({ base64 })]);

export const CollectionPage = z.object({
  type: z.enum(COLLECTION_TYPES),
  length: int.describe('The number of elements in the whole collection.'),
  elements: listOf({
    field: textOrBase64.optional().describe('In a hash.'),
    value: textOrBase64.describe(
      "The value of a field, an element of a list, a member, or the id of a stream's entry.",
    ),
    fields: listOf({ field: textOrBase64, value: textOrBase64 })
      .optional()
      .describe('In a stream. A field may repeat.'),
    score: string.optional().describe('In a sorted set: a number, `inf` or `-inf`.'),
    expiry_ms: int.optional().describe('Of a field that expires: the Unix time in ms.'),
  }),
});

export const GroupPage = z.object({
  length: int.describe('The number of groups of the stream.'),
  groups: listOf({
    name: textOrBase64,
    consumers: int,
    pending: int.describe('The entries that were delivered and are not acknowledged.'),
    lag: int.describe('The entries of the stream that have not been delivered to the group.'),
    last_delivered_id: string,
  }),
});

export const PendingPage = z.object({
  length: int.describe('The number of pending entries of the group.'),
  entries: listOf({
    id: string,
    consumer: textOrBase64,
    idle_ms: number.describe('The time since the last delivery.'),
    deliveries: number,
  }),
});

export const Siblings = z.object({
  context: string.describe('Pass it to a write that replaces these siblings.'),
  siblings: z.array(
    z.union([z.object({ text: string }), z.object({ json: z.unknown() }), z.object(ENCODED)]),
  ),
});

export const TransactionResponse = z.object({
  succeeded: z.boolean().describe('Whether all comparisons held.'),
  results: listOf({
    ok: z.boolean().describe('False if the key did not exist.'),
    value: z.unknown().optional(),
    ...ENCODED,
    base64: base64.optional(),
    version: version.optional(),
    ttl_ms: ttlMs,
  }),
});

export const Health = z.object({ status: z.literal('ok') });

const keyId = string
  .optional()
  .describe('The id of the API key that the client has logged in with.');

export const WhoAmI = z.object({
  // Null if the node has no authentication, or the client used the auth token.
  user: string.nullable(),
  key_id: keyId,
  roles: strings,
  operations: strings.describe('The operations that the client may use for at least some keys.'),
  readable: listOf({ prefix: string, databases: z.array(int) })
    .optional()
    .describe('The keys that the client may read. Absent if it may read all.'),
  node: string,
  // Null on a standalone node.
  cluster: string.nullable(),
  version: string,
});

const PROTOCOL = z.enum(['websocket', 'http', 'grpc', 'thrift', 'resp']);
const DATABASES = z
  .array(counts('database keys bytes quota_bytes evicted refused').extend({ mode: string }))
  .describe('Database 0, and the others that are in use or have a quota.');

const CURVE = z.object({
  state: z.enum(CURVE_STATES),
  summary: string,
  ...fields(int, 'memory_bytes window_ms sampled_reads'),
  reads_per_second: number,
  points: z
    .array(z.object({ memory_factor: number, memory_bytes: int, hit_ratio: number }))
    .describe('The hit ratio at half, the same, twice and four times the memory, if it is known.'),
});

export const Stats = z.object({
  server: z.object({ version: string, node: string, pid: int, uptime_ms: number }),
  settings: z.object({
    ...fields(string, 'listener policy'),
    ...fields(int, 'threads memory_bytes max_value_bytes'),
  }),
  items: z.object({
    ...fields(int, 'count tombstones bytes added removed expired relocated'),
    evicted: counts('policy chain forced'),
  }),
  requests: counts('total reads writes errors refused total_us p50_us p99_us p999_us').describe(
    'The requests of clients that arrived at this node. The times are of reads and writes.',
  ),
  reads: z.object({ hits: int, misses: int, hit_ratio: number }),
  commands: z
    .array(
      counts('calls hit miss ok error refused canceled total_us p50_us p99_us p999_us').extend({
        protocol: PROTOCOL,
        command: string,
        access: z.enum(['read', 'write', 'none']),
      }),
    )
    .describe('The requests of clients, for each command that has had any.'),
  keys: z.object({
    count: int,
    keyspace_share: number.describe('The share of all partitions that the node holds, up to 1.'),
  }),
  memory: z.object({
    ...fields(int, 'store_bytes used_bytes data_bytes min_store_bytes resident_bytes'),
    bytes: counts('items large trees stubs table ghost overhead garbage slack free').describe(
      'By use; the sum is `store_bytes`.',
    ),
  }),
  hit_ratio_curve: CURVE,
  cpu: z.object(fields(number, 'user_seconds system_seconds')),
  recent: z
    .object({
      ...fields(number, 'requests_per_second errors_per_second refused_per_second cpu_percent'),
      ...fields(number, 'lag_ms p50_us p99_us p999_us'),
    })
    .optional()
    .describe('Rates over two seconds, and percentiles over a minute.'),
  disk: counts('size_bytes free_bytes reserved_bytes').optional(),
  arenas: z.array(counts('items bytes used_bytes')),
  databases: DATABASES,
  segments: counts('total free small main overflow pages stubs nodes bytes reclaimed'),
  busy: int,
  connections: counts(
    'open peer_links opened closed rejected frames_in messages_out bytes_in bytes_out',
  ),
  http: counts('ok redirected client_errors server_errors'),
  batches: counts('executed memory_waits'),
  tier: counts(
    'items bytes demotions requested held promoted dropped hits lost failed reads',
  ).optional(),
  log: z
    .object({
      ...fields(string, 'fsync state'),
      ...fields(number, 'sync_ms sync_ms_max'),
      ...fields(int, 'records bytes group_commits syncs files log_bytes pending_bytes'),
      ...fields(int, 'disk_full_count compactions compacted_bytes dropped_bytes'),
    })
    .optional(),
  incomplete: string.optional().describe('Why the node may lack keys.'),
  cluster: z
    .object({
      hit_ratio_curve: CURVE,
      nodes: z.array(z.object({ id: string, hit_ratio_curve: CURVE })),
      unreachable: z.array(string),
    })
    .optional()
    .describe('Only with `scope=cluster`.'),
});

function byNode<Shape extends z.ZodRawShape>(shape: Shape) {
  return z.object({
    now_ms: number,
    nodes: listOf({ node: string, ...shape }),
    unreachable: strings.describe('The members that did not respond.'),
  });
}

const SAMPLED_KEY = {
  ...KEY,
  database: z.int().optional().describe('Absent for database 0.'),
  strong: z.literal(true).optional().describe('The key is in the strong keyspace.'),
  key_truncated: z.literal(true).optional().describe('The key is longer than 256 bytes.'),
};

export const History = byNode({
  interval_ms: int,
  samples: listOf({
    // `time_ms` is a multiple of `interval_ms`, so that the samples of different nodes line up.
    ...fields(number, 'time_ms requests reads writes errors refused hits misses'),
    // `replicated` counts the writes that other nodes have sent. 100 percent is one core.
    ...fields(number, 'replicated evictions rejected_connections cpu_percent'),
    // Over the last minute; null without requests.
    ...fields(number.nullable(), 'p50_us p99_us p999_us'),
    // As under `memory` in the statistics.
    ...fields(number, 'store_bytes used_bytes items_bytes large_bytes trees_bytes stubs_bytes'),
    ...fields(number, 'table_bytes ghost_bytes overhead_bytes garbage_bytes slack_bytes'),
    free_bytes: number,
    // Null without a data directory.
    ...fields(number.nullable(), 'log_bytes disk_size_bytes disk_free_bytes'),
    ...fields(number, 'keys keyspace_share clients peer_links lag_ms'),
    stray_keys: number
      .nullable()
      .optional()
      .describe('The `keys` outside that share, around a migration.'),
  }).describe('The oldest first. Operations are per second.'),
});

const hidden = int.optional().describe('The entries left out, whose keys the role may not read.');

export const HotKeys = byNode({
  hidden,
  keys: listOf({ ...SAMPLED_KEY, per_second: number, write_share: number }),
});

export const BigKeys = byNode({
  sampled: int,
  first_copies: int
    .optional()
    .describe('The sampled keys of which it is the first live owner. Their sum has each key once.'),
  complete: z.boolean().optional().describe('With `scan`: whether it has seen all keys.'),
  hidden,
  keys: listOf({ ...SAMPLED_KEY, bytes: int }),
});

export const PrefixReads = byNode({
  enabled: z.boolean().describe('False with `--hit-ratio-curve` off.'),
  window_ms: int,
  hidden,
  prefixes: listOf({
    prefix: string.describe('Empty for the keys that have no other row.'),
    ...fields(int, 'database reads misses'),
    causes: counts('never_stored expired evicted deleted').describe(
      'The misses of a sample of the keys, by their cause.',
    ),
  }),
});

export const SlowLog = byNode({
  threshold_ms: number,
  requests: listOf({
    ...SAMPLED_KEY,
    key: KEY.key.optional(),
    // Counts the slow requests of the node since its start.
    id: int,
    ...fields(number, 'time_ms duration_ms'),
    protocol: PROTOCOL,
    command: string,
    // The slow requests that were answered together with this one, including itself.
    batch: int,
    client: string,
    waited_for: z
      .enum(Object.keys(WAIT_CAUSES) as WaitCause[])
      .optional()
      .describe('The main cause. With `none`, the thread was at work.'),
    other_client: string.optional().describe('The client whose commands it has waited for most.'),
  }),
});

export const LiveRequests = byNode({
  started: z.boolean().describe('The node, or one of its threads, records only from now on.'),
  matched: int.describe('The matching requests since the last poll. The list may be a sample.'),
  requests: listOf({
    ...SAMPLED_KEY,
    key: KEY.key.optional(),
    time_ms: number,
    protocol: PROTOCOL,
    ...fields(string, 'client command'),
    arguments: strings
      .optional()
      .describe(
        'Shortened, with one character for each byte. Absent if the role may not read them.',
      ),
  }),
});

export const Clients = byNode({
  total: int,
  peer_links: int.describe('The connections among `total` that other nodes have opened.'),
  clients: listOf({
    ...fields(string, 'name address'),
    user: string.nullable(),
    key_id: keyId,
    kind: z.enum(['client', 'peer']),
    protocol: PROTOCOL,
    ...fields(number, 'age_ms frames buffered_bytes'),
    resp: string
      .optional()
      .describe('For a connection to the Redis port, its line in CLIENT LIST.'),
  }),
});

export const ApiKeys = byNode({
  since_ms: number.describe('The node knows of no use before this time, such as its start.'),
  total: int.describe('The keys of its users file. The list may lack the least recently used.'),
  keys: listOf({
    id: string,
    last_used_ms: number.nullable().describe('Its latest login or open connection, if any.'),
    connections: int,
  }),
});

export const Databases = byNode({
  keyspace_share: number.describe('The share of all partitions that the node holds, up to 1.'),
  stray_keys: z.array(int).optional().describe('By database, the keys outside that share.'),
  unsharded: z.array(int).describe('The databases of which an owner holds every key.'),
  durable: z.array(int).describe('The databases that lose no acknowledged write.'),
  quota_usage: listOf({ database: int, ratio: number }).describe(
    'The share in use of each quota that refuses writes. It does so above 1.',
  ),
  databases: DATABASES,
});

export const Logs = byNode({
  lines: listOf({
    time_ms: number,
    ...fields(string, 'level message'),
    fields: z.record(string, z.unknown()).describe('As in the log line.'),
  }),
});

export const Settings = byNode({
  settings: listOf({
    ...fields(string, 'name value origin help'),
    dynamic: z.boolean().describe('Whether it can change without a restart.'),
    configured: string.optional().describe('For a value from run time: the one that it overrides.'),
    after_restart: string.optional().describe('Present if a restart would change the value.'),
  }),
});

export const SettingsOutcome = z.object({
  nodes: listOf({
    node: string,
    outcome: z
      .enum(['changed', 'partial', 'refused', 'down', 'unknown'])
      .describe(
        'With `partial`, the node has changed, but gets a part of its memory only by a restart. ' +
          'A node that is `down` was not asked. With `unknown`, it did not respond.',
      ),
    reason: string.optional().describe('Unless the outcome is `changed`.'),
    saved: z.boolean().optional().describe('If it has changed: whether a restart keeps that.'),
  }),
});

export const RestoreSummary = counts('items restored older expired refused').extend({
  skipped: int.optional().describe('With `scope=node` in a cluster: the items of other nodes.'),
  unselected: int.optional().describe('The items that `database` or `prefix` does not select.'),
  strong_restored: int.optional().describe('The strong keys among `restored`.'),
  strong_kept: int
    .optional()
    .describe('The strong keys that were left out, because they now have another value.'),
});

const algorithm = string.describe('`consistent-hashing` or `range`.');
const distribution = z
  .record(string, number)
  .describe('The percentage of all partition replicas, by node.');
const splitting = z
  .object({
    limits: z.object(fields(number, 'bytes requests_per_second')),
    ranges: int,
    ...fields(number, 'largest_bytes hottest_requests_per_second'),
    // Those made by this node since it started, by reason.
    splits: counts('size load'),
  })
  .optional();
const REPLICATION = {
  factor: int.describe('The configured number of replicas.'),
  copies: int.describe('The effective number of replicas.'),
  ...fields(string, 'strategy consistency'),
};

export const ClusterStatus = z.object({
  cluster_name: string,
  cluster_version: int.nullable().describe('Null until the node has joined a cluster.'),
  max_cluster_version: int.nullable().describe('The highest that all members support.'),
  nodes: listOf({
    ...fields(string, 'id host'),
    port: int,
    // `HOST:PORT` for clients, if the member advertises a separate one.
    client_address: string.optional(),
    status: string.describe('`alive`, `suspect`, `dead`, `left` or `unknown`.'),
    role: string.describe('`owner`, `standby`, `leaving`, `joining` or `none`.'),
    zone: string,
    weight: int,
    memory_usage: int.nullable().describe('In bytes; null if the node did not respond.'),
    memory_limit: int.nullable(),
    keys: int.nullable(),
    uptime: int.nullable().describe('In seconds.'),
    version: string.nullable().describe('The release.'),
    max_cluster_version: int.nullable().describe('The highest that it supports, if a member.'),
    requests_per_second: number.nullable(),
    cpu_percent: number.nullable().describe('100 is one core.'),
    lag_seconds: number.nullable().describe('The age of the oldest write that the node lacks.'),
    progress_percent: int.optional().describe('While it catches up or receives partitions.'),
    remaining_seconds: int.optional().describe('An estimate of the time that this still needs.'),
    removal_warning: string.optional().describe('The copies that a removal would lose.'),
  }),
  distinct_keys: int.nullable().describe('Each key counts once. An estimate unless in sync.'),
  partitioning: z.object({
    algorithm,
    distribution,
    splitting,
    unsharded_databases: listOf({
      ...fields(int, 'database slot'),
      owners: strings.describe('The first that is up and in sync is the master.'),
    }).optional(),
  }),
  replication: z.object({
    ...REPLICATION,
    sync_status: string,
    casting_vote: string.optional().describe('The one of two members that can go on alone.'),
    lease_ms: int.optional().describe("The masters' lease, once it has been changed."),
  }),
  shards: listOf({
    shard: int,
    leader: string.nullable(),
    ...fields(strings, 'voters learners'),
    ...fields(int.nullable(), 'term commit_index keys bytes quota_bytes'),
  }),
  // The worst state and the fewest connections of any local node, the queued writes of all, and
  // the longest lag. They do not affect `health`.
  remotes: listOf({
    name: string,
    state: z.enum(REMOTE_STATES),
    ...fields(int, 'nodes connected_nodes lag_records'),
    lag_seconds: number,
    followed_databases: z.array(int).optional().describe('Those that are read-only copies here.'),
  })
    .optional()
    .describe('The clusters that this one replicates with; absent if there are none.'),
  backups: z
    .object({
      last_success: string.optional().describe('The start of the last backup, in ISO 8601.'),
      location: string.optional().describe('Its path or URL, as `orlop restore` takes it.'),
      bytes: int.optional(),
      next: string.describe('When the next is due. It is in the past until that has succeeded.'),
      running_on: string.optional(),
      failing: z.boolean().describe('The reasons are in `health.warnings`.'),
    })
    .optional()
    .describe('Scheduled backups; absent if no node has a target.'),
  health: z.object({
    overall: string.describe('`healthy`, `rebalancing`, `degraded` or `unavailable`.'),
    issues: strings,
    warnings: strings
      .optional()
      .describe('Unsafe or uneven configurations, filling quotas and failing backups, if any.'),
  }),
});

export const Members = z.object({
  ...fields(string, 'cluster self'),
  nodes: listOf({
    ...fields(string, 'id boot_id host zone version state'),
    ...fields(int, 'port gossip_port weight incarnation state_age_ms'),
    suspected_by: string.optional(),
  }),
  seeds: listOf({ address: string, id: string.optional(), endpoints: strings, self: z.boolean() }),
  // Absent until the node has joined a cluster.
  topology: z
    .object({
      cluster: string,
      ...fields(int, 'version replicas'),
      members: listOf({ id: string, weight: int }),
      migrating: z.boolean(),
    })
    .optional(),
});

export const Partitioning = z.object({
  algorithm,
  ...fields(int, 'topology_version epoch partitions copies'),
  migrating: z.boolean(),
  distribution,
  owners: listOf({ from: int, to: int.describe('Inclusive.'), owners: strings }),
  ranges: listOf({
    id: int,
    from: string.describe('The first key, in hex.'),
    ...fields(number.optional(), 'bytes requests_per_second'),
  }).optional(),
  splitting,
  migration: counts('total done stuck bytes items').optional(),
  // In bytes per second, and in percent above a node's fair share.
  rebalance: counts('rate threshold'),
});

export const Replication = z.object({
  ...REPLICATION,
  epoch: int,
  demoted: strings,
  recovering: z.boolean(),
  peers: listOf({
    id: string,
    connected: z.boolean(),
    lag: z.object({ records: int, seconds: number }),
    hints: counts('count bytes'),
    last_repair: z
      .object({ ...fields(int, 'seconds_ago slots repaired'), complete: z.boolean() })
      .optional(),
  }),
  repairs: counts('runs equal slots keys items item_bytes digest_bytes'),
  cleanup: counts('dropped handed_over kept'),
});

export const CommittedChange = z.object({
  topology_version: int,
  migrating: z.boolean(),
  message: string.optional(),
  cluster_version: int.optional().describe('After a raise.'),
  lost_shards: z.array(int).optional().describe('After a recovery: the shards that need a reset.'),
  shards: z.array(int).optional().describe('The shards that were reset.'),
});

export const PendingChange = z.object({ message: string });

export const RebalanceResponse = z.union([
  CommittedChange,
  z.object({ topology_version: int, changes: z.literal(0) }),
  z.object({
    ...fields(int, 'rate threshold'),
    unconfirmed: strings.describe('The nodes that did not confirm the settings.'),
  }),
]);
