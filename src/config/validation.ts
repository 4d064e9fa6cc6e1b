/** Validation across settings. Each check throws an `InputError` that says how to fix it. */

import { InputError } from '../base/errors.js';
import { largeStagingBytes, maxFrameBytes, WORKSPACE_BYTES } from '../base/frameLimit.js';
import { parseHostPort } from '../base/hosts.js';
import { formatSize, MIB } from '../base/sizes.js';
import { toBackupConfig } from './backupSettings.js';
import { checkProtectedMode, isLoopback } from './bindAddress.js';
import { ARENAS_MAX, laneBytes, PORT_PROTOCOLS, type ProcessBudget } from './config.js';
import { toDiscoveryConfig } from './discoverySettings.js';
import { toLogOutputs } from './logSettings.js';
import { parseQuotas } from './quotas.js';
import { toRemoteConfigs } from './remoteSettings.js';
import { toJwtConfig } from './securitySettings.js';
import type { Values } from './settings.js';
import { checkPlaintext, toTlsConfig } from './tlsSettings.js';

const PAGE_BYTES = 65_536;
/**
 * The largest WebAssembly memory minus its last page, which stays unused so pointers never wrap.
 */
const ARENA_BYTES = 65_535 * PAGE_BYTES;
/** Static data, control and sort areas, watermarks, digests, due times and key counts. */
const ARENA_OVERHEAD_BYTES = 9 * PAGE_BYTES + 4 * MIB;

type Given<Name extends keyof Values> = { readonly [Key in Name]: Values[Key] | undefined };
type StateValues = Given<'keep-state' | 'port' | 'state-dir'>;

/** A node on a random port is not found again, so by default it leaves nothing for a successor. */
export function keepsState(values: StateValues): boolean {
  return values['keep-state'] ?? (values.port !== 0 || values['state-dir'] !== undefined);
}

export function needsDataLog(values: StateValues & Given<'data-dir' | 'quota'>): boolean {
  const isDurable = /:noeviction/i.test(values.quota ?? '');
  return values['data-dir'] !== undefined || (isDurable && keepsState(values));
}

/** The most item memory in one arena, rounded down to whole MiB. */
function arenaCapacity(values: Values, maxStoredBytes = values['max-value']): number {
  const hasDataLog = needsDataLog(values);
  // One lane each for the main thread, the I/O threads, the data log's jobs and the tier.
  const lanes = 1 + values.threads + (hasDataLog ? 1 : 0) + (values.tier === undefined ? 0 : 1);
  const lane = laneBytes(maxStoredBytes, !hasDataLog && !mayGossip(values));
  const engineBytes = lanes * WORKSPACE_BYTES + largeStagingBytes(values['max-value']);
  const bytes = ARENA_BYTES - ARENA_OVERHEAD_BYTES - lanes * lane - engineBytes;
  return Math.max(0, Math.floor(bytes / MIB) * MIB);
}

/** The budget's limit, unless its buffers would take address space that the items need. */
export function fitStoredBytes(values: Values, { maxStoredBytes }: ProcessBudget): number {
  const { memory, 'max-value': maxValueBytes } = values;
  const arenas = values.arenas || Math.ceil(memory / arenaCapacity(values));
  let bytes = maxStoredBytes;
  while (bytes > maxValueBytes && arenas * arenaCapacity(values, bytes) < memory) bytes -= MIB;
  return Math.max(bytes, maxValueBytes);
}

/** Every arena must also hold the buffers of all threads. */
function checkMemory(values: Values): void {
  const { threads, memory, arenas } = values;
  const constraints = `${threads} threads and values up to ${formatSize(values['max-value'])}`;
  const capacity = arenaCapacity(values);
  if (capacity === 0) {
    throw new InputError(`${constraints} leave no memory for items. Lower threads or max-value.`);
  }
  const minArenas = Math.ceil(memory / capacity);
  if (minArenas > ARENAS_MAX) {
    const maxMemory = `${(ARENAS_MAX * capacity) / MIB}mb`;
    throw new InputError(
      `memory ${formatSize(memory)} exceeds the maximum of ${maxMemory} for ${constraints}. Set ` +
        `memory to ${maxMemory} or less.`,
    );
  }
  if (arenas === 0 || arenas >= minArenas) return;
  throw new InputError(
    `memory ${formatSize(memory)} does not fit in ${arenas} arenas: with ${constraints} each ` +
      `holds at most ${capacity / MIB}mb. Set arenas to ${minArenas} or more, or omit it.`,
  );
}

