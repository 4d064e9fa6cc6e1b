/**
 * A simulated node with membership, metadata consensus, join and decommission, wired as in a
 * production node. It has no data, so migrations commit without streaming.
 */

import type { Gossip } from '../../src/cluster/membership/gossip.js';
import { isPresent } from '../../src/cluster/membership/member.js';
import { bootstrapFor } from '../../src/cluster/metadata/bootstrap.js';
import { type Controller, startController } from '../../src/cluster/metadata/controller.js';
import { Decommission } from '../../src/cluster/metadata/decommission.js';
import { JoinService } from '../../src/cluster/metadata/join.js';
import {
  type HardStateStore,
  StateStoreFullError,
} from '../../src/cluster/metadata/metadataService.js';
import { AdminRpc } from '../../src/cluster/transport/adminRpc.js';
import type { DynamicBootstrap } from '../../src/topology/bootstrap.js';
import type { Strategy } from '../../src/topology/topology.js';
import { ClusterView } from '../../src/topology/view.js';
import type { Host } from './host.js';
import { addressOf, createMemberNode, type MemberOptions } from './memberNode.js';

const FILE = 'cluster.memory';
const COMMIT_INTERVAL_MS = 500;

export interface MetadataNodeOptions extends Partial<MemberOptions>, DynamicBootstrap {
  /** Defaults to the host's disk. */
  readonly store?: HardStateStore;
  readonly strategy?: Strategy;
  readonly replaceAfterMs?: number;
  readonly isRecovering?: (id: string) => boolean;
}

export interface MetadataNode {
  readonly host: Host;
  readonly gossip: Gossip;
  readonly view: ClusterView;
  readonly controller: Controller;
  readonly joinService: JoinService;
  readonly decommission: Decommission;
  /** The reasons it reported for waiting for a cluster. */
  readonly waitReasons: readonly string[];
  /** Ids of the clusters that it joined with an empty state, and so may have lost writes in. */
  readonly recoveringIn: readonly string[];
}

/** Stores the consensus hard state on the host's disk. */
export function hardStateStoreOf({ disk }: Host): HardStateStore {
  return {
    load: () => disk.read(FILE),
    save: (bytes, done) => {
      if (disk.isFull) done(new StateStoreFullError('the disk is full'));
      else disk.write(FILE, bytes, () => done());
    },
  };
}

function watchLiveness(gossip: Gossip, view: ClusterView): void {
  const updateDown = (): void => {
    const present = gossip.members().filter(isPresent);
    const members = view.topology?.target.members ?? [];
    const down = members.filter(({ id }) => !present.some((member) => member.id === id));
    view.setDown(down.map(({ id }) => id));
  };
  gossip.onChange(updateDown);
  view.onTopology(updateDown);
}

/** With `hasDynamicSeeds`, `join` stands for the provider's listing. */
function bootstrapOf({ random }: Host, gossip: Gossip, options: MetadataNodeOptions) {
  const { join = [], strategy = 'multi-master', expect, hasDynamicSeeds = false } = options;
  const cluster = Buffer.from(random.bytes(8)).toString('hex');
  const settings = { name: 'sim', strategy, partitioner: 'hash', replicas: 3 } as const;
  const seeds = hasDynamicSeeds ? [] : join.length > 0 ? join : undefined;
  return bootstrapFor(gossip, seeds, cluster, settings, { expect, hasDynamicSeeds });
}

/** Starts a node. Without a join list, it bootstraps a one-node cluster. */
export function startMetadataNode(host: Host, options: MetadataNodeOptions = {}): MetadataNode {
  const { join = [], replaceAfterMs = 600_000 } = options;
  let node: MetadataNode | undefined;
  host.start(() => {
    const { gossip, discovery } = createMemberNode(host, { ...options, join });
    const { clock, timers, random } = host;
    const view = new ClusterView();
    view.identify(host.id);
    watchLiveness(gossip, view);
    const waitReasons: string[] = [];
    const recoveringIn: string[] = [];
    let isRecovering = false;
    const controller = startController({
      gossip,
      bootstrap: bootstrapOf(host, gossip, options),
      clock,
      timers,
      random,
      store: options.store ?? hardStateStoreOf(host),
      policy: { replaceAfterMs, hasCaughtUp: () => true },
      onEmptyState: () => {
        isRecovering = true;
      },
      onTopology: (topology) => {
        if (isRecovering) recoveringIn.push(topology.cluster);
        isRecovering = false;
        view.setTopology(topology);
      },
      onRejected: () => undefined,
      onWaiting: (reason) => waitReasons.push(reason),
      onFailure: (error) => {
        throw error;
      },
    });
    view.identify(host.id, controller.metadata.self.instanceId);
    const adminRpc = new AdminRpc(gossip.rpc);
    const { metadata } = controller;
    const joinService = new JoinService({
      rpc: adminRpc,
      view,
      metadata,
      discovery,
      ownAddress: addressOf(host),
    });
    const decommission = new Decommission({
      view,
      controller,
      timers,
      hasDelivered: () => true,
      isRecovering: options.isRecovering ?? (() => false),
    });
    timers.every(COMMIT_INTERVAL_MS, () => {
      const { previous, version = 0 } = view.topology ?? {};
      if (previous !== undefined && controller.isActive)
        metadata.propose({ kind: 'commit', version });
    });
    node = { host, gossip, view, controller, joinService, decommission, waitReasons, recoveringIn };
    gossip.start();
    return {
      stop: () => {
        controller.stop();
        gossip.stop();
      },
    };
  });
  return node as unknown as MetadataNode;
}

/** Formats a node's topology as a cluster id prefix and the member ids: `3f2a a b`. */
export function clusterSeenBy({ view }: MetadataNode): string {
  const { cluster = 'none', target } = view.topology ?? {};
  const ids = target?.members.map(({ id }) => id) ?? [];
  return [cluster.slice(0, 4), ...ids].join(' ');
}
