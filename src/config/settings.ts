/**
 * The settings table, which drives help, validation, defaults and display. A setting has one name
 * everywhere: `max-value` is the flag `--max-value`, the variable `ORLOP_MAX_VALUE` and the file
 * key `max-value`.
 */
import { formatDurationExactly } from '../base/durations.js';
import { formatSizeExactly, GIB, MIB } from '../base/sizes.js';
import { DEFAULT_MAX_WORK, MAX_MAX_WORK, MIN_MAX_WORK } from '../base/workBudget.js';
import { clusterSettings } from './clusterSettings.js';
import {
  ARENAS_MAX,
  CROSS_SLOT_POLICIES,
  DISK_FULL_POLICIES,
  FSYNC_POLICIES,
  ITEM_BYTES,
  LISTENERS,
  LOG_FORMATS,
  LOG_LEVELS,
  MAX_CONNECTIONS,
  POLICIES,
} from './config.js';
import { discoverySettings } from './discoverySettings.js';
import {
  booleanField,
  choiceField,
  durationField,
  integerField,
  orNone,
  type Setting,
  showText,
  sizeField,
  textField,
  tierField,
} from './fields.js';
import { KEYSPACE_EVENTS, KEYSPACE_EVENTS_RULE, normalizeEvents } from './keyspaceEvents.js';
import { logOutputSettings } from './logSettings.js';
import { remoteSettings } from './remoteSettings.js';
import { securitySettings } from './securitySettings.js';
import { tlsSettings } from './tlsSettings.js';

const HOUR_MS = 3_600_000;

type Optional = string | undefined;

const ORIGINS_RULE =
  'must be a comma-separated list of origins such as https://app.example.com, without a path';

/** Origins are compared as text, so only the form that browsers send can match. */
function isOrigin(text: string): boolean {
  return /^https?:[^*]+$/.test(text) && URL.canParse(text) && new URL(text).origin === text;
}
const TOKEN = /^[\x21-\x7e]{1,1024}$/;

function protocolPort(protocol: string): Setting<number | undefined> {
  return {
    schema: integerField(0, 65_535),
    defaultValue: () => undefined,
    format: (value) => (value === undefined ? '' : String(value)),
    placeholder: 'number',
    help: `port for ${protocol}, which is off without it; 0 picks a free one`,
  };
}

const network = {
  host: {
    schema: textField(/^[^\s/]{1,255}$/, 'must be a host name or an address'),
    defaultValue: () => '127.0.0.1',
    format: showText,
    placeholder: 'address',
    help: 'address to listen on; anything but loopback requires authentication',
  } satisfies Setting<string>,
  port: {
    schema: integerField(0, 65_535),
    defaultValue: () => 7700,
    format: String,
    placeholder: 'number',
    help: 'port to listen on; 0 picks a free one',
  } satisfies Setting<number>,
  'grpc-port': protocolPort('gRPC'),
  'thrift-port': protocolPort('Thrift'),
  'resp-port': protocolPort('the Redis protocol'),
  'resp-cluster-port': protocolPort('redirecting Redis Cluster clients'),
  'resp-cross-slot': {
    schema: choiceField(CROSS_SLOT_POLICIES),
    defaultValue: () => 'split',
    format: String,
    placeholder: 'policy',
    help: 'for an MSET or a transaction on several slots of a cluster: split, or refuse',
    isDynamic: true,
  } satisfies Setting<(typeof CROSS_SLOT_POLICIES)[number]>,
  threads: {
    schema: integerField(0, 63),
    defaultValue: (plan) => plan.threads,
    format: String,
    placeholder: 'number',
    help: 'I/O threads; 0 serves on the main thread',
  } satisfies Setting<number>,
  listener: {
    schema: choiceField(LISTENERS),
    defaultValue: () => 'auto',
    format: String,
    placeholder: 'kind',
    help: 'WebSocket implementation: native (uWebSockets.js), portable (Node) or auto',
  } satisfies Setting<(typeof LISTENERS)[number]>,
};

