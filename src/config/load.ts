/**
 * Resolves settings into a `Config`. The layers, in order of precedence, are flags, environment,
 * file and defaults. The first layer that contains a setting determines its value.
 */

import { InputError } from '../base/errors.js';
import { parseHostPort } from '../base/hosts.js';
import type { ClusterConfig, Config, Origin, ProcessBudget, ResolvedSetting } from './config.js';
import { ORIGINS, PORT_PROTOCOLS, type ProtocolPorts } from './config.js';
import { toDiscoveryConfig } from './discoverySettings.js';
import { deriveClusterKey, parseKeys, readKeyFile } from './keys.js';
import {
  type Environment,
  environmentLayer,
  type Flags,
  fileLayer,
  flagLayer,
  type Layer,
  type RawSetting,
} from './layers.js';
import { toLogOutputs } from './logSettings.js';
import { detectMachine, type Machine } from './machine.js';
import { type MemoryPlan, planMemory } from './processBudget.js';
import { parseQuotas } from './quotas.js';
import { readSecretFile, readTokenFile } from './readFile.js';
import { toRemoteConfigs } from './remoteSettings.js';
import { toJwtConfig } from './securitySettings.js';
import { defaultOf, getSetting, SETTING_NAMES, type SettingName, type Values } from './settings.js';
import { checkPlaintext, toTlsConfig } from './tlsSettings.js';
import { advertisedGossipPort, mayGossip, validateSettings } from './validation.js';

export function formatValue({ name, value }: EffectiveSetting): string {
  if (value === undefined) return '';
  const setting = getSetting(name);
  return setting.secret ? '********' : setting.format(value);
}

/** For display, with secrets masked. */
export function formatSettings(settings: readonly EffectiveSetting[]) {
  return settings.map((setting) => ({
    name: setting.name,
    value: formatValue(setting),
    origin: setting.origin.label,
  }));
}

export interface ConfigSources {
  readonly flags?: Flags;
  readonly environment?: Environment;
  /** Path of a YAML file; overrides `ORLOP_CONFIG`. */
  readonly file?: string | undefined;
  readonly machine?: Machine;
}

export interface EffectiveSetting extends ResolvedSetting {
  readonly name: SettingName;
}

/** A complete configuration, and the origin of each value. */
export interface LoadedConfig {
  readonly config: Config;
  readonly settings: readonly EffectiveSetting[];
}

const DEFAULT_ORIGIN: Origin = { kind: 'default', label: 'default' };

/** Merges the layers, of which a later one overrides the earlier ones. */
function readLayers(sources: ConfigSources): Layer {
  const environment = sources.environment ?? {};
  const path = sources.file ?? environment.ORLOP_CONFIG;
  const flags = flagLayer(sources.flags ?? {});
  const variables = environmentLayer(environment);
  return new Map([...(path ? fileLayer(path) : []), ...variables, ...flags]);
}

/** Throws `InputError`. */
export function validate(name: SettingName, raw: RawSetting): EffectiveSetting {
  const result = getSetting(name).schema.safeParse(raw.value);
  if (result.success) return { name, value: result.data, origin: raw.origin };
  const reason = result.error.issues[0]?.message ?? 'is not valid';
  const where = raw.origin.kind === 'runtime' ? '' : ` (${raw.origin.label})`;
  throw new InputError(`${name}: ${reason}${where}`);
}

function planMemoryFor(layer: Layer, machine: Machine): MemoryPlan {
  const given = <Name extends SettingName>(name: Name): Values[Name] | undefined => {
    const raw = layer.get(name);
    return raw && (validate(name, raw).value as Values[Name]);
  };
  return planMemory(machine, {
    memoryBytes: given('memory'),
    maxValueBytes: given('max-value'),
    threads: given('threads'),
    hasDataLog: layer.has('data-dir'),
    hasHitRatioCurve: given('hit-ratio-curve'),
  });
}

function resolveSetting(name: SettingName, layer: Layer, plan: MemoryPlan): EffectiveSetting {
  const raw = layer.get(name);
  if (raw !== undefined) return validate(name, raw);
  return { name, value: defaultOf(name, plan), origin: DEFAULT_ORIGIN };
}