/** Whether an advertised address may be used by other machines. A DNS name always may. */
function isExposed(advertised: string | undefined): boolean {
  const host = parseHostPort(advertised ?? '')?.host;
  return host !== undefined && !isLoopback(host);
}

/** Whether other machines can reach the gossip port. */
function isGossipExposed({ host, advertise }: Values): boolean {
  return !isLoopback(host) || isExposed(advertise);
}

/** Undefined if the bound port is advertised. The default follows the advertised TCP port. */
export function advertisedGossipPort(values: Values): number | undefined {
  const port = parseHostPort(values.advertise ?? '')?.port;
  const follows = port !== undefined && values['gossip-port'] === undefined;
  return values['advertise-gossip-port'] ?? (follows ? port + 1 : undefined);
}

function checkAdvertised(values: Values): void {
  if ((advertisedGossipPort(values) ?? 0) > 65_535) {
    throw new InputError('the advertised port + 1 exceeds 65535: set advertise-gossip-port');
  }
  // A forwarder exposes a node that listens on loopback.
  const name = (['advertise', 'advertise-client'] as const).find((one) => isExposed(values[one]));
  if (name === undefined || values['auth-token'] !== undefined || hasUsers(values)) return;
  throw new InputError(
    `refusing to advertise ${values[name]} without an auth token: other machines could read and ` +
      `modify all data. Set ORLOP_AUTH_TOKEN or auth-token-file, or omit ${name}.`,
  );
}

function hasUsers(values: Values): boolean {
  return (values['users-file'] ?? values['jwt-issuer']) !== undefined;
}

/**
 * Gossip that other machines can reach requires a cluster key. So does a node that authenticates
 * its clients, unless it can derive a key from its auth token: any local process could otherwise
 * connect as a node.
 */
export function mayGossip(values: Values): boolean {
  if (values['cluster-key'] !== undefined) return true;
  const authenticates = hasUsers(values) || values['tls-client-auth'] === 'required';
  return !isGossipExposed(values) && (!authenticates || values['auth-token'] !== undefined);
}

/** Settings that require gossip. */
const CLUSTER_ONLY = [
  'join',
  'join-file',
  'gossip-port',
  'discovery',
  'advertise',
  'advertise-gossip-port',
  'advertise-client',
  'bootstrap-expect',
] as const;

/** With large values, the hints and repairs after a fault have exceeded a limit of 256 MiB. */
function checkMemberLimit(values: Values, limitBytes: number): void {
  const hasSeeds = (values.join ?? values['join-file'] ?? values.discovery) !== undefined;
  if (!hasSeeds || values['data-dir'] === undefined || limitBytes >= 384 * MIB) return;
  throw new InputError('a cluster member with a data-dir needs a memory limit of at least 384mb');
}

function checkGossip(values: Values): void {
  const { port } = values;
  if (port === 65_535 && values['gossip-port'] === undefined && mayGossip(values)) {
    throw new InputError('the default gossip port (port + 1) exceeds 65535: set gossip-port');
  }
  const clusterSetting = CLUSTER_ONLY.find((name) => values[name] !== undefined);
  if (mayGossip(values) || clusterSetting === undefined) return;
  if (!isGossipExposed(values)) {
    throw new InputError(
      'a cluster that authenticates its clients needs a cluster key, or any local process could ' +
        'connect as a node. Set ORLOP_CLUSTER_KEY or cluster-key-file (generate a key with ' +
        `openssl rand -base64 32), or omit ${clusterSetting}.`,
    );
  }
  const where = isLoopback(values.host) ? values.advertise : values.host;
  throw new InputError(
    `refusing to gossip on ${where} without a cluster key: other machines could change the ` +
      "cluster's membership. Set ORLOP_CLUSTER_KEY or cluster-key-file (generate a key with " +
      `openssl rand -base64 32), listen on 127.0.0.1, or omit ${clusterSetting}.`,
  );
}

