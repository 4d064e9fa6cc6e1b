/** The cluster rows of the settings table. */
import { SUPPORTED_VERSIONS } from '../base/clusterVersion.js';
import { CONSISTENCY_LEVELS } from '../base/consistencyLevel.js';
import { formatDatabases } from '../base/databases.js';
import { DAY_MS, HOUR_MS } from '../base/durations.js';
import { parseHostPort } from '../base/hosts.js';
import { formatSize } from '../base/sizes.js';
import {
  FAILURE_TIMEOUT_MS,
  LOST_MAJORITY_POLICIES,
  PARTITIONERS,
  ROUTING_POLICIES,
  STRATEGIES,
} from './config.js';
import {
  checkedText,
  choiceField,
  databasesField,
  durationSetting,
  fileSetting,
  integerSetting,
  setting,
  sizeSetting,
  textField,
} from './fields.js';
import { parseKeys } from './keys.js';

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

const hostPortField = checkedText(parseHostPort, HOST_PORT_EXPECTED);
const nameField = textField(NAME, 'must be 1 to 64 letters, digits, dots, dashes and underscores');
const zoneField = textField(
  ZONE,
  'must be at most 32 letters, digits, dots, dashes, slashes, underscores',
);
const seedsField = textField(ADDRESSES, 'must be a comma-separated list of HOST:GOSSIP_PORT');
const dnsServerField = textField(
  /^[0-9A-Fa-f.:[\]]+$/,
  'must be the IP address of a DNS server, or IP:PORT',
);

/** Error messages must not echo the keys. */
const keysField = textField(/\S/, 'must be a key').refine(
  (text) => parseKeys(text) !== undefined,
  'must be one or more 32-byte keys in base64 or hex (generate one with openssl rand -base64 32)',
);

export const clusterSettings = {
  name: setting(nameField, 'name', {
    help: 'node name, unique in the cluster; by default the host name and port',
  }),
  cluster: setting(nameField, 'name', {
    defaultValue: 'orlop',
    help: 'cluster name; nodes with a different cluster name are ignored',
  }),
  join: setting(seedsField, 'addresses', {
    help: 'seed nodes as HOST:GOSSIP_PORT,…; may include this node',
    isRepeatable: true,
  }),
  'join-file': fileSetting('file listing seed nodes; reloaded when it changes'),
  'join-dns': setting(dnsServerField, 'server', {
    help: 'DNS server for resolving names in --join; by default the system resolver',
  }),
  'gossip-port': integerSetting(0, 65_535, {
    help: 'UDP port for gossip; by default --port + 1',
  }),
  advertise: setting(hostPortField, 'address', {
    help: 'HOST or HOST:PORT at which other nodes reach this one; by default --host and --port',
  }),
  'advertise-gossip-port': integerSetting(1, 65_535, {
    help: 'UDP port to advertise; by default --gossip-port, or else the advertised port + 1',
  }),
  'advertise-client': setting(hostPortField, 'address', {
    help: 'HOST or HOST:PORT at which clients reach this node; by default --advertise',
  }),
  zone: setting(zoneField, 'name', {
    defaultValue: '',
    help: 'failure domain, such as a rack',
  }),
  weight: integerSetting(0, 1000, {
    defaultValue: 1,
    help: 'relative share of the data; 0 stores none',
  }),
  'bootstrap-expect': integerSetting(1, 64, {
    help: 'form a new cluster once this many nodes have found each other, unless one exists',
  }),
  replicas: integerSetting(1, 7, {
    defaultValue: 3,
    help: 'copies of each key, in total, at bootstrap; later use "cluster set-replicas"',
  }),
  strategy: setting(choiceField(STRATEGIES), 'name', {
    defaultValue: 'multi-master',
    help: `replication strategy, fixed at bootstrap: ${STRATEGIES.join(', ')}`,
  }),
  consistency: setting(choiceField(CONSISTENCY_LEVELS), 'level', {
    defaultValue: 'one',
    help: `consistency level of requests that name none: ${CONSISTENCY_LEVELS.join(', ')}`,
    isDynamic: true,
  }),
  routing: setting(choiceField(ROUTING_POLICIES), 'owner', {
    defaultValue: 'master',
    help: "the owner that runs a request: the key's master, or the nearest, which may be stale",
  }),
  partitioner: setting(choiceField(PARTITIONERS), 'name', {
    defaultValue: 'hash',
    help: `key partitioner, fixed at bootstrap: ${PARTITIONERS.join(', ')}`,
  }),
  'unsharded-databases': setting(databasesField(), 'numbers', {
    format: formatDatabases,
    help:
      'databases with one master each, at bootstrap: all, none, or such as 0,2; by default all ' +
      'if --resp-port is the only Redis port',
    isRepeatable: true,
  }),
  'strong-shards': integerSetting(1, 64, {
    defaultValue: 8,
    help: 'number of Raft groups for strong keys; fixed at bootstrap',
  }),
  'initial-cluster-version': integerSetting(SUPPORTED_VERSIONS.lowest, SUPPORTED_VERSIONS.highest, {
    defaultValue: SUPPORTED_VERSIONS.highest,
    help: 'cluster version of a new cluster; a lower one lets earlier releases join',
  }),
  'failure-timeout': durationSetting(FAILURE_TIMEOUT_MS, 300_000, {
    defaultValue: FAILURE_TIMEOUT_MS,
    help: 'how long a node may be silent without being declared dead',
  }),
  'on-lost-majority': setting(choiceField(LOST_MAJORITY_POLICIES), 'action', {
    defaultValue: 'refuse',
    help: 'in a minority: refuse edits of counters and collections, or continue at a risk',
  }),
  'replace-after': durationSetting(1_000, 30 * DAY_MS, {
    defaultValue: 600_000,
    help: 'how long a node may be down before its data is reassigned permanently',
  }),
  'max-skew': durationSetting(1, HOUR_MS, {
    defaultValue: 500,
    help: 'maximum clock skew between nodes',
  }),
  'rebalance-threshold': integerSetting(1, 1000, {
    placeholder: 'percent',
    defaultValue: 10,
    help: 'percentage above its fair share at which the status warns of a node',
    isDynamic: true,
  }),
  'rebalance-rate': sizeSetting(MIGRATION_RATE_MIN, MIGRATION_RATE_MAX, {
    defaultValue: 32 * 1024 * 1024,
    help: 'maximum bytes per second that this node receives during migration',
    isDynamic: true,
  }),
  'split-size': sizeSetting(0, 1024 ** 4, {
    defaultValue: 64 * 1024 * 1024,
    format: formatSize,
    help: 'size of keys and values at which a range is split automatically; 0 disables',
  }),
  'split-rate': integerSetting(0, 1_000_000_000, {
    defaultValue: 1_000,
    help: 'requests per second at which a hot range is split automatically; 0 disables',
  }),
  'cluster-key': setting(keysField, 'key', {
    help: 'key that encrypts traffic between nodes; prefer ORLOP_CLUSTER_KEY',
    isRepeatable: true,
    secret: true,
  }),
  'cluster-key-file': fileSetting('file with one cluster key per line; reloaded when it changes'),
};
