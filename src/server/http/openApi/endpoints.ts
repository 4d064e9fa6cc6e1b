/** The description of each row of `HTTP_ROUTES` in `/openapi.json`. */

import { MAX_PAGE_KEYS } from '../../../admin/diagnostics/keyListRequest.js';
import type * as adminRequests from '../../../admin/requestSchemas.js';
import { DATABASES } from '../../../base/databases.js';
import { ROUTING_POLICIES } from '../../../config/config.js';
import { CONSISTENCY_LEVELS } from '../../../protocol/consistencyLevel.js';
import { RESP_MEDIA_TYPE, type RouteId } from '../../../protocol/http/httpRoutes.js';
import type { Parameter } from '../../../protocol/http/openApi.js';
import type * as responses from '../../../protocol/http/responseSchemas.js';
import { KEY_TYPES } from '../../../protocol/keyTypes.js';
import { DEFAULT_SCAN_LIMIT } from '../../../protocol/wire.js';
import { DEFAULT_PAGE_ELEMENTS, MAX_PAGE_ELEMENTS } from '../collections.js';
import type * as requests from '../requestSchemas.js';

type SchemaName = keyof (typeof adminRequests & typeof requests & typeof responses);

/** A JSON body by the name of its schema, or the media types of another body. */
export type Body = SchemaName | readonly string[];

export type Outcome = readonly [description: string, body?: Body | undefined, ...headers: Header[]];
type Header = keyof typeof RESPONSE_HEADERS;

export interface Endpoint {
  readonly summary: string;
  readonly description?: string;
  /** Without those in the path. */
  readonly parameters?: readonly Parameter[];
  readonly body?: Body;
  /** By status. From 400 up, the body is a problem. */
  readonly responses: Readonly<Record<number, Outcome>>;
}

type Endpoints = Readonly<Record<RouteId, Endpoint>>;

export const RESPONSE_HEADERS = {
  etag: 'The version in quotes.',
  location: 'The path of the console.',
  'orlop-missing-shards': 'With `incomplete`: the strong shards that are left out, or `all`.',
  'orlop-session': 'The read-your-writes token, if the request had this header.',
  'orlop-skipped-nodes': 'The owners that were not read. The backup is complete without them.',
  'orlop-ttl-ms': 'The remaining TTL; absent without expiry.',
};

function query(name: string, description: string, schema: Parameter['schema'] = {}): Parameter {
  return { name, in: 'query', description, schema: { type: 'string', ...schema } };
}

function header(name: string, description: string, schema?: Parameter['schema']): Parameter {
  return { ...query(name, description, schema), in: 'header' };
}

const flag = (name: string, description: string) => query(name, description, { type: 'boolean' });

function limit(description: string, maximum = MAX_PAGE_KEYS, usual = DEFAULT_SCAN_LIMIT) {
  return query('limit', description, { type: 'integer', minimum: 1, maximum, default: usual });
}

const PAGE_PARAMETERS = [
  query('offset', 'The position of the first element.', { type: 'integer', minimum: 0 }),
  limit('The most elements on a page.', MAX_PAGE_ELEMENTS, DEFAULT_PAGE_ELEMENTS),
];

const DATABASE = query('database', 'The database of the keys.', {
  type: 'integer',
  minimum: 0,
  maximum: DATABASES - 1,
  default: 0,
});
const CACHE_PARAMETERS = [
  DATABASE,
  header('orlop-level', "The consistency level; by default the cluster's.", {
    enum: CONSISTENCY_LEVELS,
  }),
  header('orlop-routing', "The owner that runs the request; by default the node's setting.", {
    enum: ROUTING_POLICIES,
  }),
  header('orlop-session', 'For read-your-writes: `new`, or the token of an earlier response.'),
];
const IF_MATCH = header('if-match', 'A version in quotes, or `*` for any.');
const LEASE = { ...header('if-match', 'The ETag of the lease.'), required: true };
const IF_ABSENT = header('if-none-match', '`*`: writes only if the key is absent.');
const TTL = 'Milliseconds, or a duration such as `10s`';
const CONTEXT = query('context', 'The context that the siblings were read with.');
const SCOPE = query('scope', 'All members, or only this node.', {
  enum: ['cluster', 'node'],
  default: 'cluster',
});
const NODE_SCOPE = { ...SCOPE, schema: { ...SCOPE.schema, default: 'node' } };
const SINCE = query('since', 'Only later entries; in Unix milliseconds.', { type: 'integer' });

