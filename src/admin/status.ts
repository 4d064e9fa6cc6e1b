/**
 * Builds the body of `GET /cache/cluster/status`: the cluster as one node sees it, with its health
 * issues. A pure function of its inputs.
 */

import { databasesIn, isInMask } from '../base/databases.js';
import { percentOf, timeLeftSuffix, type WorkProgress } from '../base/progressMeter.js';
import { slotOfDatabase } from '../base/slot.js';
import { durableIssues } from '../cluster/durable/durableStatus.js';
import type { GossipMember } from '../cluster/membership/member.js';
import { MAX_STALL_MS } from '../cluster/replication/flowControl.js';
import { SAFETY_SETTINGS } from '../config/runningSettings.js';
import type { ConsistencyLevel } from '../protocol/consistencyLevel.js';
import { distinctKeys } from '../protocol/distinctKeys.js';
import type {
  SplittingDocument,
  StatusDocument,
  StatusNode,
} from '../protocol/http/clusterDocuments.js';
import {
  countDegradedPartitions,
  type DegradedPartitions,
} from '../topology/degradedPartitions.js';
import { keyspaceShareOf, loadsOf, ownersOf, type Placement } from '../topology/placement.js';
import {
  isDraining,
  isMajorityIn,
  type Member,
  memberOf,
  membersOf,
  type Topology,
} from '../topology/topology.js';
import { clusterVersionOf, highestCommonVersion, versionsOf } from '../topology/versions.js';
import { backupWarnings, statusBackupsOf } from './backupStatus.js';
import { type BalanceSources, balanceWarnings, unshardedWarnings } from './balanceWarnings.js';
import type { NodeStats } from './nodeStatsSchemas.js';
import { statusRemotesOf } from './remoteStatus.js';
import { removalWarning } from './removalWarning.js';
import { missingVoterIssues, type ShardView, shardIssues, statusShardOf } from './shardStatus.js';

/** A node as gossip sees it. */
export interface MemberView extends Pick<GossipMember, 'id' | 'host' | 'port' | 'state'> {
  readonly zone?: string;
  readonly version?: string;
  /** Time spent in that state. */
  readonly stateAgeMs: number;
}

export interface StatusSources extends BalanceSources {
  readonly cluster: string;
  /** This node's default level. Without it, `one`. */
  readonly consistency?: ConsistencyLevel | undefined;
  /** Why this node has no cluster yet, or only a dissolved one. */
  readonly waitReason?: string | undefined;
  readonly members: readonly MemberView[];
  readonly topology: Topology | undefined;
  /** During a migration, the owners that have the data. */
  readonly previousPlacement?: Placement | undefined;
  /** The ids of nodes that gossip considers up, but that did not report their state. */
  readonly unresponsive?: readonly string[];
  readonly shards?: readonly ShardView[];
  /** The share of the migrating partitions that are complete; undefined without a migration. */
  readonly migrated: number | undefined;
  /** Present under range partitioning. */
  readonly ranges?: SplittingDocument | undefined;
}

/** Replication lag above which the status is `lagging`. */
const LAG_THRESHOLD_MS = 5_000;
const PRESENT = ['alive', 'suspect'];

function percent(part: number, total: number): number {
  return total === 0 ? 0 : Math.round((10_000 * part) / total) / 100;
}

function roleOf(id: string, sources: StatusSources, isPresent: boolean): string {
  const { topology, stats, unresponsive = [] } = sources;
  if (topology !== undefined && isDraining(topology, id)) return 'leaving';
  const own = stats.get(id);
  const member = topology && memberOf(topology.target, id);
  if (member !== undefined && own?.leaveWaitsFor !== undefined) return 'leaving';
  if (member !== undefined) return member.weight > 0 ? 'owner' : 'standby';
  // A node that has left stops responding a moment before gossip reports it.
  return isPresent && !own?.isDecommissioned && !unresponsive.includes(id) ? 'joining' : 'none';
}

/** By node: the age of the oldest write that any other node has yet to deliver to it. */
function lagsMsOf({ stats }: StatusSources): Map<string, number> {
  const lagsMs = new Map([...stats.keys()].map((id) => [id, 0]));
  for (const { id, ageMs } of [...stats.values()].flatMap(({ lags = [] }) => lags))
    lagsMs.set(id, Math.max(ageMs, lagsMs.get(id) ?? 0));
  return lagsMs;
}