const store = {
  memory: {
    schema: sizeField(MIB, 512 * GIB),
    defaultValue: (plan) => plan.memoryBytes,
    format: formatSizeExactly,
    placeholder: 'size',
    help: 'memory for items; by default a quarter of the available memory, at most 1gb',
  } satisfies Setting<number>,
  arenas: {
    schema: integerField(0, ARENAS_MAX),
    defaultValue: () => 0,
    format: String,
    placeholder: 'number',
    help: 'number of arenas (each under 4gb) to divide memory into; 0 uses as few as possible',
  } satisfies Setting<number>,
  'item-size': {
    schema: sizeField(ITEM_BYTES.min, ITEM_BYTES.max),
    defaultValue: () => ITEM_BYTES.default,
    format: formatSizeExactly,
    placeholder: 'size',
    help: 'typical size of a key and its value plus 35 bytes, which sizes the hash table',
  } satisfies Setting<number>,
  policy: {
    schema: choiceField(POLICIES),
    defaultValue: () => 's3fifo',
    format: String,
    placeholder: 'name',
    help: `eviction policy: ${POLICIES.join(', ')}`,
  } satisfies Setting<(typeof POLICIES)[number]>,
  promotion: {
    schema: integerField(1, 3),
    defaultValue: () => 1,
    format: String,
    placeholder: 'reads',
    help: 'reads after which s3fifo promotes an item to its main pool',
  } satisfies Setting<number>,
  'hit-ratio-curve': {
    schema: booleanField(),
    defaultValue: (plan) => plan.hasHitRatioCurve,
    format: String,
    placeholder: 'boolean',
    help: 'estimate the hit ratio at other memory sizes, which takes up to 8mb',
  } satisfies Setting<boolean>,
  quota: {
    schema: orNone(textField(/\S/, 'must be a list such as 1=256mb,2=512mb:noeviction')),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'quotas',
    help: 'memory reserved for databases, as DATABASE=SIZE[:noeviction|:volatile],…',
    isRepeatable: true,
    isDynamic: true,
  } satisfies Setting<string | undefined>,
  'max-value': {
    schema: sizeField(1024, 512 * MIB),
    defaultValue: (plan) => plan.maxValueBytes,
    format: formatSizeExactly,
    placeholder: 'size',
    help: 'maximum value size',
  } satisfies Setting<number>,
};

const data = {
  'data-dir': {
    schema: textField(/\S/, 'must be a directory path'),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'directory',
    help: 'directory of the data log; without it, nothing is persisted',
  } satisfies Setting<Optional>,
  fsync: {
    schema: choiceField(FSYNC_POLICIES),
    defaultValue: () => 'everysec',
    format: String,
    placeholder: 'when',
    help: `when writes are synced to disk: ${FSYNC_POLICIES.join(', ')}`,
    isDynamic: true,
  } satisfies Setting<(typeof FSYNC_POLICIES)[number]>,
  'on-disk-full': {
    schema: choiceField(DISK_FULL_POLICIES),
    defaultValue: () => 'refuse',
    format: String,
    placeholder: 'action',
    help: 'on a full disk: refuse writes, or continue in memory and discard the data log',
  } satisfies Setting<(typeof DISK_FULL_POLICIES)[number]>,
  'data-file-size': {
    schema: sizeField(MIB, GIB),
    defaultValue: () => 64 * MIB,
    format: formatSizeExactly,
    placeholder: 'size',
    help: 'size at which a data log file is rotated',
  } satisfies Setting<number>,
  'data-key-file': {
    schema: textField(/\S/, 'must be a file path'),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'file',
    help: 'key file for encrypting the data directory; the first key encrypts new data',
  } satisfies Setting<Optional>,
  tier: {
    schema: tierField(16 * MIB, 64 * 1024 * GIB),
    defaultValue: () => undefined,
    format: (bytes) => (bytes === undefined ? '' : `ssd:${formatSizeExactly(bytes)}`),
    placeholder: 'ssd:size',
    help: 'keep evicted values of 256 bytes or more readable on disk, up to this size',
  } satisfies Setting<number | undefined>,
};

const access = {
  'auth-token': {
    schema: textField(TOKEN, 'must be 1 to 1024 visible ASCII characters'),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'token',
    help: 'token of an administrator; prefer ORLOP_AUTH_TOKEN',
    secret: true,
  } satisfies Setting<Optional>,
  'auth-token-file': {
    schema: textField(/\S/, 'must be a file path'),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'file',
    help: 'file containing the auth token',
  } satisfies Setting<Optional>,
  'cors-origins': {
    schema: orNone(
      textField(/./, ORIGINS_RULE).refine((it) => it.split(',').every(isOrigin), ORIGINS_RULE),
    ),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'origins',
    help: 'web origins that may use the REST API, such as https://app.example.com,…',
    isDynamic: true,
  } satisfies Setting<Optional>,
};