const INSPECT = flag('inspect', 'Counts neither as a hit or miss, nor as an access for eviction.');
const SCAN_PARAMETERS = [
  query('match', 'Only keys that match this glob pattern, as in the Redis command SCAN.'),
  query('prefix', 'Only keys that start with it.'),
  query('exclude', 'Leaves out the keys that start with it.'),
  query('type', 'Only keys of this type.', { enum: KEY_TYPES }),
  limit('The most keys on a page.'),
  query('cursor', 'From the previous page. Any node accepts it.'),
  DATABASE,
];

const VALUE = [
  'text/plain',
  'application/json',
  'application/vnd.msgpack',
  'application/protobuf',
  'application/vnd.orlop.custom',
  'application/octet-stream',
];
const BACKUP = ['application/octet-stream'];

const MISSING: Outcome = ['The key does not exist.'];
const CONDITION_FAILED: Outcome = ['The condition does not hold.'];
const LEASE_LOST: Outcome = ['The key no longer has this lease.'];
const TOO_LARGE: Outcome = ['The body is too large.'];
const NO_SPACE: Outcome = ['There is no space for the value.'];
const WRITTEN: Outcome = ['Written.', undefined, 'etag', 'orlop-ttl-ms'];

/** The routes that the cache and the strong keyspace have in common. */
function keyEndpoints(noun: string, common: readonly Parameter[]) {
  const ifChanged = header('if-none-match', 'Versions in quotes, or `*`, that get a 304.');
  const ttl = query('ttl', `${TTL}; \`keep\` keeps the expiry. Without it, no expiry.`);
  return {
    get: {
      summary: `Read a ${noun}`,
      description: 'The content type tells the encoding of the value.',
      parameters: [IF_MATCH, ifChanged, ...common],
      responses: {
        200: ['The value.', VALUE, 'etag', 'orlop-ttl-ms'],
        304: ['The key has one of the given versions.', undefined, 'etag'],
        404: MISSING,
        406: ['The value cannot be converted to JSON.'],
        412: CONDITION_FAILED,
      },
    },
    set: {
      summary: `Write a ${noun}`,
      description:
        'The body is stored byte for byte. Its content type selects the encoding. ' +
        'Protobuf needs the parameter `messageType`, and a custom value `name`.',
      parameters: [ttl, IF_MATCH, IF_ABSENT, ...common],
      body: VALUE,
      responses: { 204: WRITTEN, 412: CONDITION_FAILED, 413: TOO_LARGE, 507: NO_SPACE },
    },
    delete: {
      summary: `Delete a ${noun}`,
      parameters: [IF_MATCH, ...common],
      responses: { 204: ['Deleted.'], 404: MISSING, 412: CONDITION_FAILED },
    },
  } satisfies Record<string, Endpoint>;
}

function read(summary: string, body: Body, ...parameters: Parameter[]): Endpoint {
  return { summary, parameters, responses: { 200: ['Success.', body] } };
}

function batch(summary: string, body: Body): Endpoint {
  return {
    summary,
    description: 'A batch is not atomic. Each item has its own result, also if it fails.',
    parameters: CACHE_PARAMETERS,
    body,
    responses: { 200: ['The results.', 'BatchResponse'], 413: TOO_LARGE },
  };
}

function change(summary: string, body?: Body, result: Body = 'CommittedChange') {
  return {
    summary,
    ...(body && { body }),
    responses: {
      200: ['Done.', result],
      202: ['The change is in progress.', 'PendingChange'],
      409: ['The change was refused.'],
    },
  } satisfies Endpoint;
}

const KEY = keyEndpoints('key', CACHE_PARAMETERS);
const STRONG_KEY = keyEndpoints('strong key', []);

