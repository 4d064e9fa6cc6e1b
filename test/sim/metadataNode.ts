/**
 * A simulated node with membership, metadata consensus, join and decommission, wired as in a
 * production node. It has no data, so migrations commit without streaming.
 */

import { SUPPORTED_VERSIONS, type VersionRange } from '../../src/base/clusterVersion.js';
import type { Gossip } from '../../src/cluster/membership/gossip.js';
import { isPresent } from '../../src/cluster/membership/member.js';
import { bootstrapFor } from '../../src/cluster/metadata/bootstrap.js';
import { Controller } from '../../src/cluster/metadata/controller.js';
import { Decommission } from '../../src/cluster/metadata/decommission.js';
import { JoinService } from '../../src/cluster/metadata/join.js';
import {
  type HardStateStore,
  StateStoreFullError,
} from '../../src/cluster/metadata/metadataService.js';
import { AdminRpc } from '../../src/cluster/transport/adminRpc.js';
import type { RaftGroups } from '../../src/strong/raftGroups.js';
import type { DynamicBootstrap } from '../../src/topology/bootstrap.js';
import type { Strategy } from '../../src/topology/topology.js';
import { memberOf } from '../../src/topology/topology.js';
import { ClusterView } from '../../src/topology/view.js';
import { SILENT_LOG } from '../support/silentLog.js';
import type { Host, Process } from './host.js';
import { addressOf, createMemberNode, type MemberOptions } from './memberNode.js';

const FILE = 'cluster.memory';
const COMMIT_INTERVAL_MS = 500;
const SHARDS = 2;

export interface MetadataNodeOptions extends Partial<MemberOptions>, DynamicBootstrap {
  /** Defaults to the host's disk. */
  readonly store?: HardStateStore;
  /** The mask of the unsharded databases. */
  readonly unsharded?: number | undefined;
  readonly strategy?: Strategy;
  readonly replaceAfterMs?: number;
  /** The cluster versions of its release. */
  readonly versions?: VersionRange;
  /** By default, a failure of the metadata service fails the test. */
  readonly onFailure?: (error: Error) => void;
  readonly isRecovering?: (id: string) => boolean;
  /** The node's strong keyspace, and the view that it follows. */
  readonly strong?: { readonly groups: RaftGroups; readonly view: ClusterView };
  readonly onUnconfirmed?: (isUnconfirmed: boolean) => void;
}

export interface MetadataNode extends Process {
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

/** Stands in for `Failover` on a node without data, which has nothing to catch up on. */
export function restoreWhenDemoted({ id, timers }: Host, { metadata }: Controller): void {
  timers.every(1_000, () => {
    const { target, version = 0 } = metadata.topology ?? {};
    if (metadata.isMember && target && memberOf(target, id)?.demoted)
      metadata.propose({ kind: 'setDemoted', id, demoted: false, version });
  });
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
function bootstrapOf({ random, clock }: Host, gossip: Gossip, options: MetadataNodeOptions) {
  const { join = [], strategy = 'multi-master', expect, hasDynamicSeeds = false } = options;
  const { isDurable = false, strong, versions = SUPPORTED_VERSIONS } = options;
  const cluster = Buffer.from(random.bytes(8)).toString('hex');
  const shards = { count: strong === undefined ? 0 : SHARDS, generation: clock.nowMs() };
  const settings = {
    name: 'sim',
    strategy,
    partitioner: 'hash',
    replicas: 3,
    unsharded: options.unsharded,
    shards,
    clusterVersion: versions.highest,
  } as const;
  const seeds = hasDynamicSeeds ? [] : join.length > 0 ? join : undefined;
  return bootstrapFor(gossip, seeds, cluster, settings, { expect, hasDynamicSeeds, isDurable });
}

/** Starts a node. Without a join list, it bootstraps a one-node cluster. */
export function startMetadataNode(host: Host, options: MetadataNodeOptions = {}): MetadataNode {
  const node = createMetadataNode(host, options);
  host.start(() => node);
  return node;
}

/** Like `startMetadataNode`, for a process that has other parts too. */
export function createMetadataNode(host: Host, options: MetadataNodeOptions): MetadataNode {
  const { join = [], replaceAfterMs = 600_000, strong, onUnconfirmed } = options;
  const { gossip, discovery } = createMemberNode(host, { ...options, join });
  const { clock, timers, random } = host;
  const view = strong?.view ?? new ClusterView();
  view.identify(host.id);
  watchLiveness(gossip, view);
  const waitReasons: string[] = [];
  const recoveringIn: string[] = [];
  const holdsStrongKeys = (): boolean => strong?.groups.holdsKeys === true;
  let isRecovering = false;
  const controller = new Controller({
    gossip,
    bootstrap: bootstrapOf(host, gossip, options),
    versions: options.versions,
    clock,
    timers,
    random,
    store: options.store ?? hardStateStoreOf(host),
    policy: { replaceAfterMs },
    holdsStrongKeys,
    onUnconfirmed,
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
      if (options.onFailure === undefined) throw error;
      options.onFailure(error);
    },
  });
  controller.start();
  restoreWhenDemoted(host, controller);
  const { metadata } = controller;
  view.identify(host.id, metadata.self.instanceId);
  const joinService = new JoinService({
    rpc: new AdminRpc(gossip.rpc),
    view,
    controller,
    discovery,
    holdsStrongKeys,
    ownAddress: addressOf(host),
  });
  const decommission = new Decommission({
    view,
    controller,
    timers,
    log: SILENT_LOG,
    hasDelivered: () => true,
    hasHandedOver: () => true,
    isRecovering: options.isRecovering ?? (() => false),
    isRaftVoter: () => strong?.groups.isVoter === true,
  });
  commitMigrations(host, view, controller);
  gossip.start();
  const stop = (): void => {
    controller.stop();
    gossip.stop();
  };
  const parts = { host, gossip, view, controller, joinService, decommission };
  return { ...parts, waitReasons, recoveringIn, stop };
}

/** These nodes have no keys to move, so each migration is complete at once. */
function commitMigrations({ timers }: Host, view: ClusterView, controller: Controller): void {
  timers.every(COMMIT_INTERVAL_MS, () => {
    const { previous, version = 0 } = view.topology ?? {};
    if (previous !== undefined && controller.isActive)
      controller.metadata.propose({ kind: 'commit', version });
  });
}

/** Formats a node's topology as a cluster id prefix and the member ids: `3f2a a b`. */
export function clusterSeenBy({ view }: MetadataNode): string {
  const { cluster = 'none', target } = view.topology ?? {};
  const ids = target?.members.map(({ id }) => id) ?? [];
  return [cluster.slice(0, 4), ...ids].join(' ');
}
