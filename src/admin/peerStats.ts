/** Collects statistics and metrics from the other nodes for cluster-wide views. */
import type { ClusterNode } from '../cluster/clusterNode.js';
import type { Contact } from '../cluster/remote/remoteContacts.js';
import { aggregate, unpackFamilies } from '../metrics/aggregation.js';
import type { Family } from '../metrics/family.js';
import { combineCurves, isCurve } from '../metrics/hitRatioCurve.js';
import type { ClusterCurves, HitRatioCurve } from '../protocol/http/hitRatioCurve.js';
import { membersOf } from '../topology/topology.js';
import { type NodeStats, parseNodeStats } from './nodeStatsSchemas.js';
import { type PeerRpc, statusRpcOf } from './peerMethods.js';

/** Fetches statistics by node id, omitting nodes that do not respond in time. */
export async function fetchNodeStats(
  node: Pick<ClusterNode, 'rpc'>,
  ids: readonly string[],
): Promise<Map<string, NodeStats>> {
  const responses = await statusRpcOf(node).callAll(ids, 'stats', null);
  const entries = [...responses].map(([id, response]) => [id, parseNodeStats(response)] as const);
  return new Map(entries.filter((entry): entry is [string, NodeStats] => entry[1] !== undefined));
}

/** The live peers' last contacts with a remote cluster; undefined unless all of them responded. */
export async function fetchRemoteContacts(
  node: Pick<ClusterNode, 'rpc' | 'view'> | undefined,
  remote: string,
): Promise<Contact[] | undefined> {
  if (node === undefined) return undefined;
  const ids = node.view.livePeerIds;
  const stats = await fetchNodeStats(node, ids);
  if (stats.size < ids.length) return undefined;
  const reports = [...stats.values()].flatMap(({ remotes = [] }) => remotes);
  return reports.flatMap(({ name, contact }) => (name === remote && contact ? [contact] : []));
}

/** The hit ratio curves of all members, and the one of the whole cluster. */
export async function collectClusterCurves(
  own: HitRatioCurve,
  node: ClusterNode | undefined,
  rpc: PeerRpc | undefined,
): Promise<ClusterCurves> {
  if (node === undefined || rpc === undefined)
    return { hit_ratio_curve: own, nodes: [], unreachable: [] };
  const { self, peerIds: ids } = node.view;
  const responses = (await rpc.callAll(ids, 'curve', null)).set(self, own);
  const nodes = [...responses].flatMap(([id, curve]) =>
    isCurve(curve) ? [{ id, hit_ratio_curve: curve }] : [],
  );
  return {
    hit_ratio_curve: combineCurves(nodes.map(({ hit_ratio_curve }) => hit_ratio_curve)),
    nodes: nodes.sort((a, b) => (a.id < b.id ? -1 : 1)),
    unreachable: ids.filter((id) => !isCurve(responses.get(id))),
  };
}

/** Aggregates this node's metrics with those of all other members. */
export async function collectClusterMetrics(
  own: readonly Family[],
  node: ClusterNode | undefined,
  rpc: PeerRpc | undefined,
): Promise<readonly Family[]> {
  if (node === undefined || rpc === undefined) return own;
  const { gossip, view } = node;
  const seen = gossip.members().filter(({ state }) => state !== 'left');
  const ids = new Set([...membersOf(view.topology), ...seen].map(({ id }) => id));
  ids.delete(gossip.self.id);
  const responses = await rpc.callAll([...ids], 'metrics', null);
  const others = [...ids].sort().map((id) => ({ id, families: unpackFamilies(responses.get(id)) }));
  return aggregate([{ id: gossip.self.id, families: own }, ...others]);
}
