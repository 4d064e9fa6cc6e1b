/** The `orlop cluster` subcommands that change the cluster, each through one admin API request. */
import { MAX_CLUSTER_VERSION } from '../../base/clusterVersion.js';
import { InputError } from '../../base/errors.js';
import { formatSize, parseSize } from '../../base/sizes.js';
import { MIGRATION_RATE_MAX, MIGRATION_RATE_MIN } from '../../config/clusterSettings.js';
import type { MembersDocument } from '../../protocol/http/clusterDocuments.js';
import { MAX_WEIGHT } from '../../topology/topology.js';
import { type ConnectionFlags, resolveConnection } from '../connectionFlags.js';
import { print, type Shell } from '../context.js';
import { jsonText } from '../formatValue.js';
import { fetchFromNode, type NodeRequest, pickReachableNode } from '../nodeHttp.js';
import { parseCount } from '../numbers.js';
import { NODES_PATH } from './views.js';

/** Upper bound of the rebalance threshold, in percent. */
const MAX_THRESHOLD = 1000;

/** Sends a change to one reachable node. It is never retried elsewhere: it could apply twice. */
async function send(
  path: string,
  request: NodeRequest,
  flags: ConnectionFlags,
  shell: Shell,
): Promise<Readonly<Record<string, unknown>>> {
  return fetchFromNode(path, await pickReachableNode(NODES_PATH, flags, shell), shell, request);
}

/** Sends a change and prints the result. */
async function applyChange(
  path: string,
  request: NodeRequest,
  flags: ConnectionFlags,
  shell: Shell,
): Promise<void> {
  const response = await send(path, request, flags, shell);
  if (flags.json) {
    print(shell, jsonText(response));
    return;
  }
  const { message, topology_version: version, migrating } = response;
  if (typeof message === 'string') print(shell, message);
  else print(shell, `topology ${version}${migrating === true ? ', migrating' : ''}`);
}

type RemovalFlags = ConnectionFlags & { readonly force?: boolean };

function removalPath(id: string, { force }: RemovalFlags): string {
  return `${NODES_PATH}/${encodeURIComponent(id)}${force ? '?force' : ''}`;
}

/** Adds the standalone node at `address` to the cluster. */
export async function addNode(
  address: string,
  flags: ConnectionFlags & { readonly discardStrongKeys?: boolean },
  shell: Shell,
): Promise<void> {
  if (!/.:\d{1,5}$/.test(address)) {
    throw new InputError(`"${address}" is not an address: expected HOST:GOSSIP_PORT`);
  }
  const body = { address, discard_strong_keys: flags.discardStrongKeys };
  await applyChange(NODES_PATH, { method: 'POST', body }, flags, shell);
}

export async function setWeight(
  id: string,
  text: string,
  flags: ConnectionFlags,
  shell: Shell,
): Promise<void> {
  if (!/^\d{1,4}$/.test(text) || Number(text) > MAX_WEIGHT)
    throw new InputError(`"${text}" is not a weight: expected 0 to ${MAX_WEIGHT}`);
  const body = { id, weight: Number(text) };
  await applyChange(NODES_PATH, { method: 'POST', body }, flags, shell);
}

/** Splits a range so that a new one starts at `key`. */
export function splitRange(key: string, flags: ConnectionFlags, shell: Shell): Promise<void> {
  const body = { split: key };
  return applyChange('/cache/partitioning', { method: 'POST', body }, flags, shell);
}

/** Resets members to the weights they were started with. */
export function rebalance(flags: ConnectionFlags, shell: Shell): Promise<void> {
  return applyChange('/cache/cluster/rebalance', { method: 'POST' }, flags, shell);
}

/** Parses a migration rate in bytes per second. */
function parseRate(size: string): number {
  const rate = parseSize(size);
  if (rate >= MIGRATION_RATE_MIN && rate <= MIGRATION_RATE_MAX) return rate;
  const range = `${formatSize(MIGRATION_RATE_MIN)} to ${formatSize(MIGRATION_RATE_MAX)}`;
  throw new InputError(`the rate must be from ${range} per second, got ${size}`);
}