const KEYS = {
  getKey: {
    ...KEY.get,
    description: `${KEY.get.description} With \`inspect\`, a tagged entry is served unchecked.`,
    parameters: [INSPECT, ...KEY.get.parameters],
  },
  setKey: KEY.set,
  deleteKey: KEY.delete,
  touchKey: {
    summary: 'Change the TTL of a key',
    parameters: [
      { ...query('ttl', `${TTL}, or \`never\`.`), required: true },
      IF_MATCH,
      ...CACHE_PARAMETERS,
    ],
    responses: { 204: WRITTEN, 404: MISSING, 412: CONDITION_FAILED },
  },
  acquireLease: {
    summary: 'Get the value of a key, or the right to load it',
    description: 'For use after a miss. Also needs `read`. A write or delete voids the lease.',
    parameters: CACHE_PARAMETERS,
    body: 'AcquireLeaseRequest',
    responses: {
      200: KEY.get.responses[200],
      201: ['The caller holds the lease, which the ETag names.', undefined, 'etag', 'orlop-ttl-ms'],
      406: KEY.get.responses[406],
      412: ['Another caller holds the lease.'],
    },
  },
  fillLease: {
    summary: 'Store a value in place of a lease',
    description: KEY.set.description,
    parameters: [query('ttl', `${TTL}. Without it, no expiry.`), LEASE, ...CACHE_PARAMETERS],
    body: VALUE,
    responses: { 204: ['Written.'], 412: LEASE_LOST, 413: TOO_LARGE, 507: NO_SPACE },
  },
  renewLease: {
    summary: 'Make a lease last longer',
    parameters: [query('ttl', `${TTL}, from now on. Default: 10 s.`), LEASE, ...CACHE_PARAMETERS],
    responses: { 204: ['Renewed.'], 412: LEASE_LOST },
  },
  releaseLease: {
    summary: 'End a lease without a value',
    parameters: [LEASE, ...CACHE_PARAMETERS],
    responses: { 204: ['Released.'], 412: LEASE_LOST },
  },
  getKeyMeta: {
    summary: 'Describe a key without its value',
    parameters: CACHE_PARAMETERS,
    responses: { 200: ['Success.', 'KeyMeta'], 404: MISSING },
  },
  getCollection: {
    summary: 'List the elements of a hash, list, set, sorted set or stream',
    parameters: [
      ...PAGE_PARAMETERS,
      query('member', 'In place of a page, only the element with this field or member.'),
      query('before', "In place of `offset`, a stream's last entries before this id or `end`."),
      INSPECT,
      ...CACHE_PARAMETERS,
    ],
    responses: {
      200: ['Success.', 'CollectionPage', 'etag'],
      404: MISSING,
      409: ['The key holds no collection.'],
    },
  },
  editCollection: {
    summary: 'Add, change or remove an element of a collection',
    description: 'The first element creates the collection, and it is deleted with its last one.',
    parameters: [header('if-match', 'A version in quotes.'), IF_ABSENT, ...CACHE_PARAMETERS],
    body: 'CollectionEditRequest',
    responses: {
      204: ['Done.'],
      409: ['The key holds another type.'],
      412: CONDITION_FAILED,
      413: TOO_LARGE,
      507: NO_SPACE,
    },
  },
  listGroups: {
    summary: 'List the consumer groups of a stream',
    parameters: [...PAGE_PARAMETERS, ...CACHE_PARAMETERS],
    responses: { 200: ['Success.', 'GroupPage'], 404: MISSING, 409: ['The key holds no stream.'] },
  },
  listPending: {
    summary: 'List the pending entries of a consumer group',
    parameters: [
      query('group', 'The name of the group.'),
      query('group_base64', 'In place of `group`, a name that is not UTF-8.'),
      ...PAGE_PARAMETERS,
      ...CACHE_PARAMETERS,
    ],
    responses: {
      200: ['Success.', 'PendingPage'],
      404: ['The key or the group does not exist.'],
      409: ['The key holds no stream.'],
    },
  },
  scanKeys: read(
    'List one page of the keys of the whole cluster',
    'KeyPage',
    ...SCAN_PARAMETERS,
    flag('details', 'Adds the type, size and TTL of each key.'),
  ),
  countKeys: {
    ...read(
      'Count the keys of the whole cluster and their memory by prefix',
      'PrefixPage',
      ...SCAN_PARAMETERS,
      query('separator', 'One ASCII character, or empty for no prefixes.', { default: ':' }),
      flag('sample', 'Estimates the totals in one request.'),
    ),
    description:
      'A prefix ends with the first separator after `prefix`. Add up the pages for the totals. ' +
      '`limit` applies to the examples.',
  },
  increment: {
    summary: 'Add to a counter',
    description: 'A counter is a text value. Needs the `read` permission too.',
    parameters: CACHE_PARAMETERS,
    body: 'IncrementRequest',
    responses: {
      200: ['The new count.', 'Counter'],
      404: ['With `if_present`: the key does not exist.'],
      409: ['The value is not an integer, or the sum would overflow.'],
    },
  },
  batchGet: batch('Read several keys', 'BatchGetRequest'),
  batchSet: batch('Write several keys', 'BatchSetRequest'),
  batchDelete: batch('Delete several keys', 'BatchDeleteRequest'),
  clear: {
    summary: 'Delete all keys of a database, or of all databases, on all nodes',
    description: 'A role may clear a database whose keys it may all write. Strong keys stay.',
    parameters: CACHE_PARAMETERS,
    body: 'ClearRequest',
    responses: { 204: ['Cleared.'] },
  },
  runCommands: {
    summary: 'Run Redis commands',
    description:
      'Each command needs what it needs on the Redis port. The body is the whole input of a ' +
      'connection in the Redis protocol, such as `PING` and a line break.',
    parameters: [DATABASE],
    body: [RESP_MEDIA_TYPE],
    responses: { 200: ['The replies in RESP2, errors too.', [RESP_MEDIA_TYPE]], 413: TOO_LARGE },
  },
} satisfies Partial<Endpoints>;

