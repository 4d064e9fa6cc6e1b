/** Collects statistics and metrics from the other nodes for cluster-wide views. */
import type { ClusterNode } from '../cluster/clusterNode.js';
import type { Contact } from '../cluster/remote/remoteContacts.js';
import { aggregate, unpackFamilies } from '../metrics/aggregation.js';
import type { Family } from '../metrics/family.js';
import { membersOf } from '../topology/topology.js';
import { type NodeStats, parseNodeStats } from './nodeStats.js';
import { peerRpcOf } from './peerMethods.js';

/** Fetches statistics by node id, omitting nodes that do not respond in time. */
export async function fetchNodeStats(
  node: Pick<ClusterNode, 'rpc'>,
  ids: readonly string[],
): Promise<Map<string, NodeStats>> {
  const responses = await peerRpcOf(node).callAll(ids, 'stats', null);
  const entries = [...responses].map(([id, response]) => [id, parseNodeStats(response)] as const);
  return new Map(entries.filter((entry): entry is [string, NodeStats] => entry[1] !== undefined));
}

/** The live peers' last contacts with a remote cluster; undefined unless all of them responded. */
export async function fetchRemoteContacts(
  node: Pick<ClusterNode, 'rpc' | 'view'> | undefined,
  remote: string,
): Promise<Contact[] | undefined> {
  if (node === undefined) return undefined;
  const { view } = node;
  const members = membersOf(view.topology).map(({ id }) => id);
  const ids = members.filter((id) => id !== view.self && view.isAlive(id));
  const stats = await fetchNodeStats(node, ids);
  if (stats.size < ids.length) return undefined;
  const reports = [...stats.values()].flatMap(({ remotes = [] }) => remotes);
  return reports.flatMap(({ name, contact }) => (name === remote && contact ? [contact] : []));
}

/** Aggregates this node's metrics with those of all other members. */
export async function collectClusterMetrics(
  own: readonly Family[],
  node: ClusterNode | undefined,
): Promise<readonly Family[]> {
  if (node === undefined) return own;
  const { gossip, view } = node;
  const seen = gossip.members().filter(({ state }) => state !== 'left');
  const ids = new Set([...membersOf(view.topology), ...seen].map(({ id }) => id));
  ids.delete(gossip.self.id);
  const responses = await peerRpcOf(node).callAll([...ids], 'metrics', null);
  const others = [...ids].sort().map((id) => ({ id, families: unpackFamilies(responses.get(id)) }));
  return aggregate([{ id: gossip.self.id, families: own }, ...others]);
}