/**
 * Reads a secret from its `-file` setting. If a higher-precedence layer gives the secret directly,
 * the file setting is cleared so that the file is not read later either.
 */
function resolveSecret(
  resolved: Map<SettingName, EffectiveSetting>,
  name: 'auth-token' | 'cluster-key' | 'remote-key' | 'consul-token' | 'log-loki-token',
  read: (path: string) => string,
): void {
  const file = resolved.get(`${name}-file`);
  const secret = resolved.get(name);
  if (typeof file?.value !== 'string' || secret === undefined) return;
  const rank = ({ origin }: EffectiveSetting): number => ORIGINS.indexOf(origin.kind);
  if (rank(secret) < rank(file)) {
    resolved.set(file.name, { ...secret, name: file.name, value: undefined });
    return;
  }
  if (rank(secret) === rank(file)) {
    throw new InputError(`set ${name} or ${name}-file, not both`);
  }
  const label = `${file.origin.label}, read from ${file.value}`;
  const value = read(file.value).trim();
  resolved.set(name, validate(name, { value, origin: { kind: file.origin.kind, label } }));
}

/** An object with `key`, or an empty one if `value` is undefined. */
function optional<Key extends string, Value>(key: Key, value: Value | undefined) {
  return (value === undefined ? {} : { [key]: value }) as { [key in Key]?: Value };
}

/** The keyring for cluster traffic. A key is derived from the token only on loopback. */
function resolveClusterKeys(values: Values): readonly Uint8Array[] | undefined {
  const { cluster, 'auth-token': token } = values;
  const keys = parseKeys(values['cluster-key'] ?? '');
  if (keys !== undefined || token === undefined || !mayGossip(values)) return keys;
  return [deriveClusterKey(token, cluster)];
}

function toClusterConfig(values: Values): ClusterConfig {
  const keys = resolveClusterKeys(values);
  const isOpenToPeers = !!values['cluster-key'] && (values['gossip-port'] ?? values.port) !== 0;
  const addresses = values.join?.split(',').map((address) => address.trim());
  return {
    gossipEnabled: mayGossip(values),
    expectsPeers: isOpenToPeers && values['bootstrap-expect'] === undefined,
    cluster: values.cluster,
    join: addresses ?? [],
    zone: values.zone,
    weight: values.weight,
    replicas: values.replicas,
    strategy: values.strategy,
    partitioner: values.partitioner,
    strongShards: values['strong-shards'],
    initialVersion: values['initial-cluster-version'],
    consistency: values.consistency,
    failureTimeoutMs: values['failure-timeout'],
    onLostMajority: values['on-lost-majority'],
    replaceAfterMs: values['replace-after'],
    maxSkewMs: values['max-skew'],
    rebalancePercent: values['rebalance-threshold'],
    migrationBytesPerSecond: values['rebalance-rate'],
    splitBytes: values['split-size'],
    splitRequestsPerSecond: values['split-rate'],
    ...optional('unsharded', values['unsharded-databases'] || undefined),
    ...optional('name', values.name),
    ...optional('joinFile', values['join-file']),
    ...optional('joinDns', values['join-dns']),
    ...optional('discovery', toDiscoveryConfig(values)),
    ...optional('gossipPort', values['gossip-port']),
    ...optional('advertise', parseHostPort(values.advertise ?? '')),
    ...optional('advertiseGossipPort', advertisedGossipPort(values)),
    ...optional('advertiseClient', parseHostPort(values['advertise-client'] ?? '')),
    ...optional('bootstrapExpect', values['bootstrap-expect']),
    ...optional('keys', keys),
    ...optional('keyFile', values['cluster-key-file']),
    ...optional('remotes', toRemoteConfigs(values)),
    ...optional('remoteKeyFile', values['remote-key-file']),
  };
}

function toProtocolPorts(values: Values): ProtocolPorts | undefined {
  const names = PORT_PROTOCOLS.filter((name) => values[`${name}-port`] !== undefined);
  if (names.length === 0) return undefined;
  return Object.fromEntries(names.map((name) => [name, values[`${name}-port`]]));
}

