/** The `orlop cluster` subcommands that change the cluster, each through one admin API request. */
import type { Command } from 'commander';
import { MAX_CLUSTER_VERSION } from '../../base/clusterVersion.js';
import { InputError } from '../../base/errors.js';
import { formatSize, parseSize } from '../../base/sizes.js';
import { MIGRATION_RATE_MAX, MIGRATION_RATE_MIN } from '../../config/clusterSettings.js';
import type { MembersDocument } from '../../protocol/http/clusterDocuments.js';
import { MAX_WEIGHT } from '../../topology/topology.js';
import { addConnectionFlags, type ConnectionFlags, resolveConnection } from '../connectionFlags.js';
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
  if (flags.json) return print(shell, jsonText(response));
  const { message, topology_version: version, migrating } = response;
  if (typeof message === 'string') print(shell, message);
  else print(shell, `topology ${version}${migrating === true ? ', migrating' : ''}`);
}

function post(path: string, body: object, flags: ConnectionFlags, shell: Shell): Promise<void> {
  return applyChange(path, { method: 'POST', body }, flags, shell);
}

type RemovalFlags = ConnectionFlags & { readonly force?: boolean };

function removalPath(id: string, { force }: RemovalFlags): string {
  return `${NODES_PATH}/${encodeURIComponent(id)}${force ? '?force' : ''}`;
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
async function setRate(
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

function parseShard(text: string): number {
  if (/^\d{1,4}$/.test(text)) return Number(text);
  throw new InputError(`"${text}" is not a shard number`);
}

/** Decommissions the node at `--url`. */
export async function leaveCluster(flags: RemovalFlags, shell: Shell): Promise<void> {
  if (resolveConnection(flags, shell).urls.length > 1) {
    throw new InputError('--url must name exactly one node to leave');
  }
  const { self } = await fetchFromNode<MembersDocument>(NODES_PATH, flags, shell);
  await applyChange(removalPath(self, flags), { method: 'DELETE' }, flags, shell);
}

const FORCE = ['--force', 'remove it even if keys lose a copy, or their only one'] as const;

/** Adds a subcommand that connects to a node. */
export function subcommand(cluster: Command, name: string, summary: string): Command {
  return addConnectionFlags(cluster.command(name)).summary(summary);
}

function definePlacementChanges(cluster: Command, shell: Shell): void {
  subcommand(cluster, 'add', 'add a standalone node to the cluster')
    .description('Makes a standalone node dissolve its one-node cluster and join this one.')
    .argument('<address>', 'its gossip address, HOST:GOSSIP_PORT')
    .option('--discard-strong-keys', 'add it even if it has strong keys, which it sets aside')
    .action((address: string, flags: ConnectionFlags & { discardStrongKeys?: boolean }) => {
      if (!/.:\d{1,5}$/.test(address)) {
        throw new InputError(`"${address}" is not an address: expected HOST:GOSSIP_PORT`);
      }
      const body = { address, discard_strong_keys: flags.discardStrongKeys };
      return post(NODES_PATH, body, flags, shell);
    });
  subcommand(cluster, 'set-weight', 'set the weight of a node')
    .description('Sets the weight of a member: its share of the data relative to the others.')
    .argument('<node>', 'node name')
    .argument('<weight>', '0 to 1000; 0 stores no data')
    .action((id: string, text: string, flags: ConnectionFlags) => {
      if (!/^\d{1,4}$/.test(text) || Number(text) > MAX_WEIGHT)
        throw new InputError(`"${text}" is not a weight: expected 0 to ${MAX_WEIGHT}`);
      return post(NODES_PATH, { id, weight: Number(text) }, flags, shell);
    });
  subcommand(cluster, 'split', 'split a range')
    .description('Splits a range at a key. Requires the range partitioner.')
    .argument('<key>', 'first key of the new range, as text')
    .action((key: string, flags: ConnectionFlags) =>
      post('/cache/partitioning', { split: key }, flags, shell),
    );
  subcommand(cluster, 'rebalance', 'reset nodes to their configured weights')
    .description('Resets each owner to the weight it was started with, unless that is 0.')
    .action((flags: ConnectionFlags) => rebalance(flags, shell));
  subcommand(cluster, 'set-rate', 'set the migration rate limit')
    .description('Sets the migration rate limit of every node, until that node restarts.')
    .argument('<rate>', 'bytes per second, 64kb to 16gb')
    .argument(
      '[threshold]',
      'percent above its fair share at which a node is unbalanced, 1 to 1000',
    )
    .action((rate: string, threshold: string | undefined, flags: ConnectionFlags) =>
      setRate(rate, threshold, flags, shell),
    );
}

export function defineChanges(cluster: Command, shell: Shell): void {
  definePlacementChanges(cluster, shell);
  subcommand(cluster, 'replace', 'replace a dead node with a standby')
    .description('Gives the partitions and weight of a member to a standby member with weight 0.')
    .argument('<node>', 'the dead member')
    .argument('<standby>', 'the standby member')
    .action((id: string, by: string, flags: ConnectionFlags) =>
      post(NODES_PATH, { id: by, replaces: id }, flags, shell),
    );
  subcommand(cluster, 'forget', 'remove a permanently failed node')
    .description('Removes a member that is down. The other nodes take over its partitions.')
    .argument('<node>', 'node name')
    .option(...FORCE)
    .action((id: string, flags: ConnectionFlags) => forgetNode(id, flags, shell));
  subcommand(cluster, 'recover', 'continue with a surviving minority')
    .description(
      'Removes the lost members of a cluster that has no majority left. Writes that only they ' +
        'have are given up. If they are still running, there are two clusters until they meet ' +
        'again. Without an argument, names the lost members and changes nothing.',
    )
    .argument('[lost]', 'the names of all lost members, separated by commas')
    .action((lost: string | undefined, flags: ConnectionFlags) => {
      if (resolveConnection(flags, shell).urls.length > 1) {
        throw new InputError('--url must name exactly one surviving node');
      }
      return post('/cache/cluster/recover', { lost: lost?.split(',') ?? [] }, flags, shell);
    });
  subcommand(cluster, 'reset-shard', 'start shards anew that have lost their majority')
    .description(
      'Deletes all strong keys and locks of a shard whose voters are gone for good, and makes it ' +
        'available again. Without --confirm, names the shards and changes nothing.',
    )
    .argument('<shard>', 'a shard number, or "all" for every shard without a majority')
    .option('--confirm <shards>', 'the numbers of the shards to reset, separated by commas')
    .action((text: string, flags: ConnectionFlags & { confirm?: string }) => {
      const shard = text === 'all' ? text : parseShard(text);
      const body = { shard, confirm: flags.confirm?.split(',').map(parseShard) };
      return post('/cache/cluster/reset-shard', body, flags, shell);
    });
  subcommand(cluster, 'raise-version', 'finish an upgrade by raising the cluster version')
    .description(
      'Turns on the formats and commands of a new release, once every member runs it. This ' +
        'cannot be undone: nodes can no longer be rolled back to an earlier release.',
    )
    .argument('[version]', 'by default, the highest that any member supports')
    .action((text: string | undefined, flags: ConnectionFlags) => {
      const version =
        text === undefined ? undefined : parseCount(text, 'the version', MAX_CLUSTER_VERSION);
      return post('/cache/cluster/raise-version', { version }, flags, shell);
    });
  subcommand(cluster, 'leave', 'decommission the node')
    .description('Makes the node migrate its data to the other nodes and stop.')
    .option(...FORCE)
    .action((flags: ConnectionFlags) => leaveCluster(flags, shell));
}
