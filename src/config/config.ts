/** The validated configuration of a node, and the allowed values of its enumerated settings. */
import type { ConsistencyLevel } from '../base/consistencyLevel.js';
import { ALL_DATABASES, type Quota } from '../base/databases.js';
import { maxFrameBytes } from '../base/frameLimit.js';
import type { HostPort } from '../base/hosts.js';

/** Eviction policies. */
export const POLICIES = ['s3fifo', 'lru', 'lfu', 'tinylfu', 'fifo'] as const;
export type Policy = (typeof POLICIES)[number];

/** Maximum number of arenas per store; the arena index must fit in a byte. */
export const ARENAS_MAX = 256;

/** The highest value of `max-connections`. */
export const MAX_CONNECTIONS = 1_000_000;

/** The range of `item-size`. Above it, the table and the ghost take under 0.6 % of memory. */
export const ITEM_BYTES = { min: 32, default: 208, max: 2048 } as const;

/** From most to least verbose. */
export const LOG_LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'silent'] as const;
export type LogLevel = (typeof LOG_LEVELS)[number];

/** `auto` selects text on a terminal and JSON lines otherwise. */
export const LOG_FORMATS = ['auto', 'json', 'text'] as const;
export type LogFormat = (typeof LOG_FORMATS)[number];

export const CROSS_SLOT_POLICIES = ['writes', 'split', 'refuse'] as const;

/** `native` serves WebSockets with uWebSockets.js, `portable` with `ws`; `auto` prefers native. */
export const LISTENERS = ['auto', 'native', 'portable'] as const;
export type ListenerKind = (typeof LISTENERS)[number];

/**
 * The default of `--failure-timeout`. It is also the minimum, so that a node that was paused for
 * less knows that it has not been declared dead, whatever the settings of its peers.
 */
export const FAILURE_TIMEOUT_MS = 2_000;

/** Whether a node that reaches no majority runs writes that depend on the old value. */
export const LOST_MAJORITY_POLICIES = ['refuse', 'continue'] as const;

/** Which copy the reads of plain Redis clients use. */
export const ROUTING_POLICIES = ['master', 'nearest'] as const;

export const READ_POLICIES = ['master', 'local'] as const;

export const RPC_PROTOCOLS = ['grpc', 'thrift', 'resp'] as const;
/** The protocols that have a port of their own, the setting `NAME-port`. */
export const PORT_PROTOCOLS = [...RPC_PROTOCOLS, 'resp-cluster'] as const;
export type PortProtocol = (typeof PORT_PROTOCOLS)[number];
/** Has only the protocols that are on. */
export type ProtocolPorts = { readonly [Name in PortProtocol]?: number };

/**
 * When writes are synced to disk, as with Redis `appendfsync`: before the response, about once a
 * second, or when the operating system decides.
 */
export const FSYNC_POLICIES = ['always', 'everysec', 'never'] as const;
export type FsyncPolicy = (typeof FSYNC_POLICIES)[number];

/** On a full disk, a node rejects writes, or abandons its data log and continues in memory. */
export const DISK_FULL_POLICIES = ['refuse', 'continue'] as const;
export type DiskFullPolicy = (typeof DISK_FULL_POLICIES)[number];

/** Replication strategies: writes go to any owner, to the primary, or to the chain's head. */
export const STRATEGIES = ['multi-master', 'primary-replica', 'chain'] as const;
export type Strategy = (typeof STRATEGIES)[number];

/** Keys are partitioned by hash slot or by ranges of the sorted key space. */
export const PARTITIONERS = ['hash', 'range'] as const;
export type Partitioner = (typeof PARTITIONERS)[number];

/** Where seed nodes come from. */
export const DISCOVERY_PROVIDERS = [
  'static',
  'file',
  'dns',
  'consul',
  'kubernetes',
  'multicast',
] as const;

export interface KubernetesConfig {
  readonly provider: 'kubernetes';
  readonly service: string;
  /** By default the service account's. */
  readonly namespace: string | undefined;
  /** Contains the files `token`, `ca.crt` and `namespace`. */
  readonly accountDir: string;
  /** The StatefulSet whose scale-down decommissions this node. */
  readonly statefulSet?: StatefulSetPod;
}

export interface StatefulSetPod {
  /** Of the StatefulSet. */
  readonly name: string;
  readonly ordinal: number;
}

export interface ConsulConfig {
  readonly provider: 'consul';
  /** The agent's URL, without a trailing slash. */
  readonly url: string;
  readonly service: string;
  readonly token: string | undefined;
  /** The file the token came from, read again for each request. */
  readonly tokenFile: string | undefined;
  readonly caFile: string | undefined;
}