const NOT_SIBLINGS: Outcome = ['The key has a plain value, or would have too many siblings.'];

const SIBLINGS = {
  getSiblings: {
    summary: 'Read the concurrent values of a key',
    parameters: [INSPECT, ...CACHE_PARAMETERS],
    responses: { 200: ['The siblings; none if the key is absent.', 'Siblings'], 409: NOT_SIBLINGS },
  },
  putSibling: {
    summary: 'Add a sibling, or replace those of a context',
    parameters: [CONTEXT, query('ttl', `${TTL}.`), ...CACHE_PARAMETERS],
    body: VALUE,
    responses: { 204: ['Written.'], 409: NOT_SIBLINGS, 413: TOO_LARGE, 507: NO_SPACE },
  },
  deleteSiblings: {
    summary: 'Delete the siblings of a context',
    parameters: [{ ...CONTEXT, required: true }, ...CACHE_PARAMETERS],
    responses: { 204: ['Deleted.'], 409: NOT_SIBLINGS },
  },
} satisfies Partial<Endpoints>;

const STRONG_LIST = [
  query('prefix', 'Only names that start with it.'),
  query('match', 'Only names that match this glob pattern.'),
  limit('About the most entries on a page. It may have none before the last one.'),
  query('cursor', 'From the previous page. Any node accepts it.'),
];