function figuresOf(own: NodeStats | undefined, lagMs: number | undefined) {
  return {
    memory_usage: own?.memoryBytes ?? null,
    memory_limit: own?.memoryLimitBytes ?? null,
    keys: own?.keys ?? null,
    uptime: own === undefined ? null : Math.round(own.uptimeMs / 1000),
    requests_per_second: own?.requestsPerSecond ?? null,
    cpu_percent: own?.cpuPercent ?? null,
    lag_seconds: lagMs === undefined ? null : Math.round(lagMs) / 1000,
  };
}

/** A node that both catches up and receives partitions reports what it has done less of. */
function progressFieldsOf(own: NodeStats | undefined) {
  const progress = slowestOf([own?.catchUp, own?.migration]);
  if (progress === undefined) return undefined;
  const { remainingMs } = progress;
  return {
    progress_percent: percentOf(progress),
    ...(remainingMs !== undefined && { remaining_seconds: Math.ceil(remainingMs / 1000) }),
  };
}

function slowestOf(all: readonly (WorkProgress | undefined)[]): WorkProgress | undefined {
  return all.filter((it) => it !== undefined).sort((a, b) => a.share - b.share)[0];
}

function withProgress(issue: string, progress: WorkProgress | undefined): string {
  return progress ? `${issue}: ${percentOf(progress)} % done${timeLeftSuffix(progress)}` : issue;
}

function migrationIssues({ migrated, stats }: StatusSources): string[] {
  if (migrated === undefined) return [];
  const slowest = slowestOf([...stats.values()].map(({ migration }) => migration));
  return [withProgress('migration in progress', slowest ?? { share: migrated })];
}

function nodesOf(sources: StatusSources, availability: Availability | undefined): StatusNode[] {
  const { members, topology, stats, placement } = sources;
  const removal = placement && availability && { ...sources, ...availability, placement };
  const lagsMs = lagsMsOf(sources);
  const seen = new Map(members.map((member) => [member.id, member]));
  const entries = new Map(membersOf(topology).map((member) => [member.id, member]));
  const known = new Map<string, Member | MemberView>([...entries, ...seen]);
  return [...known.values()].map(({ id, host, port, zone = '' }) => {
    const warning = removal && removalWarning(id, removal);
    const { state: status = 'unknown', version = null } = seen.get(id) ?? {};
    const entry = entries.get(id);
    const clientAddress = entry?.clientAddress;
    return {
      id,
      host,
      port,
      ...(clientAddress !== undefined && { client_address: clientAddress }),
      status,
      role: roleOf(id, sources, PRESENT.includes(status)),
      zone: entry?.zone ?? zone,
      weight: (topology && memberOf(topology.target, id))?.weight ?? 0,
      version,
      max_cluster_version: entry === undefined ? null : versionsOf(entry).highest,
      ...figuresOf(stats.get(id), lagsMs.get(id)),
      ...progressFieldsOf(stats.get(id)),
      ...(warning !== undefined && { removal_warning: warning }),
    };
  });
}

function distinctKeysOf(sources: StatusSources): number | null {
  const holders = sources.previousPlacement ?? sources.placement;
  if (holders === undefined) return null;
  return distinctKeys(
    [...sources.stats].map(([id, { keys, strayKeys, keyspaceShare }]) => ({
      keys,
      stray_keys: strayKeys,
      keyspace_share: keyspaceShare ?? keyspaceShareOf(holders, id),
    })),
  );
}

function unshardedOf({ topology, placement, previousPlacement }: StatusSources) {
  const holders = previousPlacement ?? placement;
  if (topology?.target.unsharded === undefined || holders === undefined) return undefined;
  const entries = databasesIn(topology.target.unsharded).map((database) => {
    const slot = slotOfDatabase(database);
    return { database, slot, owners: ownersOf(holders, slot).map(({ id }) => id) };
  });
  return { unsharded_databases: entries };
}

/** Each node's percentage of all partition replicas, by id. */
export function distributionOf(placement: Placement): Record<string, number> {
  const loads = loadsOf(placement);
  const entries = placement.members.map(({ id }, at) => {
    return [id, percent(loads[at] ?? 0, placement.owners.length)] as const;
  });
  return Object.fromEntries(entries);
}

/** Availability of the members and their partitions. */
interface Availability extends DegradedPartitions {
  readonly down: readonly string[];
  readonly recovering: readonly string[];
  readonly hasMajority: boolean;
  readonly isUp: (id: string) => boolean;
}

