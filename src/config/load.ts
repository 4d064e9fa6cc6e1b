/**
 * Resolves settings into a `Config`. The layers, in order of precedence, are flags, environment,
 * file and defaults. The first layer that contains a setting determines its value.
 *
 * One error lists all problems. A rule that reads an invalid setting ends with the problem of that
 * setting, which is listed once, so no rule complains of a value that the user did not intend.
 */

import { InputError, messageOf } from '../base/errors.js';
import { parseHostPort } from '../base/hosts.js';
import { mapAll, runAll, throwProblems } from '../base/problems.js';
import { toBackupConfig } from './backupSettings.js';
import type { ClusterConfig, Config, Origin, ProcessBudget, ResolvedSetting } from './config.js';
import { ORIGINS, PORT_PROTOCOLS, type ProtocolPorts } from './config.js';
import { toDiscoveryConfig } from './discoverySettings.js';
import { deriveClusterKey, parseKeys, readKeyFile } from './keys.js';
import {
  environmentLayer,
  type Flags,
  fileLayer,
  flagLayer,
  type Layer,
  mergeLayers,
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
import { toTlsConfig } from './tlsSettings.js';
import {
  advertisedGossipPort,
  fitStoredBytes,
  keepsState,
  mayGossip,
  needsDataLog,
  RULES,
  type Rule,
} from './validation.js';
import { type Environment, isPlaceholder } from './variables.js';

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
  /** Further rules, whose problems are reported with the others. */
  readonly rules?: readonly Rule[];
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
function readLayers(sources: ConfigSources, problems: string[]): Layer {
  const environment = sources.environment ?? {};
  const path = sources.file ?? environment.ORLOP_CONFIG;
  const flags = flagLayer(sources.flags ?? {}, problems);
  const overrides = mergeLayers(environmentLayer(environment, problems), flags);
  if (path === '') problems.push('ORLOP_CONFIG is empty; give it a path, or unset it');
  try {
    return mergeLayers(path ? fileLayer(path, environment, problems) : new Map(), overrides);
  } catch (error) {
    // Without the file, no rule can be judged, but the other layers' names and values can.
    runAll([
      () => throwProblems([...problems, messageOf(error)]),
      () => mapAll([...overrides], ([name, raw]) => validate(name as SettingName, raw)),
    ]);
    throw error;
  }
}

/** Throws `InputError`. */
export function validate(name: SettingName, raw: RawSetting): EffectiveSetting {
  const fail = (reason: string): never => {
    const where = raw.origin.kind === 'runtime' ? '' : ` (${raw.origin.label})`;
    throw new InputError(`${name}: ${reason}${where}`);
  };
  const { schema, secret } = getSetting(name);
  if (raw.problem !== undefined) fail(raw.problem);
  // The text of a placeholder is in the team's repository, so it must never log anyone in.
  if (secret && isPlaceholder(String(raw.value).trim()))
    fail('is a variable that was not expanded, and no secret');
  const result = schema.safeParse(raw.value);
  if (!result.success) return fail(result.error.issues[0]?.message ?? 'is not valid');
  return { name, value: result.data, origin: raw.origin };
}

function planMemoryFor(layer: Layer, machine: Machine): MemoryPlan {
  // An invalid value is reported later, with the others.
  const given = <Name extends SettingName>(name: Name): Values[Name] | undefined => {
    const raw = layer.get(name);
    return raw && (getSetting(name).schema.safeParse(raw.value).data as Values[Name] | undefined);
  };
  return planMemory(machine, {
    limitBytes: given('memory-limit'),
    memoryBytes: given('memory'),
    maxValueBytes: given('max-value'),
    threads: given('threads'),
    hasDataLog: needsDataLog({
      'data-dir': given('data-dir'),
      'state-dir': given('state-dir'),
      'keep-state': given('keep-state'),
      port: given('port'),
      quota: given('quota'),
    }),
    hasHitRatioCurve: given('hit-ratio-curve'),
  });
}

/** The secrets that can be read from the file in their `-file` setting. */
const SECRET_READERS: Readonly<Record<string, (path: string) => string>> = {
  'auth-token': readTokenFile,
  'cluster-key': readSecretFile,
  'remote-key': readSecretFile,
  'consul-token': readTokenFile,
  'log-loki-token': readTokenFile,
};

/** Lower for a layer of higher precedence. */
function rankOf(raw: RawSetting | undefined): number {
  return ORIGINS.indexOf(raw?.origin.kind ?? 'default');
}

/** A secret from its file, unless a layer of higher precedence gives it directly. */
function readSecret(name: SettingName, layer: Layer): RawSetting | undefined {
  const read = SECRET_READERS[name];
  const secret = layer.get(name);
  const file = layer.get(`${name}-file`);
  if (read === undefined || file === undefined || rankOf(secret) < rankOf(file)) return secret;
  if (rankOf(secret) === rankOf(file))
    throw new InputError(`set ${name} or ${name}-file, not both`);
  const path = validate(`${name}-file` as SettingName, file).value as string;
  const label = `${file.origin.label}, read from ${path}`;
  return { value: read(path), origin: { kind: file.origin.kind, label } };
}

/** Throws `InputError`. */
function resolveSetting(name: SettingName, layer: Layer, plan: MemoryPlan): EffectiveSetting {
  const raw = readSecret(name, layer);
  if (raw === undefined) return { name, value: defaultOf(name, plan), origin: DEFAULT_ORIGIN };
  // The setting of an overridden secret file is cleared, so that the node does not read it later.
  const [, stem = ''] = /^(.+)-file$/.exec(name) ?? [];
  const secret = stem in SECRET_READERS ? layer.get(stem) : undefined;
  if (secret && rankOf(secret) < rankOf(raw))
    return { name, value: undefined, origin: secret.origin };
  return validate(name, raw);
}

/** Runs `step` once, and returns a function that repeats its result or its error. */
function settle<Result>(step: () => Result): () => Result {
  try {
    const result = step();
    return () => result;
  } catch (error) {
    return () => {
      throw error;
    };
  }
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
    routing: values.routing,
    failureTimeoutMs: values['failure-timeout'],
    onLostMajority: values['on-lost-majority'],
    replaceAfterMs: values['replace-after'],
    maxSkewMs: values['max-skew'],
    rebalancePercent: values['rebalance-threshold'],
    migrationBytesPerSecond: values['rebalance-rate'],
    splitBytes: values['split-size'],
    splitRequestsPerSecond: values['split-rate'],
    ...optional('unsharded', values['unsharded-databases']),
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
    maxStoredBytes: fitStoredBytes(values, budget),
    ...optional('dataDir', values['data-dir']),
    ...optional('stateDir', values['state-dir']),
    keepsState: keepsState(values),
    hasLockGrace: values['lock-grace'],
    fsync: values.fsync,
    onDiskFull: values['on-disk-full'],
    dataFileBytes: values['data-file-size'],
    ...optional('tierBytes', values.tier),
    ...optional('backups', toBackupConfig(values)),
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
    corsOrigins: values['cors-origins']?.split(/\s*,\s*/),
    logLevel: values['log-level'],
    logFormat: values['log-format'],
    logOutputs: toLogOutputs(values),
    listener: values.listener,
    cluster: toClusterConfig(values),
  };
}

