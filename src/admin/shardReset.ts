/**
 * `orlop cluster reset-shard`: starts shards anew that have lost the majority of their voters. This
 * destroys their keys, so it is refused whenever a shard may still work.
 */
import { type Change, ChangeError } from '../topology/change.js';
import { isMajorityIn, type Topology } from '../topology/topology.js';
import type { NodeStats } from './nodeStatsSchemas.js';
import { nameShards, type ShardView, shardsIn, shardViews } from './shardStatus.js';

export interface ResetInputs {
  /** `all` selects the shards without a majority. */
  readonly shard: number | 'all';
  /** The shards whose keys the operator has agreed to lose. */
  readonly confirm?: readonly number[] | undefined;
  readonly topology: Topology;
  /** By id, for the nodes that have just responded, including this one. */
  readonly stats: ReadonlyMap<string, NodeStats>;
  /** The nodes that gossip considers up, but that did not respond. */
  readonly unresponsive: readonly string[];
  /** The instance id of this node, a member. */
  readonly founder: string;
  readonly nowMs: number;
}

function requireCompleteView({ topology, stats, unresponsive }: ResetInputs): void {
  const [silent] = unresponsive;
  if (silent !== undefined)
    throw new ChangeError(`${silent} does not respond, but has not been declared dead: try again`);
  const { members } = topology.target;
  const present = members.filter(({ id, instanceId }) => stats.get(id)?.instanceId === instanceId);
  // A proposal is retried until it is committed, so it would destroy a shard that has come back.
  if (!isMajorityIn(topology, (id) => present.some((it) => it.id === id))) {
    throw new ChangeError(
      'the members have no majority: restore them, or run "orlop cluster recover" first',
    );
  }
  const ahead = present.find(({ id }) => (stats.get(id)?.topologyVersion ?? 0) > topology.version);
  if (ahead) throw new ChangeError(`${ahead.id} has a newer topology than this node: try again`);
}

function selectShards(views: readonly ShardView[], shard: ResetInputs['shard']): number[] {
  const lost = shardsIn(views, 'no majority');
  if (shard === 'all') {
    if (lost.length > 0) return lost;
    throw new ChangeError('no shard has lost the majority of its voters');
  }
  if (lost.includes(shard)) return [shard];
  const view = views[shard];
  if (view === undefined)
    throw new ChangeError(`there is no shard ${shard}: the shards are 0 to ${views.length - 1}`);
  const leader = view.report?.leader;
  throw new ChangeError(
    leader === undefined
      ? `a majority of the voters of shard ${shard} is running, and can elect a leader`
      : `shard ${shard} has a leader, ${leader}`,
  );
}

/** One change for each shard to reset. Throws `ChangeError` with the reason for a refusal. */
export function resetChanges(inputs: ResetInputs): (Change & { kind: 'resetShard' })[] {
  const { topology, stats, confirm, founder, nowMs } = inputs;
  requireCompleteView(inputs);
  const shards = selectShards(shardViews(topology, stats), inputs.shard);
  if ([...new Set(confirm)].sort((a, b) => a - b).join() !== shards.join()) {
    throw new ChangeError(
      `a reset deletes all strong keys and locks of ${nameShards(shards)}. Make sure that the ` +
        'missing voters cannot be restarted and are not running behind a network partition, then ' +
        `confirm with "orlop cluster reset-shard ${inputs.shard} --confirm ${shards.join()}"`,
    );
  }
  return shards.map((shard) => {
    const generation = Math.max(Math.floor(nowMs), (topology.shards?.[shard]?.generation ?? 0) + 1);
    return { kind: 'resetShard', shard, generation, founder };
  });
}
