/**
 * The read-only `orlop cluster` subcommands. They try each address in turn: any node can report on
 * the cluster, and the first may be down.
 */

import { formatDuration, formatDurationExactly } from '../../base/durations.js';
import { InputError } from '../../base/errors.js';
import { endpointOf } from '../../base/hosts.js';
import { formatSize } from '../../base/sizes.js';
import { SLOTS } from '../../base/slot.js';
import { sleep, systemTimers } from '../../base/timers.js';
import type {
  MembersDocument,
  PartitioningDocument,
  StatusDocument,
  StatusNode,
} from '../../protocol/http/clusterDocuments.js';
import { summarizeUnsharded } from '../../protocol/http/unshardedSummary.js';
import type { ClientShell, ConnectionFlags } from '../connectionFlags.js';
import { print, printResult, type Shell } from '../context.js';
import { EXIT } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
import { fetchFromAnyNode } from '../nodeHttp.js';
import { formatTable } from '../table.js';

const BAR_WIDTH = 40;

/** Renders a progress bar followed by counts. */
export function progressBar(done: number, total: number, bytes: number): string {
  const share = total === 0 ? 1 : done / total;
  const bar = '█'.repeat(Math.round(Math.min(share, 1) * BAR_WIDTH)).padEnd(BAR_WIDTH, '░');
  return `${bar} ${Math.floor(100 * share)} % | ${done} of ${total} | ${formatSize(bytes)}`;
}

export const NODES_PATH = '/cache/cluster/nodes';
/** Refresh interval of `watch`. */
const WATCH_MS = 1_000;
const CLEAR_SCREEN = '\u001b[2J\u001b[H';

const fetchPartitioning = (shell: ClientShell): Promise<PartitioningDocument> =>
  fetchFromAnyNode('/cache/partitioning', shell);

const formatOptional = <T>(value: T | null, show: (value: T) => string): string =>
  value === null ? '-' : show(value);

function summaryText({ partitioning, replication }: StatusDocument): string {
  const { factor, copies, strategy, sync_status: sync } = replication;
  const copiesText = copies === factor ? copies : `${copies} of ${factor}`;
  const { casting_vote: holder, lease_ms: leaseMs } = replication;
  const vote = holder === undefined ? '' : `, casting vote ${holder}`;
  const lease = leaseMs === undefined ? '' : `, lease ${formatDurationExactly(leaseMs)}`;
  return `${partitioning.algorithm}, ${strategy}, ${copiesText} copies, ${sync}${vote}${lease}`;
}

function rangesText({ splitting }: StatusDocument['partitioning']): string[] {
  if (splitting === undefined) return [];
  const { ranges, largest_bytes: bytes, hottest_requests_per_second: requests } = splitting;
  return [`${ranges} ranges, largest ${formatSize(bytes)}, hottest ${requests} requests/s`];
}

function shardsText({ shards }: StatusDocument): string[] {
  const rows = shards.map((shard) => [
    String(shard.shard),
    shard.leader ?? '-',
    formatOptional(shard.term, String),
    formatOptional(shard.commit_index, String),
    shard.voters.join() || '-',
    formatOptional(shard.keys, String),
    formatOptional(shard.bytes, formatSize),
  ]);
  const head = ['shard', 'leader', 'term', 'commit', 'voters', 'keys', 'size'];
  return rows.length === 0 ? [] : ['', formatTable([head, ...rows])];
}

function remotesText({ remotes = [] }: StatusDocument): string[] {
  const rows = remotes.map((remote) => [
    remote.name,
    remote.state,
    remote.nodes === 0 ? '-' : `${remote.connected_nodes} of ${remote.nodes}`,
    String(remote.lag_records),
    `${remote.lag_seconds.toFixed(1)}s`,
  ]);
  const head = ['remote', 'state', 'connected', 'queued', 'lag'];
  const followed = remotes.flatMap(({ name, followed_databases: databases = [] }) =>
    databases.map((database) => `database ${database} follows ${name}, and takes no writes here`),
  );
  return rows.length === 0 ? [] : ['', formatTable([head, ...rows]), ...followed];
}

function memoryText({ memory_usage: usedBytes, memory_limit: limitBytes }: StatusNode): string {
  if (usedBytes === null || limitBytes === null) return '-';
  return `${Math.round((100 * usedBytes) / limitBytes)} % of ${formatSize(limitBytes)}`;
}

function nodesText({ nodes, partitioning }: StatusDocument): string {
  const rows = nodes.map((node) => [
    node.id,
    node.client_address ?? endpointOf(node.host, node.port),
    node.status,
    node.role,
    `${partitioning.distribution[node.id] ?? 0} %`,
    formatOptional(node.keys, String),
    memoryText(node),
    formatOptional(node.requests_per_second, (rate) => `${Math.round(rate)}/s`),
    formatOptional(node.lag_seconds, (seconds) => `${seconds.toFixed(1)}s`),
    formatOptional(node.uptime, (seconds) => formatDuration(seconds * 1000)),
    node.version ?? '-',
  ]);
  const head = 'node address status role share keys memory requests lag uptime version'.split(' ');
  return formatTable([head, ...rows]);
}