export interface MulticastConfig {
  readonly provider: 'multicast';
  readonly group: Required<HostPort>;
  /** The name or an address of a network interface. */
  readonly interface: string | undefined;
}

/** The seeds of `static`, `file` and `dns` are in `ClusterConfig.join` and `joinFile`. */
export type DiscoveryConfig =
  | { readonly provider: 'static' | 'file' | 'dns' }
  | KubernetesConfig
  | ConsulConfig
  | MulticastConfig;

/** A cluster that this one replicates with. */
export interface RemoteConfig {
  /** Its cluster name. */
  readonly name: string;
  /** Client addresses of some of its nodes. */
  readonly seeds: readonly Required<HostPort>[];
  /** One of its cluster keys; undefined if it has the same keys as this cluster. */
  readonly key: Uint8Array | undefined;
}

export interface ClusterConfig {
  /** False if the node is reachable from other machines but has no cluster key. */
  readonly gossipEnabled: boolean;
  /** Node name; by default derived from the host name and port. */
  readonly name?: string;
  readonly cluster: string;
  /** Seed addresses as `HOST:GOSSIP_PORT`. */
  readonly join: readonly string[];
  /** A file listing further seeds. */
  readonly joinFile?: string;
  /** DNS server for resolving seed names, as `IP` or `IP:PORT`. */
  readonly joinDns?: string;
  /** The provider of seeds. A node that has one never forms a cluster for lack of seeds. */
  readonly discovery?: DiscoveryConfig;
  /** UDP port; by default the client port plus one. */
  readonly gossipPort?: number;
  /** The host and TCP port at which other nodes reach this one. */
  readonly advertise?: HostPort;
  /** The UDP port at which other nodes reach this one, if it is mapped. */
  readonly advertiseGossipPort?: number;
  /** The host and TCP port at which clients reach this node, if not the same as for nodes. */
  readonly advertiseClient?: HostPort;
  /** Failure domain, such as a rack. */
  readonly zone: string;
  /** Share of the data relative to other nodes. */
  readonly weight: number;
  /** The number of nodes that must find each other to bootstrap a cluster without a seed list. */
  readonly bootstrapExpect?: number;
  /** Replication factor. Applies only if this node bootstraps the cluster. */
  readonly replicas: number;
  /** Applies only if this node bootstraps the cluster. */
  readonly strategy: Strategy;
  /** Applies only if this node bootstraps the cluster. */
  readonly partitioner: Partitioner;
  /** The mask of the unsharded databases of a new cluster. Without it, see `defaultUnsharded`. */
  readonly unsharded?: number;
  /** The number of Raft groups. Applies only if this node bootstraps the cluster. */
  readonly strongShards: number;
  /** The cluster version. Applies only if this node bootstraps the cluster, without data. */
  readonly initialVersion: number;
  /** The level of the requests that arrive at this node and name none. */
  readonly consistency: ConsistencyLevel;
  /** The owner that runs the reads and plain writes which arrive at this node. */
  readonly routing: (typeof ROUTING_POLICIES)[number];
  /** How long a node may be silent without being declared dead. */
  readonly failureTimeoutMs: number;
  readonly onLostMajority: (typeof LOST_MAJORITY_POLICIES)[number];
  /** How long a node may be down before it is replaced. */
  readonly replaceAfterMs: number;
  /** Maximum clock skew between nodes. */
  readonly maxSkewMs: number;
  /** Percentage above its fair share at which the status warns of a node. */
  readonly rebalancePercent: number;
  /** Rate limit for incoming partition migration. */
  readonly migrationBytesPerSecond: number;
  /** Size at which a range is split; 0 disables size-based splitting. */
  readonly splitBytes: number;
  /** Request rate at which a hot range may be split; 0 disables load-based splitting. */
  readonly splitRequestsPerSecond: number;
  /** Keyring for traffic between nodes; the first key encrypts. Optional only on loopback. */
  readonly keys?: readonly Uint8Array[];
  /** Whether the node was given a cluster key and a fixed port, and was not told to bootstrap. */
  readonly expectsPeers: boolean;
  /** The file the keys came from, reloaded when it changes. */
  readonly keyFile?: string;
  readonly remotes?: readonly RemoteConfig[];
  /** The file the keys of the remote clusters came from, reloaded when it changes. */
  readonly remoteKeyFile?: string;
}

/** The memory of the whole process, and the node's limits for each kind of queue. */
export interface ProcessBudget {
  /** The largest value for whose passage through all lanes there is memory. */
  readonly maxStoredBytes: number;
  /** The container's limit, or else the machine's memory. */
  readonly limitBytes: number;
  /** The lowest limit that the settings fit in. */
  readonly requiredBytes: number;
  /** Queued requests, and held or unread responses, of all client connections. */
  readonly connectionBytes: number;
  /** Client requests that wait for other nodes. */
  readonly waitingBytes: number;
  /** Forwarded requests that are not sent yet. */
  readonly forwardingBytes: number;
  /** Replicated writes that are not acknowledged yet, for all peers. */
  readonly replicationBytes: number;
  readonly hintBytes: number;
}

