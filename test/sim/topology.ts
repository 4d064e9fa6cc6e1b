/** Topologies for scenarios that bypass consensus. */
import { SUPPORTED_VERSIONS } from '../../src/base/clusterVersion.js';
import { NO_DIGEST, type Strategy, type Topology } from '../../src/topology/topology.js';
import { INSTANCE_ID } from './dataNode.js';
import type { Host } from './host.js';
import { GOSSIP_PORT } from './memberNode.js';

/** Builds a topology of `hosts` with a replication factor of three. */
export function topologyOf(
  hosts: readonly Host[],
  version: number,
  strategy: Strategy = 'multi-master',
): Topology {
  const members = hosts.map(({ id, address }) => ({
    id,
    instanceId: INSTANCE_ID,
    host: address,
    port: 7700,
    gossipPort: GOSSIP_PORT,
    zone: '',
    weight: 1,
    demoted: false,
    versions: SUPPORTED_VERSIONS,
  }));
  members.sort((a, b) => (a.id < b.id ? -1 : 1));
  return {
    cluster: '1'.repeat(16),
    name: 'sim',
    version,
    previousDigest: NO_DIGEST,
    epoch: 1,
    strategy,
    partitioner: 'hash',
    target: { members, replicas: 3, ranges: [] },
  };
}