function versionText(status: StatusDocument): string[] {
  const { cluster_version: version, max_cluster_version: highest, nodes } = status;
  if (version === null) return [];
  const line = `cluster version: ${version}`;
  if (highest !== version)
    return [`${line}; "orlop cluster raise-version" raises it to ${highest}`];
  const isUpgrading = nodes.some((node) => (node.max_cluster_version ?? 0) > version);
  const behind = nodes.filter((node) => node.max_cluster_version === version).map(({ id }) => id);
  return [isUpgrading ? `${line}; not upgraded yet: ${behind.join(', ')}` : line];
}

function backupsText({ backups }: StatusDocument): string[] {
  if (backups === undefined) return [];
  const { last_success: time, location, bytes = 0, next, running_on: node } = backups;
  const last = time === undefined ? 'none yet' : `${time}, ${formatSize(bytes)}, ${location}`;
  const running = node === undefined ? '' : `, running on ${node}`;
  return [`last backup: ${last}`, `next backup: due ${next}${running}`];
}

function statusText(status: StatusDocument): string {
  const { partitioning, health, distinct_keys: keys } = status;
  return [
    `cluster ${status.cluster_name}: ${health.overall}`,
    summaryText(status),
    ...(keys === null ? [] : [`distinct keys: ${keys}`]),
    ...rangesText(partitioning),
    ...summarizeUnsharded(status, ', '),
    ...versionText(status),
    ...backupsText(status),
    '',
    nodesText(status),
    ...shardsText(status),
    ...remotesText(status),
    ...health.issues.map((issue) => `! ${issue}`),
    ...(health.warnings ?? []).map((warning) => `warning: ${warning}`),
  ].join('\n');
}

/** `orlop cluster status` */
export async function showStatus(
  shell: Shell<ConnectionFlags & { check?: boolean }>,
): Promise<void> {
  const status = await fetchFromAnyNode<StatusDocument>('/cache/cluster/status', shell);
  print(shell, shell.flags.json ? jsonText(status) : statusText(status));
  if (shell.flags.check && status.health.overall !== 'healthy') shell.setExitCode(EXIT.negative);
}

/** `orlop cluster nodes` */
export async function showNodes(shell: ClientShell): Promise<void> {
  const members = await fetchFromAnyNode<MembersDocument>(NODES_PATH, shell);
  if (shell.flags.json) return print(shell, jsonText(members));
  const rows = members.nodes.map((node) => [
    node.id === members.self ? `${node.id} *` : node.id,
    endpointOf(node.host, node.port),
    node.state,
    node.zone || '-',
    String(node.weight),
    formatDuration(node.state_age_ms),
    node.version,
  ]);
  const head = ['node', 'address', 'state', 'zone', 'weight', 'since', 'version'];
  print(shell, formatTable([head, ...rows]));
}

/** `orlop cluster slots` */
export async function showSlots(shell: ClientShell, slot: string | undefined): Promise<void> {
  const document = await fetchPartitioning(shell);
  if (slot !== undefined) {
    const owners = ownersOfSlot(document, slot);
    return printResult(shell, { slot: Number(slot), owners }, owners.join(' '));
  }
  if (shell.flags.json) return print(shell, jsonText(document));
  const rows = Object.entries(document.distribution).map(([id, percent]) => {
    return [id, String(countOwned(id, document)), `${percent} %`];
  });
  print(shell, formatTable([['node', 'owned', 'share'], ...rows]));
}

function countOwned(id: string, { owners }: PartitioningDocument): number {
  const ranges = owners.filter((range) => range.owners.includes(id));
  return ranges.reduce((sum, { from, to }) => sum + to - from + 1, 0);
}

function ownersOfSlot(
  { owners, partitions }: PartitioningDocument,
  slot: string,
): readonly string[] {
  const number = /^\d{1,5}$/.test(slot) ? Number(slot) : SLOTS;
  if (number >= partitions) throw new InputError(`"${slot}" is not 0 to ${partitions - 1}`);
  return owners.find(({ from, to }) => from <= number && number <= to)?.owners ?? [];
}

/** `orlop cluster watch`; runs until the process is interrupted. */
export async function watchStatus(shell: ClientShell): Promise<void> {
  const clear = shell.stdout.isTTY === true ? CLEAR_SCREEN : '';
  for (;;) {
    const status = await fetchFromAnyNode<StatusDocument>('/cache/cluster/status', shell);
    if (shell.flags.json) print(shell, jsonText(status));
    else {
      const { migration } = await fetchPartitioning(shell);
      shell.stdout.write(clear);
      print(shell, statusText(status));
      if (migration) print(shell, progressBar(migration.done, migration.total, migration.bytes));
    }
    await sleep(systemTimers, WATCH_MS);
  }
}