const limits = {
  'max-connections': {
    schema: integerField(1, MAX_CONNECTIONS),
    defaultValue: () => 16_384,
    format: String,
    placeholder: 'number',
    help: 'maximum number of open client connections',
    isDynamic: true,
  } satisfies Setting<number>,
  'strong-memory': {
    schema: sizeField(MIB, GIB),
    defaultValue: (plan) => plan.strongMemoryBytes,
    format: formatSizeExactly,
    placeholder: 'size',
    help: 'memory for strong keys and locks, divided among the shards; besides --memory',
  } satisfies Setting<number>,
  'max-work': {
    schema: integerField(MIN_MAX_WORK, MAX_MAX_WORK),
    defaultValue: () => DEFAULT_MAX_WORK,
    format: String,
    placeholder: 'units',
    help: 'work that one request may do; a unit is about a microsecond of CPU time',
    isDynamic: true,
  } satisfies Setting<number>,
  'max-pipelined': {
    schema: sizeField(MIB, 4 * GIB),
    defaultValue: (plan) => plan.maxPipelinedBytes,
    format: formatSizeExactly,
    placeholder: 'size',
    help: "maximum size of a connection's queued requests",
  } satisfies Setting<number>,
  'max-backpressure': {
    schema: sizeField(MIB, 4 * GIB),
    defaultValue: (plan) => plan.maxBackpressureBytes,
    format: formatSizeExactly,
    placeholder: 'size',
    help: "maximum size of a connection's unread responses before it is paused",
  } satisfies Setting<number>,
  'frame-timeout': {
    schema: durationField(100, HOUR_MS),
    defaultValue: () => 30_000,
    format: formatDurationExactly,
    placeholder: 'time',
    help: 'how long a partially received frame may take to complete',
  } satisfies Setting<number>,
  'http-idle-timeout': {
    schema: durationField(100, 24 * HOUR_MS),
    // A load balancer must close an idle connection first, or it may send a request on one that is
    // closing, and reply 502. Those of AWS keep it for 60 s by default, and those of Google 600 s.
    defaultValue: () => 620_000,
    format: formatDurationExactly,
    placeholder: 'time',
    help: "how long an idle HTTP connection stays open; keep it above a load balancer's",
  } satisfies Setting<number>,
  'thread-timeout': {
    schema: durationField(1000, HOUR_MS),
    defaultValue: () => 15_000,
    format: formatDurationExactly,
    placeholder: 'time',
    help: 'how long an I/O thread may be unresponsive before the node reports it as stuck',
  } satisfies Setting<number>,
  'drain-timeout': {
    schema: durationField(0, HOUR_MS),
    defaultValue: () => 5_000,
    format: formatDurationExactly,
    placeholder: 'time',
    help: 'how long shutdown waits for in-flight requests',
  } satisfies Setting<number>,
  'slowlog-threshold': {
    schema: durationField(0, HOUR_MS),
    defaultValue: () => 10,
    format: formatDurationExactly,
    placeholder: 'time',
    help: 'requests that take at least this long enter the slow log',
    isDynamic: true,
  } satisfies Setting<number>,
  'notify-keyspace-events': {
    schema: textField(KEYSPACE_EVENTS, KEYSPACE_EVENTS_RULE).transform(normalizeEvents),
    defaultValue: () => '',
    format: String,
    placeholder: 'letters',
    help: 'the keyspace events to publish, as in Redis: Ex for expired keys, KEA for all',
    isDynamic: true,
  } satisfies Setting<string>,
};

const log = {
  'log-level': {
    schema: choiceField(LOG_LEVELS),
    defaultValue: () => 'info',
    format: String,
    placeholder: 'level',
    help: `log level: ${LOG_LEVELS.join(', ')}`,
    isDynamic: true,
  } satisfies Setting<(typeof LOG_LEVELS)[number]>,
  'log-format': {
    schema: choiceField(LOG_FORMATS),
    defaultValue: () => 'auto',
    format: String,
    placeholder: 'format',
    help: 'format on standard output: auto (text on a terminal, otherwise json), json or text',
  } satisfies Setting<(typeof LOG_FORMATS)[number]>,
};

/** All settings by topic and name, in the order of the help and of the configuration guide. */
const TOPICS = {
  Network: network,
  'Memory and eviction': store,
  Persistence: data,
  TLS: tlsSettings,
  'Access control': { ...access, ...securitySettings },
  Cluster: clusterSettings,
  'Remote clusters': remoteSettings,
  Discovery: discoverySettings,
  'Limits and timeouts': limits,
  Logging: { ...log, ...logOutputSettings },
};

type Topic = (typeof TOPICS)[keyof typeof TOPICS];
type NamesIn<Rows> = Rows extends unknown ? keyof Rows : never;
type ValueIn<Rows, Name extends string> =
  Rows extends Record<Name, Setting<infer Value>> ? Value : never;

/** The name of a setting, as in flags and files: `max-value`. */
export type SettingName = NamesIn<Topic>;

/** The validated value of every setting. */
export type Values = { [Name in SettingName]: ValueIn<Topic, Name> };

export const SETTING_TOPICS = Object.entries(TOPICS).map(([title, rows]) => ({
  title,
  names: Object.keys(rows) as SettingName[],
}));

export const SETTING_NAMES = SETTING_TOPICS.flatMap(({ names }) => names);

const SETTINGS: Record<SettingName, Setting<unknown>> = Object.assign({}, ...Object.values(TOPICS));

/** Looks up a setting, erasing its value type. */
export function getSetting(name: SettingName): Setting<unknown> {
  return SETTINGS[name];
}
