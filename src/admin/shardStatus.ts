/** The cluster's view of each shard of the strong keyspace, merged from its nodes' reports. */

import type { StatusShard } from '../protocol/http/clusterDocuments.js';
import { nodeOfRaftId, raftIdOf, wantedVoters } from '../topology/shards.js';
import type { Topology } from '../topology/topology.js';
import type { NodeStats, ShardReport } from './nodeStatsSchemas.js';

export interface ShardView {
  readonly shard: number;
  /** The leader's report, or else the most advanced one; undefined if no node knows the group. */
  readonly report: ShardReport | undefined;
  /** Whether a majority of the voters has reported. A leader outlasts it by a second or two. */
  readonly hasMajority: boolean;
  /**
   * `electing`: no leader, but a majority of the voters runs. `stalled`: the same, for longer than
   * elections take. `no majority`: no leader, and too few voters to elect one.
   */
  readonly state: 'available' | 'electing' | 'stalled' | 'no majority';
}

/** Several election timeouts, so that a split vote on a busy machine is not reported. */
const STALLED_MS = 10_000;

/** A shard rejects the write that would exceed its quota, so it seldom reaches all of it. */
const FULL_PERCENT = 90;

/** Best first. A deposed leader that does not know it yet has a lower term than its successor. */
function compareReports(a: ShardReport, b: ShardReport): number {
  return (
    Number(b.isLeader) - Number(a.isLeader) ||
    Number(b.leader !== undefined) - Number(a.leader !== undefined) ||
    b.term - a.term ||
    b.commitIndex - a.commitIndex
  );
}

/** `stats` has the nodes that responded, including this one. */
export function shardViews(
  topology: Topology | undefined,
  stats: ReadonlyMap<string, NodeStats>,
): ShardView[] {
  const nodes = [...stats]
    .filter(([, { cluster = topology?.cluster }]) => cluster === topology?.cluster)
    .map(([id, { instanceId = '', shards = [] }]) => ({ id, instanceId, shards }));
  return (topology?.shards ?? []).map(({ generation, founder }, shard): ShardView => {
    const reportOf = ({ shards }: (typeof nodes)[number]): ShardReport[] =>
      shards.filter((it) => it.shard === shard && it.generation === generation);
    const known = nodes.flatMap(reportOf).filter(({ voterIds }) => voterIds.length > 0);
    const [report] = known.sort(compareReports);
    // A node that has lost its state has the name of a voter, but another Raft id. Until a group
    // has started, its only voter is the founder.
    const voters = nodes.filter((node) =>
      report ? report.voterIds.includes(raftIdOf(node)) : node.instanceId === founder,
    );
    const hasMajority = 2 * voters.length > (report?.voterIds.length ?? 1);
    const view = { shard, report, hasMajority };
    if (report?.leader !== undefined) return { ...view, state: 'available' };
    if (!hasMajority) return { ...view, state: 'no majority' };
    const hasWaited = voters.flatMap(reportOf).every((it) => it.leaderlessMs >= STALLED_MS);
    return { ...view, state: report && hasWaited ? 'stalled' : 'electing' };
  });
}

export function statusShardOf({ shard, report }: ShardView): StatusShard {
  return {
    shard,
    leader: report?.leader ?? null,
    term: report?.term ?? null,
    commit_index: report?.commitIndex ?? null,
    voters: report?.voterIds.map(nodeOfRaftId).sort() ?? [],
    learners: report?.learners ?? [],
    keys: report?.keys ?? null,
    bytes: report?.bytes ?? null,
    quota_bytes: report?.quotaBytes ?? null,
  };
}

/** The numbers of the shards in a state. */
export function shardsIn(views: readonly ShardView[], state: ShardView['state']): number[] {
  return views.filter((view) => view.state === state).map(({ shard }) => shard);
}

/** For example `shard 3` or `shards 3, 5`. */
export function nameShards(shards: readonly number[]): string {
  return `${shards.length === 1 ? 'shard' : 'shards'} ${shards.join(', ')}`;
}

function quotaIssues(views: readonly ShardView[]): string[] {
  const full = views
    .filter(({ report }) => report && 100 * report.bytes > FULL_PERCENT * report.quotaBytes)
    .map(({ shard }) => shard);
  if (full.length === 0) return [];
  return [
    `over ${FULL_PERCENT} % of the quota is used in ${nameShards(full)}: strong writes that do ` +
      'not fit get NO_SPACE; delete strong keys or raise --strong-memory',
  ];
}

/** Until a member votes in all its shards, stopping another one may cost them their majority. */
export function missingVoterIssues(topology: Topology, views: readonly ShardView[]): string[] {
  if (topology.target.members.length === 1) return [];
  const wanted = wantedVoters(topology);
  return topology.target.members.flatMap((member) => {
    const shards = views
      .filter(({ shard }) => wanted[shard]?.some(({ id }) => id === member.id))
      .filter(({ report }) => !report?.voterIds.includes(raftIdOf(member)))
      .map(({ shard }) => shard);
    return shards.length === 0 ? [] : [`${member.id} does not vote in ${nameShards(shards)} yet`];
  });
}

/** The health issues of the shards. An ordinary election is not one. */
export function shardIssues(views: readonly ShardView[]): string[] {
  const causes = {
    'no majority':
      'a majority of the voters is down; restart them with their data directories, or give up ' +
      'the strong keys with "orlop cluster reset-shard all"',
    stalled: 'a majority of the voters is running; check their disks and the links between them',
  } as const;
  const leaderIssues = (['no majority', 'stalled'] as const).flatMap((state) => {
    const shards = shardsIn(views, state);
    return shards.length === 0 ? [] : [`no leader in ${nameShards(shards)}: ${causes[state]}`];
  });
  return [...leaderIssues, ...quotaIssues(views)];
}