/** The budget of a running node, whose limit, threads and buffers are fixed. */
function budgetOf(values: Values, limitBytes: number): ProcessBudget {
  return planMemory(
    { cores: 1, memoryBytes: limitBytes },
    {
      memoryBytes: values.memory,
      maxValueBytes: values['max-value'],
      threads: values.threads,
      hasDataLog: needsDataLog(values),
      hasHitRatioCurve: values['hit-ratio-curve'],
    },
  ).budget;
}

/** Checks the rules between the settings, and reads no file. Throws `InputError`. */
export function configOf(settings: readonly EffectiveSetting[], limitBytes: number): Config {
  const entries = settings.map(({ name, value }) => [name, value]);
  // Every setting is present and has passed the schema that `Values` is derived from.
  const values = Object.fromEntries(entries) as Values;
  mapAll(RULES, (rule) => rule(values, limitBytes));
  return { ...toConfig(values, budgetOf(values, limitBytes)), settings };
}

/** Loads and validates the configuration. Throws one `InputError` with all of its problems. */
export function loadConfig(sources: ConfigSources): LoadedConfig {
  const problems: string[] = [];
  const layer = readLayers(sources, problems);
  const plan = planMemoryFor(layer, sources.machine ?? detectMachine());
  const values = {} as Values;
  const resolvers = SETTING_NAMES.map((name) => {
    const resolve = settle(() => resolveSetting(name, layer, plan));
    Object.defineProperty(values, name, { get: () => resolve().value });
    return resolve;
  });
  const rules = [...RULES, ...(sources.rules ?? [])];
  const [, settings, , dataKeys] = runAll([
    () => throwProblems(problems),
    () => runAll(resolvers),
    () => mapAll(rules, (rule) => rule(values, plan.budget.limitBytes)),
    () => (values['data-key-file'] ? readKeyFile(values['data-key-file']) : undefined),
  ]);
  const config = { ...toConfig(values, plan.budget), settings, ...optional('dataKeys', dataKeys) };
  return { config, settings };
}

/**
 * The default configuration with `flags` applied, for starting a node programmatically:
 * `{ port: 0, maxValue: '1mb' }`. A number is bytes for a size and milliseconds for a duration.
 * Throws `InputError` for an unknown setting or an invalid value.
 */
export function configFromFlags(flags: Flags = {}): Config {
  return loadConfig({ flags }).config;
}