function availabilityOf(placement: Placement, sources: StatusSources): Availability {
  const { members, stats, topology, previousPlacement = placement } = sources;
  const present = new Set(
    members.filter(({ state }) => PRESENT.includes(state)).map(({ id }) => id),
  );
  const ids = placement.members.map(({ id }) => id);
  const down = ids.filter((id) => !present.has(id));
  // A node that runs without this cluster's state neither votes nor serves its partitions.
  const takesPart = (id: string): boolean =>
    present.has(id) && (stats.get(id)?.cluster ?? topology?.cluster) === topology?.cluster;
  const hasMajority = isMajorityIn(topology, takesPart);
  const all = membersOf(topology).map(({ id }) => id);
  const recovering = all.filter((id) => takesPart(id) && stats.get(id)?.recovering);
  return {
    down,
    recovering,
    hasMajority,
    isUp: (id) => present.has(id),
    ...countDegradedPartitions(previousPlacement, takesPart, recovering),
  };
}

function downIssue(id: string, members: readonly MemberView[]): string {
  const member = members.find((candidate) => candidate.id === id);
  if (member === undefined) return `${id} has not been seen since this node started`;
  const state = member.state === 'left' ? 'stopped' : member.state;
  return `${id} has been ${state} for ${Math.round(member.stateAgeMs / 1000)} s`;
}

/** Issues for nodes that are alive in gossip but do not take part in this cluster. */
function foreignNodeIssues({ stats, topology }: StatusSources): string[] {
  return [...stats].flatMap(([id, { cluster }]) => {
    if (cluster === undefined || cluster === topology?.cluster) return [];
    if (cluster !== '') return [`${id} is in another cluster with the same name`];
    const isMember = topology && memberOf(topology.target, id) !== undefined;
    return isMember ? [`${id} has lost its cluster state and has not been readmitted yet`] : [];
  });
}

/** Configurations that work now, but cannot be safe. They do not change the overall health. */
function warningsOf({ stats, topology }: StatusSources): string[] {
  const members = topology?.target.members ?? [];
  const unsafe = members.filter(({ id }) => members.length > 1 && stats.get(id)?.mayForgetCluster);
  return unsafe.map(
    ({ id }) =>
      `${id} has neither --join nor --data-dir: if it restarts while no other member can reach ` +
      'it, it forms a second cluster',
  );
}

/**
 * If these settings differ, a node evicts or refuses what the others keep, or a read through one
 * misses a write that another has acknowledged.
 */
function settingIssues({ stats, topology }: StatusSources): string[] {
  const weights = new Set(topology?.target.members.map(({ weight }) => weight).filter(Boolean));
  const nodesByValue = new Map<string, Map<string, string[]>>();
  for (const id of [...stats.keys()].sort()) {
    for (const [name, text] of Object.entries(stats.get(id)?.sharedSettings ?? {})) {
      // A node with more weight holds more keys, and may need larger quotas.
      const value = name === 'quota' && weights.size > 1 ? text.replace(/=\w+/g, '') : text;
      const nodes = nodesByValue.get(name) ?? new Map<string, string[]>();
      nodesByValue.set(name, nodes.set(value, [...(nodes.get(value) ?? []), id]));
    }
  }
  return [...nodesByValue].flatMap(([name, nodes]) => {
    const groups = [...nodes].map(([value, ids]) => `${value} on ${ids.join(', ')}`);
    return groups.length > 1 ? [`the setting ${name} differs: ${groups.join('; ')}`] : [];
  });
}

/**
 * If no certificate covers its node's host, the clients verify a name that all nodes share. If some
 * do, the clients verify the hosts, and cannot connect to the other nodes.
 */
function certificateIssues({ stats }: StatusSources): string[] {
  const idsOf = (covers: boolean): string[] =>
    [...stats.keys()].filter((id) => stats.get(id)?.certificateCoversHost === covers).sort();
  if (idsOf(true).length === 0) return [];
  return idsOf(false).map(
    (id) =>
      `the TLS certificate of ${id} is not valid for its advertised host, so clients cannot ` +
      'connect to it: issue one that is',
  );
}

function unsavedWarnings({ stats }: StatusSources): string[] {
  return SAFETY_SETTINGS.flatMap((name) => {
    const ids = [...stats.keys()].filter((id) => stats.get(id)?.unsavedSettings?.includes(name));
    if (ids.length === 0) return [];
    return `a restart of ${ids.sort().join(', ')} undoes the change of ${name}: configure it too`;
  });
}

function nodeTexts(
  { stats }: StatusSources,
  kind: 'linkIssues' | 'quotaIssues' | 'quotaWarnings',
): string[] {
  return [...stats].flatMap(([id, own]) => own[kind]?.map((text) => `${id} ${text}`) ?? []).sort();
}

