/** The cluster rows of the settings table. */
import { SUPPORTED_VERSIONS } from '../base/clusterVersion.js';
import { CONSISTENCY_LEVELS, type ConsistencyLevel } from '../base/consistencyLevel.js';
import { databasesIn } from '../base/databases.js';
import { formatDurationExactly } from '../base/durations.js';
import { parseHostPort } from '../base/hosts.js';
import { formatSize, formatSizeExactly } from '../base/sizes.js';
import { PARTITIONERS, type Partitioner, STRATEGIES, type Strategy } from './config.js';
import {
  choiceField,
  databasesField,
  durationField,
  integerField,
  type Setting,
  showText,
  sizeField,
  textField,
} from './fields.js';
import { parseKeys } from './keys.js';

type Optional = string | undefined;

const DAY_MS = 86_400_000;
const HOUR_MS = 3_600_000;

/** Bounds of the migration rate limit, in bytes per second. */
export const MIGRATION_RATE_MIN = 64 * 1024;
export const MIGRATION_RATE_MAX = 16 * 1024 ** 3;

const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;
const ZONE = /^[A-Za-z0-9._/-]{0,32}$/;
const HOST_PORT_EXPECTED =
  'must be a DNS name or an IP address other than a wildcard, with an optional port, such as ' +
  'node-1, 10.0.0.1:7700 or [fd00::1]:7700';
const ADDRESS = /(\[[0-9A-Fa-f:.]+\]|[^\s:[\]/,]{1,255}):\d{1,5}/;
const ADDRESSES = new RegExp(`^\\s*${ADDRESS.source}(\\s*,\\s*${ADDRESS.source})*\\s*$`);

const hostPortField = textField(/\S/, HOST_PORT_EXPECTED).refine(
  (text) => parseHostPort(text) !== undefined,
  HOST_PORT_EXPECTED,
);

/** Error messages must not echo the keys. */
const keysField = textField(/\S/, 'must be a key').refine(
  (text) => parseKeys(text) !== undefined,
  'must be one or more 32-byte keys in base64 or hex (generate one with openssl rand -base64 32)',
);

