/**
 * The settings table, which drives help, validation, defaults and display. A setting has one name
 * everywhere: `max-value` is the flag `--max-value`, the variable `ORLOP_MAX_VALUE` and the file
 * key `max-value`.
 */

import { HOUR_MS } from '../base/durations.js';
import { formatSizeExactly, GIB, MIB } from '../base/sizes.js';
import { DEFAULT_MAX_WORK, MAX_MAX_WORK, MIN_MAX_WORK } from '../base/workBudget.js';
import { backupSettings } from './backupSettings.js';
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
  READ_POLICIES,
} from './config.js';
import { discoverySettings } from './discoverySettings.js';
import {
  booleanField,
  checkedText,
  choiceField,
  durationSetting,
  fileSetting,
  integerSetting,
  NONE,
  orNone,
  pathField,
  type Setting,
  setting,
  sizeSetting,
  textField,
  tierField,
} from './fields.js';
import { KEYSPACE_EVENTS, KEYSPACE_EVENTS_RULE, normalizeEvents } from './keyspaceEvents.js';
import { logOutputSettings } from './logSettings.js';
import type { MemoryPlan } from './processBudget.js';
import { remoteSettings } from './remoteSettings.js';
import { securitySettings } from './securitySettings.js';
import { tlsSettings } from './tlsSettings.js';

const ORIGINS_RULE =
  'must be none, or a list of origins such as https://app.example.com, without a path';

/** Origins are compared as text, so only the form that browsers send can match. */
function isOrigin(text: string): boolean {
  return /^https?:[^*]+$/.test(text) && URL.canParse(text) && new URL(text).origin === text;
}

const originsField = checkedText((text) => text.split(/\s*,\s*/).every(isOrigin), ORIGINS_RULE);
const eventsField = textField(KEYSPACE_EVENTS, KEYSPACE_EVENTS_RULE).transform(normalizeEvents);
const quotasField = textField(/\S/, 'must be none, or a list such as 1=256mb,2=512mb:noeviction');
const tokenField = textField(/^[\x21-\x7e]{1,1024}$/, 'must be 1 to 1024 visible ASCII characters');

function protocolPort(protocol: string): Setting<number | undefined> {
  const help = `port for ${protocol}, which is off without it; 0 picks a free one`;
  return integerSetting(0, 65_535, { help });
}

const network = {
  host: setting(textField(/^[^\s/]{1,255}$/, 'must be a host name or an address'), 'address', {
    defaultValue: '127.0.0.1',
    help: 'address to listen on; anything but loopback requires authentication',
  }),
  port: integerSetting(0, 65_535, {
    defaultValue: 7700,
    help: 'port to listen on; 0 picks a free one',
  }),
  'grpc-port': protocolPort('gRPC'),
  'thrift-port': protocolPort('Thrift'),
  'resp-port': protocolPort('the Redis protocol'),
  'resp-cluster-port': protocolPort('redirecting Redis Cluster clients'),
  'resp-cross-slot': setting(choiceField(CROSS_SLOT_POLICIES), 'policy', {
    defaultValue: 'writes',
    help:
      'which transactions and MSETs may span slots: only reads or only plain writes, ' +
      'all (split) or none (refuse)',
    isDynamic: true,
  }),
  'resp-reads': setting(choiceField(READ_POLICIES), 'copy', {
    defaultValue: 'master',
    help: "the copy that --resp-port reads: the master's, or a local one, as after READONLY",
  }),
  threads: integerSetting(0, 63, {
    defaultValue: (plan) => plan.threads,
    help: 'I/O threads; 0 serves on the main thread',
  }),
  listener: setting(choiceField(LISTENERS), 'kind', {
    defaultValue: 'auto',
    help: 'WebSocket implementation: native (uWebSockets.js), portable (Node) or auto',
  }),
};

const store = {
  memory: sizeSetting(MIB, 512 * GIB, {
    defaultValue: (plan) => plan.memoryBytes,
    help: 'memory for items; by default a quarter of memory-limit, at most 1gb',
    isDynamic: true,
  }),
  'memory-limit': sizeSetting(128 * MIB, 65_536 * GIB, {
    defaultValue: (plan) => plan.budget.limitBytes,
    help: 'memory for the whole process; set it if the node cannot see the limit of its container',
  }),
  arenas: integerSetting(0, ARENAS_MAX, {
    defaultValue: 0,
    help: 'number of arenas (each under 4gb) to divide memory into; 0 uses as few as possible',
  }),
  'item-size': sizeSetting(ITEM_BYTES.min, ITEM_BYTES.max, {
    defaultValue: ITEM_BYTES.default,
    help: 'typical size of a key and its value plus 35 bytes, which sizes the hash table',
  }),
  policy: setting(choiceField(POLICIES), 'name', {
    defaultValue: 's3fifo',
    help: `eviction policy: ${POLICIES.join(', ')}`,
  }),
  promotion: integerSetting(1, 3, {
    placeholder: 'reads',
    defaultValue: 1,
    help: 'reads after which s3fifo promotes an item to its main pool',
  }),
  'hit-ratio-curve': setting(booleanField(), 'boolean', {
    defaultValue: (plan) => plan.hasHitRatioCurve,
    help: 'estimate the hit ratio at other memory sizes, which takes up to 8mb',
  }),
  quota: setting(orNone(quotasField), 'quotas', {
    help: 'memory reserved for databases, as DATABASE=SIZE[:noeviction|:volatile],…',
    isRepeatable: true,
    isDynamic: true,
  }),
  'max-value': sizeSetting(1024, 512 * MIB, {
    defaultValue: (plan) => plan.maxValueBytes,
    help: 'maximum size of a value or a collection element that a client writes',
  }),
};