const STRONG = {
  getStrongKey: STRONG_KEY.get,
  setStrongKey: STRONG_KEY.set,
  deleteStrongKey: STRONG_KEY.delete,
  scanStrongKeys: read('List one page of the strong keys', 'StrongKeyPage', ...STRONG_LIST),
  listLocks: read('List one page of the held locks', 'LockPage', ...STRONG_LIST),
  acquireLock: {
    summary: 'Acquire a lock',
    description: 'Also needs `read`. It is safe to repeat with the same owner.',
    body: 'AcquireLockRequest',
    responses: {
      200: ['The owner holds the lock.', 'LockLease'],
      412: ['The owner does not hold the lock yet.'],
    },
  },
  renewLock: {
    summary: 'Renew the lease of a lock',
    description: 'Also needs `read`. The token stays the same.',
    body: 'RenewLockRequest',
    responses: { 200: ['Renewed.', 'LockLease'], 412: ['The owner has lost the lock.'] },
  },
  releaseLock: {
    summary: 'Release a lock, or leave its queue',
    body: 'ReleaseLockRequest',
    responses: { 204: ['Released.'], 412: ['The owner neither holds nor awaits the lock.'] },
  },
  transact: {
    summary: 'Run a transaction',
    description: 'Runs `on_success` if all of `compare` hold, otherwise `on_failure`, atomically.',
    body: 'TransactionRequest',
    responses: {
      200: ['One of the branches has run.', 'TransactionResponse'],
      504: ['The transaction may or may not take effect.'],
    },
  },
} satisfies Partial<Endpoints>;

const MONITORING = {
  getLiveness: {
    summary: 'Check that all threads respond',
    responses: { 200: ['Live.', 'Health'], 503: ['An I/O thread is stuck.'] },
  },
  getReadiness: {
    summary: 'Check that the node can serve',
    parameters: [query('exclude', 'A check to skip.', { enum: ['NO_MAJORITY'] })],
    responses: { 200: ['Ready.', 'Health'], 503: ['Not ready; the code says why.'] },
  },
  getMetrics: read('Get the Prometheus metrics', ['text/plain'], NODE_SCOPE),
  getStats: read('Get the statistics of this node', 'Stats', {
    ...NODE_SCOPE,
    description: 'With `cluster`, the hit ratio curves of all nodes are added.',
  }),
  whoAmI: read('Get the user and permissions of the client', 'WhoAmI'),
  getHistory: read('Get recent load', 'History', SCOPE, SINCE),
  getHotKeys: read('List the most used keys', 'HotKeys', SCOPE),
  getBigKeys: read(
    'List the largest keys',
    'BigKeys',
    SCOPE,
    query('scan', 'Any new name. Each request with it continues one scan of all keys.'),
  ),
  getPrefixReads: read('Get the reads and misses of each key prefix', 'PrefixReads', SCOPE),
  getSlowLog: read('List slow requests', 'SlowLog', SCOPE),
  getDatabases: read('Get the usage of each database', 'Databases', SCOPE),
  getLiveRequests: read(
    'List the requests since the last poll',
    'LiveRequests',
    SCOPE,
    query('id', 'Any name for this viewer. The nodes record for 10 seconds after each poll.'),
    query('prefix', 'Only requests for keys that start with it.'),
    query('client', 'Only requests of clients whose name or address contains it.'),
    query('database', 'Only requests for this database.', { type: 'integer' }),
  ),
  getClients: read('List connections', 'Clients', SCOPE),
  getApiKeys: read('Get the last use of each API key', 'ApiKeys', SCOPE),
  getLogs: read('List recent log lines', 'Logs', SCOPE, SINCE),
} satisfies Partial<Endpoints>;

const SETTINGS = {
  getSettings: read('List the settings', 'Settings', SCOPE),
  changeSettings: {
    summary: 'Change settings at run time',
    description: 'Each node applies all of the settings or none. A data directory keeps them.',
    body: 'SettingsRequest',
    responses: {
      200: ['Every node has the settings.', 'SettingsOutcome'],
      207: ['Not every node has the settings.', 'SettingsOutcome'],
      404: ['The node is not a member.'],
      409: ['Every node refused the settings.'],
    },
  },
} satisfies Partial<Endpoints>;