function toConfig(values: Values, budget: ProcessBudget): Omit<Config, 'settings'> {
  return {
    host: values.host,
    port: values.port,
    ...optional('protocolPorts', toProtocolPorts(values)),
    respCrossSlot: values['resp-cross-slot'],
    respReads: values['resp-reads'],
    ...optional('tls', toTlsConfig(values)),
    allowPlaintext: values['allow-plaintext'],
    threads: values.threads,
    memoryBytes: values.memory,
    strongMemoryBytes: values['strong-memory'],
    budget,
    arenas: values.arenas,
    policy: values.policy,
    promotion: values.promotion,
    itemBytes: values['item-size'],
    hasHitRatioCurve: values['hit-ratio-curve'],
    ...optional('quotas', parseQuotas(values.quota, values.memory)),
    maxValueBytes: values['max-value'],
    ...optional('dataDir', values['data-dir']),
    fsync: values.fsync,
    onDiskFull: values['on-disk-full'],
    dataFileBytes: values['data-file-size'],
    ...optional('tierBytes', values.tier),
    ...optional('authToken', values['auth-token']),
    ...optional('usersFile', values['users-file']),
    ...optional('jwt', toJwtConfig(values)),
    ...optional('firewallFile', values['firewall-file']),
    maxConnections: values['max-connections'],
    maxWork: values['max-work'],
    maxPipelinedBytes: values['max-pipelined'],
    maxBackpressureBytes: values['max-backpressure'],
    frameTimeoutMs: values['frame-timeout'],
    httpIdleTimeoutMs: values['http-idle-timeout'],
    threadTimeoutMs: values['thread-timeout'],
    drainMs: values['drain-timeout'],
    slowlogThresholdMs: values['slowlog-threshold'],
    keyspaceEvents: values['notify-keyspace-events'],
    corsOrigins: values['cors-origins']?.split(','),
    logLevel: values['log-level'],
    logFormat: values['log-format'],
    logOutputs: toLogOutputs(values),
    listener: values.listener,
    cluster: toClusterConfig(values),
  };
}

/** Checks the rules between the settings, and reads no file. Throws `InputError`. */
export function configOf(settings: readonly EffectiveSetting[], budget: ProcessBudget): Config {
  const entries = settings.map(({ name, value }) => [name, value]);
  // Every setting is present and has passed the schema that `Values` is derived from.
  const values = Object.fromEntries(entries) as Values;
  validateSettings(values, budget.limitBytes);
  const config = { ...toConfig(values, budget), settings };
  checkPlaintext(config);
  return config;
}

/** Loads and validates the configuration. Throws `InputError`. */
export function loadConfig(sources: ConfigSources): LoadedConfig {
  const layer = readLayers(sources);
  const plan = planMemoryFor(layer, sources.machine ?? detectMachine());
  const resolved = new Map(SETTING_NAMES.map((name) => [name, resolveSetting(name, layer, plan)]));
  resolveSecret(resolved, 'auth-token', readTokenFile);
  resolveSecret(resolved, 'cluster-key', readSecretFile);
  resolveSecret(resolved, 'remote-key', readSecretFile);
  resolveSecret(resolved, 'consul-token', readTokenFile);
  resolveSecret(resolved, 'log-loki-token', readTokenFile);
  const settings = [...resolved.values()];
  const config = configOf(settings, plan.budget);
  const keyFile = resolved.get('data-key-file')?.value;
  const dataKeys = typeof keyFile === 'string' ? readKeyFile(keyFile) : undefined;
  return { config: { ...config, ...optional('dataKeys', dataKeys) }, settings };
}

/**
 * The default configuration with `flags` applied, for starting a node programmatically:
 * `{ port: 0, maxValue: '1mb' }`. A number is bytes for a size and milliseconds for a duration.
 * Throws `InputError` for an unknown setting or an invalid value.
 */
export function configFromFlags(flags: Flags = {}): Config {
  return loadConfig({ flags }).config;
}
