/** The `orlop cluster` subcommands that change the cluster, each through one admin API request. */
import { MAX_CLUSTER_VERSION } from '../../base/clusterVersion.js';
import { DATABASE_RULE, databasesIn, parseDatabases } from '../../base/databases.js';
import { formatDurationExactly, parseDurationWithUnit } from '../../base/durations.js';
import { InputError } from '../../base/errors.js';
import { formatSize, parseSize } from '../../base/sizes.js';
import { MIGRATION_RATE_MAX, MIGRATION_RATE_MIN } from '../../config/clusterSettings.js';
import type { MembersDocument } from '../../protocol/http/clusterDocuments.js';
import {
  MAX_MASTER_LEASE_MS,
  MAX_REPLICAS,
  MAX_WEIGHT,
  MIN_MASTER_LEASE_MS,
} from '../../topology/topology.js';
import {
  addConnectionFlags,
  type ClientShell,
  type ConnectionFlags,
  resolveConnection,
} from '../connectionFlags.js';
import {
  type CliCommand,
  printResult,
  reportOmissions,
  type Shell,
  silentNodes,
} from '../context.js';
import { fetchFromNode, type NodeRequest, pickReachableNode } from '../nodeHttp.js';
import { parseCount } from '../numbers.js';
import { NODES_PATH } from './views.js';

/** Upper bound of the rebalance threshold, in percent. */
const MAX_THRESHOLD = 1000;

/** Sends a change to one reachable node. It is never retried elsewhere: it could apply twice. */
async function send(path: string, request: NodeRequest, shell: ClientShell) {
  return fetchFromNode(path, await pickReachableNode(NODES_PATH, shell), request);
}

/** Sends a change and prints the result. A response without a topology is a pending change. */
async function applyChange(path: string, request: NodeRequest, shell: ClientShell): Promise<void> {
  const response = await send(path, request, shell);
  const { message, topology_version: version, migrating } = response;
  const state = `topology ${version}${migrating === true ? ', migrating' : ''}`;
  printResult(shell, response, typeof message === 'string' ? message : state);
  const advice = 'it may still be; "orlop cluster status" shows the members and their majority';
  if (version === undefined) reportOmissions(shell, [`the change is not committed, but ${advice}`]);
}

/** Makes a node begin to join or leave, which goes on in the background. */
async function begin(path: string, request: NodeRequest, shell: ClientShell): Promise<void> {
  const response = await send(path, request, shell);
  printResult(shell, response, String(response.message));
}

function post(path: string, body: object, shell: ClientShell): Promise<void> {
  return applyChange(path, { method: 'POST', body }, shell);
}

type RemovalFlags = ConnectionFlags & { readonly force?: boolean };

function removalPath(id: string, { force }: RemovalFlags): string {
  return `${NODES_PATH}/${encodeURIComponent(id)}${force ? '?force' : ''}`;
}

/** Resets members to the weights they were started with. */
export function rebalance(shell: ClientShell): Promise<void> {
  return applyChange('/cache/cluster/rebalance', { method: 'POST' }, shell);
}

/** Parses a migration rate in bytes per second. */
function parseRate(size: string): number {
  const rate = parseSize(size);
  if (rate >= MIGRATION_RATE_MIN && rate <= MIGRATION_RATE_MAX) return rate;
  const range = `${formatSize(MIGRATION_RATE_MIN)} to ${formatSize(MIGRATION_RATE_MAX)}`;
  throw new InputError(`the rate must be from ${range} per second, got ${size}`);
}

/** Sets the migration rate limit and, optionally, the rebalance threshold. */
async function setRate(shell: ClientShell, size: string, percent?: string): Promise<void> {
  const rate = parseRate(size);
  const threshold =
    percent === undefined ? undefined : parseCount(percent, 'the threshold', MAX_THRESHOLD);
  const request = { method: 'POST', body: { rate, threshold } };
  const response = await send('/cache/cluster/rebalance', request, shell);
  const text = `${formatSize(rate)} per second, threshold ${response.threshold} %`;
  printResult(shell, response, text);
  reportOmissions(
    shell,
    silentNodes(Array.isArray(response.unconfirmed) ? response.unconfirmed : []),
  );
}

/** Removes a member that is down. */
export async function forgetNode(shell: Shell<RemovalFlags>, id: string): Promise<void> {
  const target = await pickReachableNode(NODES_PATH, shell);
  const { nodes } = await fetchFromNode<MembersDocument>(NODES_PATH, target);
  const state = nodes.find((node) => node.id === id)?.state;
  if (state === 'alive' || state === 'suspect') {
    throw new InputError(
      `${id} is ${state}: decommission it with "orlop cluster leave --url …" instead`,
    );
  }
  await applyChange(removalPath(id, shell.flags), { method: 'DELETE' }, target);
}