/** Sets the migration rate limit and, optionally, the rebalance threshold. */
export async function setRate(
  size: string,
  percent: string | undefined,
  flags: ConnectionFlags,
  shell: Shell,
): Promise<void> {
  const rate = parseRate(size);
  const threshold =
    percent === undefined ? undefined : parseCount(percent, 'the threshold', MAX_THRESHOLD);
  const request = { method: 'POST', body: { rate, threshold } };
  const response = await send('/cache/cluster/rebalance', request, flags, shell);
  const unconfirmed = Array.isArray(response.unconfirmed) ? response.unconfirmed.join(', ') : '';
  if (flags.json) print(shell, jsonText(response));
  else {
    const missed = unconfirmed === '' ? '' : `; not acknowledged by ${unconfirmed}`;
    print(shell, `${formatSize(rate)} per second, threshold ${response.threshold} %${missed}`);
  }
}

/** Replaces a member with a standby member. */
export function replaceNode(
  id: string,
  by: string,
  flags: ConnectionFlags,
  shell: Shell,
): Promise<void> {
  const body = { id: by, replaces: id };
  return applyChange(NODES_PATH, { method: 'POST', body }, flags, shell);
}

/** Removes a member that is down. */
export async function forgetNode(id: string, flags: RemovalFlags, shell: Shell): Promise<void> {
  const nodeFlags = await pickReachableNode(NODES_PATH, flags, shell);
  const { nodes } = await fetchFromNode<MembersDocument>(NODES_PATH, nodeFlags, shell);
  const state = nodes.find((node) => node.id === id)?.state;
  if (state === 'alive' || state === 'suspect') {
    throw new InputError(
      `${id} is ${state}: decommission it with "orlop cluster leave --url …" instead`,
    );
  }
  await applyChange(removalPath(id, flags), { method: 'DELETE' }, nodeFlags, shell);
}

/** Continues without the members in `lost`, a list with commas, although they are a majority. */
export async function recoverCluster(
  lost: string | undefined,
  flags: ConnectionFlags,
  shell: Shell,
): Promise<void> {
  if (resolveConnection(flags, shell).urls.length > 1) {
    throw new InputError('--url must name exactly one surviving node');
  }
  const body = { lost: lost?.split(',') ?? [] };
  await applyChange('/cache/cluster/recover', { method: 'POST', body }, flags, shell);
}

function parseShard(text: string): number {
  if (/^\d{1,4}$/.test(text)) return Number(text);
  throw new InputError(`"${text}" is not a shard number`);
}

/** Resets one shard, or with `all` every shard that has lost its majority. */
export async function resetShard(
  text: string,
  flags: ConnectionFlags & { readonly confirm?: string },
  shell: Shell,
): Promise<void> {
  const shard = text === 'all' ? text : parseShard(text);
  const body = { shard, confirm: flags.confirm?.split(',').map(parseShard) };
  await applyChange('/cache/cluster/reset-shard', { method: 'POST', body }, flags, shell);
}

export async function raiseVersion(
  text: string | undefined,
  flags: ConnectionFlags,
  shell: Shell,
): Promise<void> {
  const version =
    text === undefined ? undefined : parseCount(text, 'the version', MAX_CLUSTER_VERSION);
  const request = { method: 'POST', body: { version } };
  await applyChange('/cache/cluster/raise-version', request, flags, shell);
}

/** Decommissions the node at `--url`. */
export async function leaveCluster(flags: RemovalFlags, shell: Shell): Promise<void> {
  if (resolveConnection(flags, shell).urls.length > 1) {
    throw new InputError('--url must name exactly one node to leave');
  }
  const { self } = await fetchFromNode<MembersDocument>(NODES_PATH, flags, shell);
  await applyChange(removalPath(self, flags), { method: 'DELETE' }, flags, shell);
}