/** Whether clients are asked for a certificate, and whether they must have one. */
export const CLIENT_AUTH_MODES = ['none', 'optional', 'required'] as const;
export type ClientAuthMode = (typeof CLIENT_AUTH_MODES)[number];

/** Paths of PEM files, which are reloaded when they change. */
export interface TlsConfig {
  readonly certFile: string;
  readonly keyFile: string;
  /** The authorities that issue client certificates. */
  readonly caFile?: string;
  readonly clientAuth: ClientAuthMode;
}

/** Which JSON Web Tokens are accepted. Exactly one of `keyFile` and `jwksUrl` is set. */
export interface JwtConfig {
  readonly issuer: string;
  readonly audience: string | undefined;
  /** The clients whose tokens need no audience. */
  readonly clientIds: readonly string[];
  readonly algorithms: readonly string[];
  readonly keyFile: string | undefined;
  readonly jwksUrl: string | undefined;
  readonly rolesClaim: string;
}

export interface LogFileConfig {
  readonly path: string;
  /** The size at which the file is rotated. */
  readonly maxBytes: number;
  /** The number of rotated files to keep. */
  readonly keep: number;
}

export interface SyslogConfig extends Required<HostPort> {
  readonly protocol: 'udp' | 'tcp';
}

export interface LokiConfig {
  /** The URL of the push API. */
  readonly url: string;
  readonly tenant: string | undefined;
  readonly user: string | undefined;
  /** The password of `user`, or without one a bearer token. */
  readonly token: string | undefined;
}

/** Where log lines go. At least one output is on. */
export interface LogOutputsConfig {
  readonly stdout: boolean;
  readonly file: LogFileConfig | undefined;
  readonly syslog: SyslogConfig | undefined;
  readonly loki: LokiConfig | undefined;
}

/** Scheduled backups. */
export interface BackupConfig {
  /** A folder, or an S3 URL. */
  readonly target: string;
  /** A cron expression. */
  readonly schedule: string;
  readonly timeZone: string;
  readonly keep: number;
  readonly timeoutMs: number;
}

/** Sources of a value, in order of precedence. */
export const ORIGINS = ['runtime', 'flag', 'environment', 'file', 'default'] as const;

export interface Origin {
  readonly kind: (typeof ORIGINS)[number];
  /** `run time`, `flag --port`, `environment ORLOP_PORT`, `file orlop.yaml` or `default`. */
  readonly label: string;
}

/** A setting's validated value and its origin. */
export interface ResolvedSetting {
  readonly name: string;
  readonly value: unknown;
  readonly origin: Origin;
}