function parseDatabaseList(text: string): number[] {
  const mask = parseDatabases(text);
  if (mask) return databasesIn(mask);
  throw new InputError(`"${text}" is not all or a list of databases, each ${DATABASE_RULE}`);
}

function parseShard(text: string): number {
  if (/^\d{1,4}$/.test(text)) return Number(text);
  throw new InputError(`"${text}" is not a shard number`);
}

/** Decommissions the node at `--url`. */
export async function leaveCluster(shell: Shell<RemovalFlags>): Promise<void> {
  if (resolveConnection(shell).urls.length > 1) {
    throw new InputError('--url must name exactly one node to leave');
  }
  const { self } = await fetchFromNode<MembersDocument>(NODES_PATH, shell);
  await begin(removalPath(self, shell.flags), { method: 'DELETE' }, shell);
}

const FORCE = ['--force', 'remove it even if keys lose a copy, or their only one'] as const;

/** Adds a subcommand that connects to a node. */
export function subcommand(
  cluster: CliCommand,
  name: string,
  summary: string,
  timeout?: string,
): CliCommand {
  return addConnectionFlags(cluster.command(name), timeout).summary(summary);
}

/** The node responds only once all members have voted, and writes have resumed. */
const RESHARDING_TIMEOUT = '60s';

function definePlacementChanges(cluster: CliCommand): void {
  subcommand(cluster, 'add', 'add an empty standalone node to the cluster')
    .description('Makes a standalone node join this cluster. The node must have no cache keys.')
    .argument('<address>', 'its gossip address, HOST:GOSSIP_PORT')
    .option('--discard-strong-keys', 'add it even if it has strong keys, which it sets aside')
    .handle((shell: Shell<ConnectionFlags & { discardStrongKeys?: boolean }>, address: string) => {
      if (!/.:\d{1,5}$/.test(address)) {
        throw new InputError(`"${address}" is not an address: expected HOST:GOSSIP_PORT`);
      }
      const body = { address, discard_strong_keys: shell.flags.discardStrongKeys };
      return begin(NODES_PATH, { method: 'POST', body }, shell);
    });
  subcommand(cluster, 'set-weight', 'set the weight of a node')
    .description('Sets the weight of a member: its share of the data relative to the others.')
    .argument('<node>', 'node name')
    .argument('<weight>', '0 to 1000; 0 stores no data')
    .handle((shell: ClientShell, id: string, text: string) => {
      if (!/^\d{1,4}$/.test(text) || Number(text) > MAX_WEIGHT)
        throw new InputError(`"${text}" is not a weight: expected 0 to ${MAX_WEIGHT}`);
      return post(NODES_PATH, { id, weight: Number(text) }, shell);
    });
  subcommand(cluster, 'set-replicas', 'change the number of copies')
    .description('Sets the replication factor. Data migrates to match, while requests go on.')
    .argument('<copies>', `copies of each key, in total: 1 to ${MAX_REPLICAS}`)
    .handle((shell: ClientShell, text: string) => {
      const replicas = parseCount(text, 'the number of copies', MAX_REPLICAS);
      return post('/cache/cluster/replicas', { replicas }, shell);
    });
  subcommand(cluster, 'unshard', 'make empty databases unsharded', RESHARDING_TIMEOUT)
    .description(
      'Gives all keys of a database one master, so that scripts and transactions need no hash ' +
        'tags. The database must be empty, and all members up.',
    )
    .argument('<databases>', 'database numbers, separated by commas, or all')
    .handle((shell: ClientShell, text: string) =>
      post('/cache/cluster/unshard', { databases: parseDatabaseList(text) }, shell),
    );
  subcommand(cluster, 'shard', 'make databases sharded', RESHARDING_TIMEOUT)
    .description(
      'Spreads the keys of a database over all nodes. Scripts and transactions then need hash ' +
        'tags. All members must be up, and the database refuses writes for a moment. With more ' +
        'nodes than copies, it must be empty, or "set-replicas" must first give each all keys.',
    )
    .argument('<databases>', 'database numbers, separated by commas, or all')
    .handle((shell: ClientShell, text: string) =>
      post('/cache/cluster/shard', { databases: parseDatabaseList(text) }, shell),
    );
  subcommand(cluster, 'split', 'split a range')
    .description('Splits a range at a key. Requires the range partitioner.')
    .argument('<key>', 'first key of the new range, as text')
    .handle((shell: ClientShell, key: string) =>
      post('/cache/partitioning', { split: key }, shell),
    );
  subcommand(cluster, 'rebalance', 'reset nodes to their configured weights')
    .description('Resets each owner to the weight it was started with, unless that is 0.')
    .handle(rebalance);
  subcommand(cluster, 'set-rate', 'set the migration rate limit')
    .description('Sets the migration rate limit of every node, until that node restarts.')
    .argument('<rate>', 'bytes per second, 64kb to 16gb')
    .argument(
      '[threshold]',
      'percent above its fair share at which a node is unbalanced, 1 to 1000',
    )
    .handle(setRate);
}