const data = {
  'data-dir': setting(pathField, 'directory', {
    help: 'directory of the data log; without it, the cache is not persisted',
  }),
  'state-dir': setting(pathField, 'directory', {
    help:
      'where strong keys, locks and durable databases are kept without data-dir; ' +
      'by default ~/.local/state/orlop',
  }),
  'keep-state': setting(booleanField(), 'boolean', {
    help:
      'false keeps strong keys and durable databases only in memory, without data-dir; ' +
      'by default true, unless port is 0',
  }),
  'lock-grace': setting(booleanField(), 'boolean', {
    defaultValue: true,
    help: 'false lets a node on loopback or with data-dir grant locks without a record of them',
  }),
  fsync: setting(choiceField(FSYNC_POLICIES), 'when', {
    defaultValue: 'everysec',
    help: `when writes are synced to disk: ${FSYNC_POLICIES.join(', ')}`,
    isDynamic: true,
  }),
  'on-disk-full': setting(choiceField(DISK_FULL_POLICIES), 'action', {
    defaultValue: 'refuse',
    help: 'on a full disk: refuse writes, or continue in memory and discard the data log',
  }),
  'data-file-size': sizeSetting(MIB, GIB, {
    defaultValue: 64 * MIB,
    help: 'size at which a data log file is rotated',
  }),
  'data-key-file': fileSetting(
    'key file for encrypting the data directory; the first key encrypts new data',
  ),
  tier: setting(tierField(16 * MIB, 64 * 1024 * GIB), 'ssd:size', {
    format: (bytes) => `ssd:${formatSizeExactly(bytes)}`,
    help: 'keep evicted values of 256 bytes or more readable on disk, up to this size',
  }),
};

const access = {
  'auth-token': setting(tokenField, 'token', {
    help: 'token of an administrator; prefer ORLOP_AUTH_TOKEN',
    secret: true,
  }),
  'auth-token-file': fileSetting('file containing the auth token'),
  'cors-origins': setting(orNone(originsField), 'origins', {
    help: 'web origins that may use the REST API, such as https://app.example.com,…',
    isRepeatable: true,
    isDynamic: true,
  }),
};

const limits = {
  'max-connections': integerSetting(1, MAX_CONNECTIONS, {
    defaultValue: 16_384,
    help: 'maximum number of open client connections',
    isDynamic: true,
  }),
  'strong-memory': sizeSetting(MIB, GIB, {
    defaultValue: (plan) => plan.strongMemoryBytes,
    help: 'memory for strong keys and locks, divided among the shards; besides --memory',
  }),
  'max-work': integerSetting(MIN_MAX_WORK, MAX_MAX_WORK, {
    placeholder: 'units',
    defaultValue: DEFAULT_MAX_WORK,
    help: 'work that one request may do; a unit is about a microsecond of CPU time',
    isDynamic: true,
  }),
  'max-pipelined': sizeSetting(MIB, 4 * GIB, {
    defaultValue: (plan) => plan.maxPipelinedBytes,
    help: "maximum size of a connection's queued requests, and of a Redis transaction",
  }),
  'max-backpressure': sizeSetting(MIB, 4 * GIB, {
    defaultValue: (plan) => plan.maxBackpressureBytes,
    help: "maximum size of a connection's unread responses before it is paused",
  }),
  'frame-timeout': durationSetting(100, HOUR_MS, {
    defaultValue: 30_000,
    help: 'how long a partial frame or an unread reply may make no progress',
  }),
  'http-idle-timeout': durationSetting(100, 24 * HOUR_MS, {
    // A load balancer must close an idle connection first, or it may send a request on one that is
    // closing, and reply 502. Those of AWS keep it for 60 s by default, and those of Google 600 s.
    defaultValue: 620_000,
    help: "how long an idle HTTP connection stays open; keep it above a load balancer's",
  }),
  'thread-timeout': durationSetting(1000, HOUR_MS, {
    defaultValue: 15_000,
    help: 'how long an I/O thread may be unresponsive until it counts as stuck; a script gets half',
  }),
  'drain-timeout': durationSetting(0, HOUR_MS, {
    defaultValue: 5_000,
    help: 'how long shutdown waits for in-flight requests',
  }),
  'slowlog-threshold': durationSetting(0, HOUR_MS, {
    defaultValue: 10,
    help: 'requests that take at least this long enter the slow log',
    isDynamic: true,
  }),
  'notify-keyspace-events': setting(eventsField, 'letters', {
    defaultValue: '',
    help: 'the keyspace events to publish, as in Redis: Ex for expired keys, KEA for all',
    isDynamic: true,
  }),
};

const log = {
  'log-level': setting(choiceField(LOG_LEVELS), 'level', {
    defaultValue: 'info',
    help: `log level: ${LOG_LEVELS.join(', ')}`,
    isDynamic: true,
  }),
  'log-format': setting(choiceField(LOG_FORMATS), 'format', {
    defaultValue: 'auto',
    help: 'format on standard output: auto (text on a terminal, otherwise json), json or text',
  }),
};

/** All settings by topic and name, in the order of the help and of the configuration guide. */
const TOPICS = {
  Network: network,
  'Memory and eviction': store,
  Persistence: data,
  Backups: backupSettings,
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

/**
 * Whether the absence of a setting turns something off, such as the login or the data log. An empty
 * value must not pass for that. The help names each default that follows from other settings.
 */
export function isOffByDefault(name: SettingName): boolean {
  const { defaultValue, help, secret } = SETTINGS[name];
  if (defaultValue !== undefined) return defaultValue === NONE;
  return secret === true || !help.includes('by default');
}

export function defaultOf(name: SettingName, plan: MemoryPlan): unknown {
  const { defaultValue } = SETTINGS[name];
  return typeof defaultValue === 'function' ? defaultValue(plan) : defaultValue;
}