const BACKUPS = {
  backUp: {
    summary: 'Stream a backup of the cluster',
    description: 'If the node aborts, the connection is broken and the backup has no footer.',
    parameters: [
      SCOPE,
      flag('plain', 'Does not encrypt the backup.'),
      flag('incomplete', 'Accepts strong shards without a leader, and a node that may lack keys.'),
    ],
    responses: { 200: ['The backup.', BACKUP, 'orlop-missing-shards', 'orlop-skipped-nodes'] },
  },
  restore: {
    summary: 'Restore a backup',
    parameters: [
      { ...SCOPE, description: 'All items, or only the keys that this node owns.' },
      flag('merge', 'Keeps the versions of the items, so that newer values stay.'),
      query('database', 'Only the keys of this database, and no strong keys.', { type: 'integer' }),
      query('prefix', 'Only the keys that start with it.'),
      flag('overwrite_strong', 'Sets existing strong keys back to their values in the backup.'),
    ],
    body: BACKUP,
    responses: { 200: ['All items were processed.', 'RestoreSummary'] },
  },
} satisfies Partial<Endpoints>;

const CLUSTER = {
  getStatus: read('Get the status and health', 'ClusterStatus'),
  listNodes: read('List the members as this node sees them', 'Members'),
  changeNode: change('Add, reweight or replace a member', 'NodeChangeRequest'),
  removeNode: {
    ...change('Decommission a live member, or remove one that is down'),
    parameters: [flag('force', 'Accepts the loss that `removal_warning` in the status names.')],
  },
  rebalance: {
    ...change('Rebalance the cluster', 'RebalanceRequest', 'RebalanceResponse'),
    description: 'With an empty object, resets each owner to the weight it was started with.',
  },
  recover: {
    ...change('Continue with a surviving minority', 'RecoverRequest'),
    description: 'Loses data if the removed members are still running.',
  },
  resetShard: {
    ...change('Reset strong shards without a majority', 'ResetShardRequest'),
    description: 'Deletes all keys and locks of these shards.',
  },
  raiseVersion: {
    ...change('Raise the cluster version', 'RaiseVersionRequest'),
    description: 'Needs the support of all members. Earlier releases cannot join afterwards.',
  },
  setReplicas: change('Change the number of copies, by a migration', 'ReplicasRequest'),
  setLease: change("Change the length of the masters' lease", 'MasterLeaseRequest'),
  follow: change("Make durable databases read-only copies of a remote cluster's", 'FollowRequest'),
  promote: change('Make databases stop following, and take writes', 'UnshardRequest'),
  unshard: {
    ...change('Make empty databases unsharded', 'UnshardRequest'),
    description: 'Needs all members. The databases refuse writes meanwhile.',
  },
  shard: {
    ...change('Make databases sharded', 'UnshardRequest'),
    description:
      'Needs all members. Unless every member owns every key, the databases must be empty. They ' +
      'refuse writes meanwhile.',
  },
  getPartitioning: read('Get the partition owners', 'Partitioning'),
  splitRange: change('Split a range', 'SplitRequest'),
  getReplication: read('Get lag, hints and repairs', 'Replication'),
} satisfies Partial<Endpoints>;

const FILES = {
  getOpenApi: read('Get this document', ['application/json']),
  getRoot: {
    summary: 'Go to the web console',
    responses: { 302: ['A redirect.', undefined, 'location'] },
  },
  getConsole: read('Get the web console', ['text/html']),
  getConsoleFile: read('Get a file of the web console', ['*/*']),
} satisfies Partial<Endpoints>;

export const ENDPOINTS: Endpoints = {
  ...KEYS,
  ...SIBLINGS,
  ...STRONG,
  ...CLUSTER,
  ...BACKUPS,
  ...MONITORING,
  ...SETTINGS,
  ...FILES,
};

export const TAGS = [
  { name: 'Keys', description: 'Values and counters in the cache.', endpoints: KEYS },
  { name: 'Siblings', description: 'Keys that keep concurrent writes.', endpoints: SIBLINGS },
  { name: 'Strong keys', description: 'Linearizable, and never evicted.', endpoints: STRONG },
  { name: 'Cluster', description: 'Members, partitions and replicas.', endpoints: CLUSTER },
  { name: 'Backups', description: 'Backup and restore.', endpoints: BACKUPS },
  { name: 'Monitoring', description: 'Health, metrics and diagnostics.', endpoints: MONITORING },
  { name: 'Settings', description: 'The settings of running nodes.', endpoints: SETTINGS },
  { name: 'Files', description: 'This document and the web console.', endpoints: FILES },
];
