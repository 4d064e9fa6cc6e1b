/** Tells operators when durable databases wait, and for whom. */

import { databasesIn } from '../../base/databases.js';
import { percentOf, timeLeftSuffix } from '../../base/progressMeter.js';
import { STATUS, statusName } from '../../protocol/status.js';
import { mayTakeOver, type ReplicaSet, replicaSetsOf } from '../../topology/replicaSets.js';
import { durableDatabasesOf, type Topology } from '../../topology/topology.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { PHASE, SERVES } from '../shared/durableState.js';
import type { Follower } from './follower.js';
import type { Master } from './master.js';

export interface DurableStatus {
  /** The partitions of which this node is the master, and that take no writes. */
  readonly waitingPartitions: number;
  /** The other owners that lack writes of this node's partitions, and are not being sent them. */
  readonly laggingOwners: number;
  /** The problem, worded to follow the node's name in the cluster status. */
  readonly issue: string | undefined;
}

export interface TermState {
  /** The replica sets of which this node is the master. */
  readonly own: ReadonlyMap<number, ReplicaSet>;
  /** The nodes that have answered the last takeover that has ended. */
  answered: ReadonlySet<string>;
  /** Whether that takeover has failed on a value that is too large for this node. */
  isTooLarge: boolean;
}

const TOO_LARGE = 'a value exceeds its max-value and its spare memory';

const describeRefusal = (status: number): string =>
  status === STATUS.TOO_LARGE ? TOO_LARGE : statusName(status);

function describeCatchUp({ id, refusal, catchingUp }: Follower): string {
  if (refusal !== STATUS.OK)
    return `cannot copy durable databases to ${id}: ${describeRefusal(refusal)}`;
  const issue = `is copying durable databases to ${id}`;
  const stage = [...catchingUp.values()].find((it) => it.stage !== undefined)?.stage;
  if (stage === undefined) return issue;
  const progress = stage.meter.read();
  return `${issue}: ${percentOf(progress)} % of the ${stage.subject}${timeLeftSuffix(progress)}`;
}

export function durableStatusOf(
  { view, progress }: Pick<NodeContext, 'view' | 'progress'>,
  master: Master,
  { own, answered, isTooLarge }: TermState,
): DurableStatus {
  const waiting = [...own].filter(([partition]) => master.serves(partition) !== SERVES.writes);
  const lagging = [...master.lagging().keys()];
  const awaited = waiting.flatMap(([partition, { owners, holders }]) => {
    if (master.sets.has(partition)) return owners.filter((id) => !master.has(id, partition));
    const others = holders.owners.filter((id) => id !== view.self);
    const down = others.filter((id) => !view.isAlive(id));
    const silent = down.length > 0 ? down : others.filter((id) => !answered.has(id));
    return silent.length > 0 ? silent : others;
  });
  const issues = lagging.filter(({ id }) => view.isAlive(id)).map(describeCatchUp);
  if (waiting.length > 0) {
    const verb = progress.durable.phase === PHASE.stalled ? 'refuses' : 'delays';
    const ids = [...new Set(awaited)].sort().join(', ') || 'its threads';
    const cause = isTooLarge ? `because ${TOO_LARGE}` : `while it waits for ${ids}`;
    issues.unshift(`${verb} writes to durable databases ${cause}`);
  }
  const issue = issues.join('; ') || undefined;
  return { waitingPartitions: waiting.length, laggingOwners: lagging.length, issue };
}

/**
 * The issues of the cluster status that no master can report: members that lack the quota of a
 * durable database, and owners that are down while a database needs them.
 */
export function durableIssues(
  topology: Topology | undefined,
  down: readonly string[],
  hasMajority: boolean,
): string[] {
  if (topology === undefined) return [];
  const databases = durableDatabasesOf(topology);
  const issues = topology.target.members.flatMap(({ id, durable = 0 }) =>
    databasesIn(databases & ~durable).map(
      (database) =>
        `${id} may evict keys of durable database ${database}: give it a noeviction quota`,
    ),
  );
  const sets = down.length === 0 ? [] : [...new Set(replicaSetsOf(topology, databases).values())];
  const isUp = (id: string): boolean => !down.includes(id);
  const stuck = sets.filter(({ holders }) => !mayTakeOver(holders, isUp, isUp));
  const needed = down.filter((id) => stuck.some(({ holders }) => holders.owners.includes(id)));
  const masters = down.filter((id) => sets.some(({ master }) => master === id));
  if (needed.length > 0)
    issues.push(
      `durable databases wait for ${needed.join(', ')}, which may have the only copy of ` +
        'acknowledged writes: bring one back, or give those up with ' +
        `"orlop cluster ${hasMajority ? 'forget' : 'recover'}"`,
    );
  else if (masters.length > 0) issues.push(`durable databases wait for ${masters.join(', ')}`);
  return issues;
}