export const clusterSettings = {
  name: {
    schema: textField(NAME, 'must be 1 to 64 letters, digits, dots, dashes and underscores'),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'name',
    help: 'node name, unique in the cluster; by default the host name and port',
  } satisfies Setting<Optional>,
  cluster: {
    schema: textField(NAME, 'must be 1 to 64 letters, digits, dots, dashes and underscores'),
    defaultValue: () => 'orlop',
    format: showText,
    placeholder: 'name',
    help: 'cluster name; nodes with a different cluster name are ignored',
  } satisfies Setting<string>,
  join: {
    schema: textField(ADDRESSES, 'must be a comma-separated list of HOST:GOSSIP_PORT'),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'addresses',
    help: 'seed nodes as HOST:GOSSIP_PORT,…; may include this node',
  } satisfies Setting<Optional>,
  'join-file': {
    schema: textField(/\S/, 'must be a file path'),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'file',
    help: 'file listing seed nodes; reloaded when it changes',
  } satisfies Setting<Optional>,
  'join-dns': {
    schema: textField(/^[0-9A-Fa-f.:[\]]+$/, 'must be the IP address of a DNS server, or IP:PORT'),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'server',
    help: 'DNS server for resolving names in --join; by default the system resolver',
  } satisfies Setting<Optional>,
  'gossip-port': {
    schema: integerField(0, 65_535),
    defaultValue: () => undefined,
    format: (value) => (value === undefined ? 'port + 1' : String(value)),
    placeholder: 'number',
    help: 'UDP port for gossip; by default --port + 1',
  } satisfies Setting<number | undefined>,
  advertise: {
    schema: hostPortField,
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'address',
    help: 'HOST or HOST:PORT at which other nodes reach this one; by default --host and --port',
  } satisfies Setting<Optional>,
  'advertise-gossip-port': {
    schema: integerField(1, 65_535),
    defaultValue: () => undefined,
    format: String,
    placeholder: 'number',
    help: 'UDP port to advertise; by default --gossip-port, or else the advertised port + 1',
  } satisfies Setting<number | undefined>,
  'advertise-client': {
    schema: hostPortField,
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'address',
    help: 'HOST or HOST:PORT at which clients reach this node; by default --advertise',
  } satisfies Setting<Optional>,
  zone: {
    schema: textField(
      ZONE,
      'must be at most 32 letters, digits, dots, dashes, slashes, underscores',
    ),
    defaultValue: () => '',
    format: showText,
    placeholder: 'name',
    help: 'failure domain, such as a rack',
  } satisfies Setting<string>,
  weight: {
    schema: integerField(0, 1000),
    defaultValue: () => 1,
    format: String,
    placeholder: 'number',
    help: 'relative share of the data; 0 stores none',
  } satisfies Setting<number>,
  'bootstrap-expect': {
    schema: integerField(1, 64),
    defaultValue: () => undefined,
    format: String,
    placeholder: 'number',
    help: 'form a new cluster once this many nodes have found each other, unless one exists',
  } satisfies Setting<number | undefined>,
  replicas: {
    schema: integerField(1, 7),
    defaultValue: () => 3,
    format: String,
    placeholder: 'number',
    help: 'replication factor: copies of each key, in total; fixed at bootstrap',
  } satisfies Setting<number>,
  strategy: {
    schema: choiceField(STRATEGIES),
    defaultValue: () => 'multi-master',
    format: String,
    placeholder: 'name',
    help: `replication strategy, fixed at bootstrap: ${STRATEGIES.join(', ')}`,
  } satisfies Setting<Strategy>,
  consistency: {
    schema: choiceField(CONSISTENCY_LEVELS),
    defaultValue: () => 'one',
    format: String,
    placeholder: 'level',
    help: `consistency level of requests that name none: ${CONSISTENCY_LEVELS.join(', ')}`,
    isDynamic: true,
  } satisfies Setting<ConsistencyLevel>,
  partitioner: {
    schema: choiceField(PARTITIONERS),
    defaultValue: () => 'hash',
    format: String,
    placeholder: 'name',
    help: `key partitioner, fixed at bootstrap: ${PARTITIONERS.join(', ')}`,
  } satisfies Setting<Partitioner>,
  'unsharded-databases': {
    schema: databasesField(),
    defaultValue: () => 0,
    format: (mask) => databasesIn(mask).join(),
    placeholder: 'numbers',
    help: 'databases whose keys all have one master, such as 0,2; fixed at bootstrap',
    isRepeatable: true,
  } satisfies Setting<number>,
  'strong-shards': {
    schema: integerField(1, 64),
    defaultValue: () => 8,
    format: String,
    placeholder: 'number',
    help: 'number of Raft groups for strong keys; fixed at bootstrap',
  } satisfies Setting<number>,
  'initial-cluster-version': {
    schema: integerField(SUPPORTED_VERSIONS.lowest, SUPPORTED_VERSIONS.highest),
    defaultValue: () => SUPPORTED_VERSIONS.highest,
    format: String,
    placeholder: 'number',
    help: 'cluster version of a new cluster; a lower one lets earlier releases join',
  } satisfies Setting<number>,
  'replace-after': {
    schema: durationField(1_000, 30 * DAY_MS),
    defaultValue: () => 600_000,
    format: formatDurationExactly,
    placeholder: 'time',
    help: 'how long a node may be down before its data is reassigned permanently',
  } satisfies Setting<number>,
  'max-skew': {
    schema: durationField(1, HOUR_MS),
    defaultValue: () => 500,
    format: formatDurationExactly,
    placeholder: 'time',
    help: 'maximum clock skew between nodes',
  } satisfies Setting<number>,
  'rebalance-threshold': {
    schema: integerField(1, 1000),
    defaultValue: () => 10,
    format: String,
    placeholder: 'percent',
    help: 'percentage above its fair share at which a node makes the cluster unbalanced',
    isDynamic: true,
  } satisfies Setting<number>,
  'rebalance-rate': {
    schema: sizeField(MIGRATION_RATE_MIN, MIGRATION_RATE_MAX),
    defaultValue: () => 32 * 1024 * 1024,
    format: formatSizeExactly,
    placeholder: 'size',
    help: 'maximum bytes per second that this node receives during migration',
    isDynamic: true,
  } satisfies Setting<number>,
  'split-size': {
    schema: sizeField(0, 1024 ** 4),
    defaultValue: () => 64 * 1024 * 1024,
    format: formatSize,
    placeholder: 'size',
    help: 'size of keys and values at which a range is split automatically; 0 disables',
  } satisfies Setting<number>,
  'split-rate': {
    schema: integerField(0, 1_000_000_000),
    defaultValue: () => 1_000,
    format: String,
    placeholder: 'number',
    help: 'requests per second at which a hot range is split automatically; 0 disables',
  } satisfies Setting<number>,
  'cluster-key': {
    schema: keysField,
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'key',
    help: 'key that encrypts traffic between nodes; prefer ORLOP_CLUSTER_KEY',
    secret: true,
  } satisfies Setting<Optional>,
  'cluster-key-file': {
    schema: textField(/\S/, 'must be a file path'),
    defaultValue: () => undefined,
    format: showText,
    placeholder: 'file',
    help: 'file with one cluster key per line; reloaded when it changes',
  } satisfies Setting<Optional>,
};