function defineSetLease(cluster: CliCommand): void {
  const range = [MIN_MASTER_LEASE_MS, MAX_MASTER_LEASE_MS].map(formatDurationExactly).join(' to ');
  subcommand(cluster, 'set-lease', "change the length of the masters' lease")
    .description(
      'Sets how long a master may edit without hearing from a majority. A longer lease rides out ' +
        'starved hosts, and delays each failover. Raise --failure-timeout with it.',
    )
    .argument('<duration>', range)
    .handle((shell: ClientShell, text: string) => {
      const ms = parseDurationWithUnit(text);
      if (ms < MIN_MASTER_LEASE_MS || ms > MAX_MASTER_LEASE_MS)
        throw new InputError(`"${text}" is not a length of the lease: expected ${range}`);
      return post('/cache/cluster/lease', { lease_ms: ms }, shell);
    });
}

function defineFollowing(cluster: CliCommand): void {
  subcommand(cluster, 'follow', "make durable databases copies of another region's")
    .description(
      'Makes this cluster a standby for durable databases of a remote cluster. They take no ' +
        'writes here until they are promoted.',
    )
    .argument('<remote>', 'the name of the remote cluster, as in --remote')
    .argument('<databases>', 'database numbers, separated by commas')
    .handle((shell: ClientShell, remote: string, text: string) =>
      post('/cache/cluster/follow', { remote, databases: parseDatabaseList(text) }, shell),
    );
  subcommand(cluster, 'promote', 'let databases that follow another region take writes')
    .description('Stops following. Writes that have not arrived by then are refused for good.')
    .argument('<databases>', 'database numbers, separated by commas, or all')
    .handle((shell: ClientShell, text: string) =>
      post('/cache/cluster/promote', { databases: parseDatabaseList(text) }, shell),
    );
}

export function defineChanges(cluster: CliCommand): void {
  definePlacementChanges(cluster);
  defineSetLease(cluster);
  defineFollowing(cluster);
  subcommand(cluster, 'replace', 'replace a dead node with a standby')
    .description('Gives the partitions and weight of a member to a standby member with weight 0.')
    .argument('<node>', 'the dead member')
    .argument('<standby>', 'the standby member')
    .handle((shell: ClientShell, id: string, by: string) =>
      post(NODES_PATH, { id: by, replaces: id }, shell),
    );
  subcommand(cluster, 'forget', 'remove a permanently failed node')
    .description(
      'Removes a member that is down. The other nodes take over its partitions. If a durable ' +
        'database waits for it, this says which writes are given up, and needs --force.',
    )
    .argument('<node>', 'node name')
    .option(...FORCE)
    .handle(forgetNode);
  subcommand(cluster, 'recover', 'continue with a surviving minority')
    .description(
      'Removes the lost members of a cluster that has no majority left. Writes that only they ' +
        'have are given up. If they are still running, there are two clusters until they meet ' +
        'again. Without an argument, names the lost members and changes nothing.',
    )
    .argument('[lost]', 'the names of all lost members, separated by commas')
    .handle((shell: ClientShell, lost: string | undefined) => {
      if (resolveConnection(shell).urls.length > 1) {
        throw new InputError('--url must name exactly one surviving node');
      }
      return post('/cache/cluster/recover', { lost: lost?.split(',') ?? [] }, shell);
    });
  subcommand(cluster, 'reset-shard', 'start shards anew that have lost their majority')
    .description(
      'Deletes all strong keys and locks of a shard whose voters are gone for good, and makes it ' +
        'available again. Without --confirm, names the shards and changes nothing.',
    )
    .argument('<shard>', 'a shard number, or "all" for every shard without a majority')
    .option('--confirm <shards>', 'the numbers of the shards to reset, separated by commas')
    .handle((shell: Shell<ConnectionFlags & { confirm?: string }>, text: string) => {
      const shard = text === 'all' ? text : parseShard(text);
      const body = { shard, confirm: shell.flags.confirm?.split(',').map(parseShard) };
      return post('/cache/cluster/reset-shard', body, shell);
    });
  subcommand(cluster, 'raise-version', 'finish an upgrade by raising the cluster version')
    .description(
      'Turns on the formats and commands of a new release, once every member runs it. This ' +
        'cannot be undone: nodes can no longer be rolled back to an earlier release.',
    )
    .argument('[version]', 'by default, the highest that any member supports')
    .handle((shell: ClientShell, text: string | undefined) => {
      const version =
        text === undefined ? undefined : parseCount(text, 'the version', MAX_CLUSTER_VERSION);
      return post('/cache/cluster/raise-version', { version }, shell);
    });
  subcommand(cluster, 'leave', 'decommission the node')
    .description('Makes the node migrate its data to the other nodes and stop.')
    .option(...FORCE)
    .handle(leaveCluster);
}