/** The complete, validated configuration of a node. */
export interface Config {
  /** Listen address. Anything but loopback requires authentication. */
  readonly host: string;
  /** Listen port; 0 picks a free one. */
  readonly port: number;
  /** Further ports on the same address, with the same TLS; 0 picks a free one. */
  readonly protocolPorts?: ProtocolPorts;
  readonly respCrossSlot: (typeof CROSS_SLOT_POLICIES)[number];
  readonly respReads: (typeof READ_POLICIES)[number];
  /** Without it, the port serves plain text. */
  readonly tls?: TlsConfig;
  /** Whether the node may listen beyond loopback without `tls`. Default: false. */
  readonly allowPlaintext?: boolean;
  /** Number of I/O threads; 0 serves on the main thread. */
  readonly threads: number;
  /** Memory for items and the hash table. */
  readonly memoryBytes: number;
  /** The quota of the strong keyspace, for all shards together. */
  readonly strongMemoryBytes: number;
  readonly budget: ProcessBudget;
  /** Number of arenas; 0 uses as few as possible. */
  readonly arenas: number;
  readonly policy: Policy;
  /** Reads after which `s3fifo` promotes an item to its main pool. */
  readonly promotion: number;
  /** The expected size of an item, for which the table and the ghost are sized. */
  readonly itemBytes: number;
  /** Whether the hit ratio at other memory sizes is estimated. */
  readonly hasHitRatioCurve: boolean;
  /** At most one for each database. */
  readonly quotas?: readonly Quota[];
  /** Maximum size of a value that a client sends. */
  readonly maxValueBytes: number;
  /** Maximum size of a value from the data log, a peer or a backup. It follows the memory. */
  readonly maxStoredBytes: number;
  /** Directory of the data log. Without it, the cache is not persisted. */
  readonly dataDir?: string;
  /** This and the next three apply only without `dataDir`: see `stateFolder.ts`. */
  readonly stateDir?: string;
  /** False if strong keys and durable databases may end with the process. */
  readonly keepsState: boolean;
  /** Whether the lack of a record of leases means that they have been lost. */
  readonly hasLockGrace: boolean;
  /** Set by a starting node that uses its state folder. The mask says what its log takes. */
  readonly stateFolder?: { readonly path: string; readonly loggedDatabases: number };
  readonly fsync: FsyncPolicy;
  readonly onDiskFull: DiskFullPolicy;
  /** Size at which a data log file is rotated. */
  readonly dataFileBytes: number;
  /** Keys for encryption at rest; the first one encrypts new data. */
  readonly dataKeys?: readonly Uint8Array[];
  /** Disk tier: evicted values stay readable while the data log is within this size. */
  readonly tierBytes?: number;
  /** Without it, this node takes no scheduled backups. */
  readonly backups?: BackupConfig;
  /** The token of one administrator. Without it, users and JWTs, every client is one. */
  readonly authToken?: string;
  readonly usersFile?: string;
  readonly jwt?: JwtConfig;
  readonly firewallFile?: string;
  /** Further connections are rejected once this many are open. */
  readonly maxConnections: number;
  /** The budget of one request, in the units of `base/workBudget.ts`. */
  readonly maxWork: number;
  /** Limit on a connection's requests awaiting execution. */
  readonly maxPipelinedBytes: number;
  /** A connection is closed once its unread responses exceed this size. */
  readonly maxBackpressureBytes: number;
  /** How long a partial frame or an unread reply may make no progress. */
  readonly frameTimeoutMs: number;
  /** How long an HTTP connection stays open between requests. */
  readonly httpIdleTimeoutMs: number;
  /** How long an I/O thread may be unresponsive before it counts as stuck. */
  readonly threadTimeoutMs: number;
  /** How long shutdown waits for in-flight requests. */
  readonly drainMs: number;
  /** Requests that take at least this long enter the slow log. */
  readonly slowlogThresholdMs: number;
  /** The letters of `notify-keyspace-events`. */
  readonly keyspaceEvents: string;
  /** The origins whose pages may use the HTTP API. */
  readonly corsOrigins?: readonly string[] | undefined;
  readonly logLevel: LogLevel;
  readonly logFormat: LogFormat;
  readonly logOutputs: LogOutputsConfig;
  readonly listener: ListenerKind;
  readonly cluster: ClusterConfig;
  /** The settings that this was made from, secrets included. */
  readonly settings: readonly ResolvedSetting[];
  /** The configuration without the settings of `savedSettings.ts`, if there are any. */
  readonly configured?: Config;
}

/** The largest key plus record headers. */
const FEED_MARGIN_BYTES = 66 * 1024;
const MIN_FEED_BYTES = 8 * 1024 * 1024;

/** Size of each lane's change feed ring. */
export function feedBytes(maxValueBytes: number, keysOnly = false): number {
  if (keysOnly) return MIN_FEED_BYTES;
  // The largest record must fit in half the ring, whose size is a power of two.
  const bytes = Math.max(MIN_FEED_BYTES, 2 * (maxValueBytes + FEED_MARGIN_BYTES));
  return 2 ** Math.ceil(Math.log2(bytes));
}

/** The largest value that fits the same ring as one of `valueBytes`. */
export function largestValueOfFeed(valueBytes: number): number {
  return feedBytes(valueBytes) / 2 - FEED_MARGIN_BYTES;
}

/** Size of one thread's inbox, outbox, read notices and feed, rounded up. */
export function laneBytes(maxValueBytes: number, keysOnlyFeed = false): number {
  const batchBytes = 1024 * 1024;
  const pageBytes = 65_536;
  const inboxBytes = batchBytes + maxFrameBytes(maxValueBytes) + pageBytes;
  const outboxBytes = batchBytes + maxValueBytes + 4 * pageBytes;
  const noticeBytes = 2 * pageBytes;
  return inboxBytes + outboxBytes + noticeBytes + feedBytes(maxValueBytes, keysOnlyFeed);
}

/**
 * The unsharded databases of a new cluster whose nodes have these ports. The clients of `resp` take
 * the cluster for one Redis, and so expect any keys to work together. Those of `resp-cluster` know
 * of slots, and expect several masters.
 */
export function defaultUnsharded(
  partitioner: ClusterConfig['partitioner'],
  ports: readonly Partial<Record<'resp' | 'resp-cluster', number | undefined>>[],
): number {
  const has = (name: 'resp' | 'resp-cluster'): boolean =>
    ports.some((it) => it[name] !== undefined);
  return partitioner === 'hash' && has('resp') && !has('resp-cluster') ? ALL_DATABASES : 0;
}