function ignoredWarnings({ stats }: StatusSources): string[] {
  const warnings = new Set([...stats.values()].flatMap((it) => it.ignoredSettings ?? []));
  return [...warnings].map((warning) => {
    const ids = [...stats.keys()].filter((id) => stats.get(id)?.ignoredSettings?.includes(warning));
    return `on ${ids.sort().join(', ')}, ${warning}`;
  });
}

/** Members that are up, and lack another one's writes for long, or no longer delay its answers. */
function lagIssues(sources: StatusSources, { isUp }: Availability): string[] {
  const lags = [...sources.stats.values()].flatMap(({ lags = [] }) => lags);
  const behind = lags.filter(({ isBehind, ageMs }) => isBehind && ageMs >= MAX_STALL_MS);
  return [...lagsMsOf(sources)]
    .filter(([id, ms]) => (ms > LAG_THRESHOLD_MS || behind.some((it) => it.id === id)) && isUp(id))
    .map(([id, ms]) => `${id} lacks writes that are ${Math.round(ms / 1000)} s old`);
}

function reshardingIssues({ topology }: StatusSources): string[] {
  const { resharding = 0, unsharded = 0 } = topology?.target ?? {};
  return databasesIn(resharding).map((database) => {
    const next = isInMask(unsharded, database) ? 'sharded' : 'unsharded';
    return `database ${database} takes no writes while it becomes ${next}`;
  });
}

function lostCopiesIssues({ topology, placement }: StatusSources): string[] {
  if (topology?.lostCopies === undefined || placement === undefined) return [];
  const copies = `${placement.copies} of ${topology.target.replicas} copies`;
  return [`owners were removed, and each key has only ${copies}: add a node`];
}

/** The issues that a node reports of itself. */
const NODE_ISSUES = [
  'clockIssue',
  'diskIssue',
  'threadIssue',
  'roleIssue',
  'durableIssue',
] as const;

function demotionIssue(id: string, own: NodeStats | undefined): string {
  if (own?.hasCaughtUp) return `${id} is demoted, and has caught up`;
  return withProgress(`${id} is demoted until it has caught up`, own?.catchUp);
}

function issuesOf(sources: StatusSources, availability: Availability | undefined): string[] {
  const { stats, members, topology, waitReason, unresponsive = [] } = sources;
  if (availability === undefined) {
    const suffix = waitReason === undefined ? '' : `: ${waitReason}`;
    return [`this node has not joined a cluster yet${suffix}`];
  }
  const { down, recovering, unavailable, underReplicated, hasMajority } = availability;
  const demoted = topology?.target.members.filter((member) => member.demoted) ?? [];
  const catchingUp = demoted.filter(({ id }) => !down.includes(id));
  return [
    ...(waitReason === undefined ? [] : [waitReason]),
    ...down.map((id) => downIssue(id, members)),
    ...unresponsive.map((id) => `${id} did not report its state`),
    ...foreignNodeIssues(sources),
    ...nodeTexts(sources, 'linkIssues'),
    ...lagIssues(sources, availability),
    ...[...stats].flatMap(([id, own]) =>
      NODE_ISSUES.flatMap((it) => (own[it] ? `${id} ${own[it]}` : [])),
    ),
    ...recovering.map((id) => withProgress(`${id} is recovering`, stats.get(id)?.catchUp)),
    ...catchingUp.map(({ id }) => demotionIssue(id, stats.get(id))),
    ...(unavailable > 0 ? [`${unavailable} partitions have no reachable owner`] : []),
    ...(underReplicated > 0 ? [`${underReplicated} partitions are under-replicated`] : []),
    ...lostCopiesIssues(sources),
    ...reshardingIssues(sources),
    ...durableIssues(topology, down, hasMajority),
    ...(hasMajority
      ? []
      : [
          'a majority of the members is unreachable: the topology cannot be changed, and ' +
            'edits of counters and collections may be refused. Bring the missing members back ' +
            'with their data or, if they are gone for good, run "orlop cluster recover"',
        ]),
    // A node that did not report may lead a shard or vote in it.
    ...(unresponsive.length > 0 ? [] : shardIssues(sources.shards ?? [])),
    ...migrationIssues(sources),
  ];
}