function checkFitsFrame(values: Values, name: 'max-pipelined' | 'max-backpressure'): void {
  const frameBytes = maxFrameBytes(values['max-value']);
  if (values[name] >= frameBytes) return;
  throw new InputError(
    `${name} ${formatSize(values[name])} is smaller than the largest frame. Set ${name} to ` +
      `${Math.ceil(frameBytes / MIB)}mb or more, or lower max-value.`,
  );
}

function checkPorts(values: Values): void {
  const names = ['port', ...PORT_PROTOCOLS.map((name) => `${name}-port` as const)] as const;
  for (const name of names) {
    const first = names.find((other) => values[other] === values[name]);
    if (!values[name] || first === name) continue;
    throw new InputError(`${first} and ${name} are both ${values[name]}. Give each its own port.`);
  }
}

function checkKeys(values: Values): void {
  if (values['data-key-file'] === undefined || values['data-dir'] !== undefined) return;
  throw new InputError('data-key-file requires a data log to encrypt. Set data-dir.');
}

function checkFsync(values: Values): void {
  if (values.fsync !== 'always') return;
  if (values['data-dir'] === undefined)
    throw new InputError('fsync always requires a data log. Set data-dir.');
  if (values['on-disk-full'] === 'refuse') return;
  throw new InputError(
    'fsync always keeps every acknowledged write, but on-disk-full continue discards the data ' +
      'log. Change one of them.',
  );
}

/** Compaction works on whole files, so a tier must span several. */
const TIER_FILES_MIN = 4;

function checkTier(values: Values): void {
  const { tier } = values;
  if (tier === undefined) return;
  if (values['data-dir'] === undefined) {
    throw new InputError('tier requires a data log. Set data-dir.');
  }
  const minBytes = TIER_FILES_MIN * values['data-file-size'];
  if (tier >= minBytes) return;
  throw new InputError(
    `tier ${formatSize(tier)} is smaller than ${TIER_FILES_MIN} data log files. Set tier to ` +
      `ssd:${formatSize(minBytes)} or more, or lower data-file-size.`,
  );
}

function checkUnsharded(values: Values): void {
  if (!values['unsharded-databases'] || values.partitioner === 'hash') return;
  throw new InputError('unsharded-databases requires slots. Set partitioner to hash, or omit it.');
}

function checkLostMajority(values: Values): void {
  if (values['on-lost-majority'] === 'refuse' || values.strategy === 'multi-master') return;
  throw new InputError('on-lost-majority can be continue only with the strategy multi-master');
}

function checkAuthentication(values: Values): void {
  const { host, 'auth-token': authToken, 'users-file': usersFile } = values;
  checkProtectedMode({ host, authToken, usersFile, jwt: toJwtConfig(values) });
}

function checkEncryption(values: Values): void {
  const { host, 'allow-plaintext': allowPlaintext } = values;
  checkPlaintext({ host, allowPlaintext, tls: toTlsConfig(values) });
}

/** Throws `InputError`. `limitBytes` is the memory limit of the process. */
export type Rule = (values: Values, limitBytes: number) => unknown;

/** Every rule between settings, including those that the conversions to a `Config` apply. */
export const RULES: readonly Rule[] = [
  checkAuthentication,
  toJwtConfig,
  checkEncryption,
  toTlsConfig,
  checkGossip,
  checkAdvertised,
  checkMemory,
  checkMemberLimit,
  // The next rule does not get to the quotas if `memory` is invalid.
  ({ quota }) => parseQuotas(quota, Number.POSITIVE_INFINITY),
  ({ quota, memory }) => parseQuotas(quota, memory),
  checkTier,
  (values) => checkFitsFrame(values, 'max-pipelined'),
  (values) => checkFitsFrame(values, 'max-backpressure'),
  checkPorts,
  checkKeys,
  checkFsync,
  checkUnsharded,
  checkLostMajority,
  toDiscoveryConfig,
  toRemoteConfigs,
  toLogOutputs,
  toBackupConfig,
];