/** The steps of a join before and after its migration, in which no other node should stop. */
function joinIssues({ topology, stats, shards = [] }: StatusSources): string[] {
  if (topology === undefined) return [];
  const waiting = [...stats].filter(([, { cluster }]) => cluster === '');
  return [
    ...waiting.map(([id]) => `${id} has not been admitted yet`),
    ...missingVoterIssues(topology, shards),
  ];
}

function leaveIssues({ stats }: StatusSources): string[] {
  return [...stats].flatMap(([id, { leaveWaitsFor }]) =>
    leaveWaitsFor === undefined ? [] : [`${id} is leaving, and waits for ${leaveWaitsFor}`],
  );
}

function healthOf(
  sources: StatusSources,
  availability: Availability | undefined,
): Pick<StatusDocument['health'], 'overall' | 'issues'> {
  const faults = issuesOf(sources, availability);
  // They hide no other issue, so that a rolling restart that changes a setting can wait for those.
  const settings = [
    ...settingIssues(sources),
    ...certificateIssues(sources),
    ...nodeTexts(sources, 'quotaIssues'),
  ];
  const issues = [...faults, ...leaveIssues(sources)];
  if (availability === undefined || availability.unavailable > 0)
    return { overall: 'unavailable', issues: [...issues, ...settings] };
  const isOnlyMigrating = sources.migrated !== undefined && faults.length === 1;
  const isDegraded = settings.length > 0 || (faults.length > 0 && !isOnlyMigrating);
  // Only now, because any other issue may be their cause.
  if (faults.length === 0) issues.push(...joinIssues(sources));
  const overall = isDegraded ? 'degraded' : issues.length > 0 ? 'rebalancing' : 'healthy';
  return { overall, issues: [...issues, ...settings] };
}

function syncStatus(sources: StatusSources, availability?: Availability): string {
  if (availability === undefined) return 'unknown';
  if (sources.migrated !== undefined) return 'migrating';
  if (availability.unavailable + availability.underReplicated > 0) return 'degraded';
  const isDemoted = sources.topology?.target.members.some(({ demoted }) => demoted);
  return isDemoted || lagIssues(sources, availability).length > 0 ? 'lagging' : 'in_sync';
}

/** A node that has left may run on, but its state is no concern of the cluster's. */
function withoutDeparted(sources: StatusSources): StatusSources {
  const members = new Set(membersOf(sources.topology).map(({ id }) => id));
  const stats = [...sources.stats].filter(([id, own]) => members.has(id) || !own.isDecommissioned);
  return { ...sources, stats: new Map(stats) };
}

export function statusDocument(all: StatusSources): StatusDocument {
  const sources = withoutDeparted(all);
  const { topology, placement, cluster } = sources;
  const availability = placement && availabilityOf(placement, sources);
  const warnings = [
    warningsOf,
    unsavedWarnings,
    balanceWarnings,
    unshardedWarnings,
    ignoredWarnings,
    backupWarnings,
  ].flatMap((of) => of(sources));
  warnings.push(...nodeTexts(sources, 'quotaWarnings'));
  const reports = [...sources.stats.values()].flatMap(({ remotes = [] }) => remotes);
  const backups = statusBackupsOf(sources.stats);
  const hashed = (topology?.partitioner ?? 'hash') === 'hash';
  return {
    cluster_name: cluster,
    cluster_version: topology === undefined ? null : clusterVersionOf(topology),
    max_cluster_version: topology === undefined ? null : highestCommonVersion(membersOf(topology)),
    nodes: nodesOf(all, availability).sort((a, b) => (a.id < b.id ? -1 : 1)),
    distinct_keys: distinctKeysOf(sources),
    partitioning: {
      algorithm: hashed ? 'consistent-hashing' : 'range',
      distribution: placement === undefined ? {} : distributionOf(placement),
      ...(sources.ranges && { splitting: sources.ranges }),
      ...unshardedOf(sources),
    },
    replication: {
      factor: topology?.target.replicas ?? 0,
      copies: placement?.copies ?? 0,
      strategy: topology?.strategy ?? 'multi-master',
      consistency: sources.consistency ?? 'one',
      sync_status: syncStatus(sources, availability),
      ...(topology?.castingVote !== undefined && { casting_vote: topology.castingVote }),
      ...(topology?.lease !== undefined && { lease_ms: topology.lease.ms }),
    },
    shards: sources.shards?.map(statusShardOf) ?? [],
    ...(reports.length > 0 && { remotes: statusRemotesOf(reports, topology) }),
    ...(backups && { backups }),
    health: { ...healthOf(sources, availability), ...(warnings.length > 0 && { warnings }) },
  };
}
