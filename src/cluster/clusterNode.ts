/**
 * Builds the cluster of a real or simulated node, on its main thread:
 *
 *   transport, gossip ─▶ consensus ─▶ data ─▶ masters ─▶ the services that move keys and members
 *
 * Each part gets the earlier ones in its constructor, and reaches a later one only by a callback.
 * No part has a topology until all are built and the controller starts.
 */

import { ALL_DATABASES } from '../base/databases.js';
import { runTask } from '../base/task.js';
import type { ProcessBudget } from '../config/config.js';
import type { SendRequest } from '../pipeline/scan.js';
import type { SharedState } from '../pipeline/sharedState.js';
import { followingOf } from '../topology/topology.js';
import type { ClusterView } from '../topology/view.js';
import { DataPlane, type DataPlaneDeps, type ReplicationFiles } from './dataPlane.js';
import { Failover } from './masters/failover.js';
import { MasterHandover } from './masters/masterHandover.js';
import { MasterLease } from './masters/masterLease.js';
import type { WaitReporter } from './masters/waitReporter.js';
import type { Gossip } from './membership/gossip.js';
import { LinkMonitor } from './membership/linkMonitor.js';
import { endpointOfMember } from './membership/member.js';
import { watchNameConflicts } from './membership/nameConflict.js';
import type { Controller } from './metadata/controller.js';
import {
  type ControllerSetupDeps,
  setUpController,
  watchLiveness,
} from './metadata/controllerSetup.js';
import { Decommission } from './metadata/decommission.js';
import { JoinService } from './metadata/join.js';
import type { MetadataService } from './metadata/metadataService.js';
import { resign } from './metadata/resignation.js';
import { unreachableMembers } from './metadata/unreachable.js';
import type { Network } from './network.js';
import { RangeReporter } from './rebalance/rangeReporter.js';
import { RangeSplitter } from './rebalance/rangeSplitter.js';
import { Rebalancer } from './rebalance/rebalancer.js';
import { RequestSampleReader } from './rebalance/requestSampler.js';
import { Resharding } from './rebalance/resharding.js';
import type { CallLocalFrame } from './repair/batches.js';
import { ClusterClear } from './repair/clusterClear.js';
import { StoreJoinCheck } from './repair/storeJoinCheck.js';
import type { OutboxLimits } from './replication/outbox.js';
import { sharedOutboxLimits } from './replication/peerState.js';
import type { SharedClusterState } from './sharedClusterState.js';
import { AdminRpc } from './transport/adminRpc.js';
import type { ChannelStats } from './transport/channel.js';
import type { Forwarder } from './transport/forwarder.js';

/** The running cluster services of one node. */
export interface ClusterNode {
  readonly gossip: Gossip;
  readonly cluster: string;
  readonly channel: { readonly stats: ChannelStats };
  readonly metadata: MetadataService;
  readonly controller: Controller;
  /**
   * Whether the node must serve no strong keys, because it may be the first node of a cluster that
   * it has forgotten. That cluster may take any time to find it at a new address.
   */
  readonly needsBootstrap: () => boolean;
  readonly view: ClusterView;
  readonly rpc: AdminRpc;
  readonly joinService: JoinService;
  readonly decommission: Decommission;
  readonly rebalancer: Rebalancer;
  readonly splitter: RangeSplitter;
  readonly resharding: Resharding;
  readonly links: LinkMonitor;
  readonly data: DataPlane;
  readonly handover: MasterHandover;
  readonly waits: WaitReporter;
  /** The bound UDP port. */
  readonly gossipPort: number;
  /** Hands this node's keys to their next masters, within `timeoutMs`. Call it before `leave`. */
  stepDown(timeoutMs: number, done: () => void): void;
  /** Resigns if the node has saved no state, and announces the shutdown. Call `close` next. */
  leave(done: () => void): void;
  /** Closes the links to the peers, and ends replication, repair and the hand-over. */
  stopData(): void;
  /** Closes the socket without notifying peers. */
  close(): Promise<void>;
}

/** The facts about the strong keyspace (`strong/raftGroups.ts`) that membership depends on. */
interface StrongState {
  readonly isVoter: boolean;
  readonly holdsKeys: boolean;
  readonly savedShards: number | undefined;
}

export interface ClusterOptions
  extends ReplicationFiles,
    Pick<ControllerSetupDeps, 'config' | 'runtime' | 'log' | 'view' | 'hardStateStore'>,
    Pick<DataPlaneDeps, 'dataLog' | 'isEmpty' | 'beforeRelease' | 'createRemotes' | 'makeLink'>,
    Pick<DataPlaneDeps, 'scanSignals'> {
  /** The main thread. */
  readonly thread: Pick<DataPlaneDeps, 'store' | 'lane' | 'pipeline'> & {
    readonly forwarder: Forwarder | undefined;
    readonly sharedState: SharedState;
  };
  readonly clusterState: SharedClusterState;
  /** Absent in simulations without the strong keyspace. */
  readonly strong?: StrongState | undefined;
  /** Whether the node has a state folder by now. */
  readonly hasStateFolder?: (() => boolean) | undefined;
  /** The budget changes with the node's memory. By default, it is that of `config`. */
  readonly budget?: (() => ProcessBudget) | undefined;
  /** Simulations replace the shares of the process budget with these. */
  readonly limits?: OutboxLimits | undefined;
  readonly hintMemoryBytes?: number | undefined;
  /** Called on a fatal error: metadata consensus stopped, or another node has this name. */
  readonly onFailure: (error: Error) => void;
}

/** The dependencies that the parts share. Each picks its own. */
function contextOf({ gossip }: Network, options: ClusterOptions) {
  const { config, runtime, view, clusterState, strong, budget = () => config.budget } = options;
  const { store, lane, pipeline, forwarder, sharedState } = options.thread;
  const sendLocal: SendRequest = (request, callback) => pipeline.callLocal(request, callback);
  const callLocalFrame: CallLocalFrame = (frame, done) => pipeline.callLocalFrame(frame, done);
  return {
    ...options,
    ...runtime,
    ...clusterState,
    store,
    lane,
    pipeline,
    sharedState,
    sendLocal,
    callLocalFrame,
    // A thread has a forwarder if its node has a cluster state.
    forwarder: forwarder as Forwarder,
    gossip,
    rpc: gossip.rpc,
    adminRpc: new AdminRpc(gossip.rpc),
    failureTimeoutMs: config.cluster.failureTimeoutMs,
    limits: options.limits ?? sharedOutboxLimits(() => budget().replicationBytes, view),
    hintMemoryBytes: () => options.hintMemoryBytes ?? budget().hintBytes,
    topologyVersion: () => sharedState.minTopologyVersion,
    minThreadGeneration: () => sharedState.minViewGeneration,
    holdsStrongKeys: () => strong?.holdsKeys === true,
  };
}

type Context = ReturnType<typeof contextOf>;
/** The parts that the masters and the services are built on. */
type Base = Pick<ClusterNode, 'links' | 'controller' | 'data'>;

/** Builds and starts a node's cluster. Throws `InputError`. */
export function buildCluster(network: Network, options: ClusterOptions): ClusterNode {
  const context = contextOf(network, options);
  const { config, view, log, gossip, progress, sharedState } = context;
  view.identify(gossip.self.id);
  const links: LinkMonitor = new LinkMonitor({
    ...context,
    hasBusyThread: () => sharedState.hasBusyThread(context.clock.nowMs()),
    isSilent: () => sharedState.isSilent(context.clock.nowMs()),
    setBusy: (id, isBusy) => progress.peers.setBusy(id, view.self, isBusy),
    isReplicating: (id) => data.replicator.connected(id) !== undefined,
    onChange: () => controller.reconcileSoon(),
  });
  const clusterClear = new ClusterClear(context);
  const controller: Controller = createController(context, links, clusterClear, {
    beforeTopology: (topology) => {
      context.store.setFollowingDatabases(followingOf(topology));
      services.resharding.beforeTopology(topology);
    },
    hasLostState: (id) => masters.handover.hasLostState(id),
    onEmptyState: () => data.repairs.recoveryGate.beginRecovery(),
    onUnconfirmed: (mayBeInOtherCluster, mayRejoin) => {
      progress.replicaState.setMayBeInOtherCluster(mayBeInOtherCluster, mayRejoin);
      masters.lease.renew();
    },
  });
  const { metadata } = controller;
  view.identify(gossip.self.id, metadata.self.instanceId);
  const data: DataPlane = new DataPlane({
    ...context,
    links,
    clusterClear,
    propose: (change) => metadata.propose(change),
    hasUnsavedTopology: () => metadata.hasUnsavedTopology,
    migrationRate: () => services.rebalancer.bytesPerSecond,
    onHousekeeping: () => masters.handover.refresh(),
  });
  const base = { links, controller, data };
  const masters = createMasters(context, base);
  const services = createServices(context, network, base, masters.handover);
  const { lease, handover, failover } = masters;
  const { rebalancer, resharding, reporter, splitter } = services;

  watchLiveness(gossip, view);
  controller.start();
  lease.renew();
  for (const part of [gossip, rebalancer, failover, reporter, splitter]) part.start();
  const { host: address, gossipPort } = gossip.self;
  log.info({ address, gossipPort, encrypted: config.cluster.keys !== undefined }, 'gossiping');
  const control = [rebalancer, resharding, failover, lease, reporter, splitter, controller, gossip];
  return {
    ...base,
    ...services,
    ...shutdownOf(context, network, base, masters, control),
    gossip,
    view,
    metadata,
    handover,
    cluster: config.cluster.cluster,
    channel: network.channel,
    gossipPort: network.gossipPort ?? gossipPort,
    rpc: context.adminRpc,
    waits: failover.waits,
    needsBootstrap: () =>
      config.cluster.expectsPeers && controller.mayForgetCluster && !controller.hasHadPeers,
  };
}

function createController(
  context: Context,
  links: LinkMonitor,
  clusterClear: ClusterClear,
  callbacks: Pick<
    ControllerSetupDeps,
    'beforeTopology' | 'hasLostState' | 'onEmptyState' | 'onUnconfirmed'
  >,
): Controller {
  const { view, store, progress, sharedState } = context;
  const isReadOnly = (id: string): boolean => progress.isReadOnly(id, view.self);
  const canServe = (id: string): boolean =>
    view.isAlive(id) && !view.isStopping(id) && !isReadOnly(id);
  const hasRemotes = context.createRemotes !== undefined;
  return setUpController({
    ...context,
    ...callbacks,
    isNameDisputed: watchNameConflicts({ ...context, onFatal: context.onFailure }),
    durableDatabases: () => store.durableDatabases,
    joinCheck: new StoreJoinCheck({ ...context, clusterClear, hasRemotes }),
    hasRemotes,
    isReadOnly,
    unreachable: () => unreachableMembers(view, links.collected(), links.hasAllReports, canServe),
    savedShards: context.strong?.savedShards,
    onWaitReason: (reason) => {
      sharedState.waitReason = reason;
    },
  });
}

function createMasters(context: Context, { links, controller, data }: Base) {
  const { config, view, store } = context;
  const { recoveryGate, catchUpGate, record } = data.repairs;
  const lease: MasterLease = new MasterLease({
    ...context,
    links,
    config: config.cluster,
    setEnd: (endMs) => store.setLease(endMs, view.hasPrimaries ? ALL_DATABASES : view.durable),
    hasLostState: (id) => handover.hasLostState(id),
    onChange: () => handover.refresh(),
  });
  const handover: MasterHandover = new MasterHandover({
    ...context,
    links,
    lease,
    catchUpGate,
    hasDelivered: (id, generation) => data.replicator.failover.hasDelivered(id, generation),
    ownDataWait: () =>
      data.repairs.unlisted.isOverdue ? { waitsFor: 'comparison' } : failover.ownDataWait(),
  });
  const failover: Failover = new Failover({
    ...context,
    links,
    lease,
    handover,
    record,
    mayBeMissingWritesFrom: (id) => recoveryGate.needsRepairFrom(id),
    hasDurableWrites: () => data.durable?.consent.hasCaughtUp() ?? true,
    propose: (change) => controller.metadata.propose(change),
  });
  return { lease, handover, failover };
}

/** Creates the services that move keys and members. */
function createServices(
  context: Context,
  { discovery }: Network,
  { controller, data }: Base,
  handover: MasterHandover,
) {
  const { config, gossip, adminRpc, progress, store, strong, log } = context;
  const shared = {
    ...context,
    controller,
    minThreadVersion: context.topologyVersion,
    isController: () => controller.isActive,
    durable: () => data.durable,
    hasDelivered: (id: string) => handover.hasDeliveredTo(id),
  };
  const resharding = new Resharding({ ...shared, rpc: adminRpc });
  const ownAddress = endpointOfMember(gossip.self);
  const joinService = new JoinService({ ...shared, rpc: adminRpc, discovery, ownAddress });
  const decommission = new Decommission({
    ...shared,
    hasHandedOver: () => data.cleanup.hasHandedOver(),
    isRecovering: (id) => progress.peers.isRecovering(id),
    isRaftVoter: () => strong?.isVoter === true,
  });
  adminRpc.serve('leave', () => ({
    refusal: decommission.start({ isFinal: true }) ?? '',
    waitsFor: decommission.waitsFor,
  }));
  const rebalancer = new Rebalancer({
    ...shared,
    stream: (request) => data.repairs.operations.stream(request),
    durable: () => data.durable?.consent,
    bootId: gossip.self.bootId,
    // The migration must wait, because this node rejects older keys until its clears have ended.
    isRecovering: () => progress.replicaState.isRecovering || data.clusterClear.hasLocalClears,
    onComplete: () => data.repairs.recoveryGate.onMigrationStreamed(),
    commit: (version) => controller.metadata.propose({ kind: 'commit', version }),
    onStreamEvent: (event, { source, partitions }) =>
      log.info({ peer: source, partitions: partitions.length }, `migration stream ${event}`),
    bytesPerSecond: config.cluster.migrationBytesPerSecond,
  });
  const requestSamples = new RequestSampleReader(context.load);
  const items = (): number => store.stats().items;
  const reporter = new RangeReporter({ ...shared, requestSamples, items });
  const splitter = new RangeSplitter({
    ...shared,
    rpc: adminRpc,
    reporter,
    propose: (change) => controller.metadata.propose(change),
    maxBytes: config.cluster.splitBytes,
    hotRequestsPerSecond: config.cluster.splitRequestsPerSecond,
    thresholdPercent: config.cluster.rebalancePercent,
  });
  return { resharding, joinService, decommission, rebalancer, reporter, splitter };
}

const RESTORATION_POLL_MS = 50;
/** A node that has handed its keys over stays this long as the witness of its last scans. */
const LAST_SCANS_MS = 3_000;

/** The steps of a shutdown. The parts in `control` stop with the socket. */
function shutdownOf(
  { config, view, gossip, clock, timers, hasStateFolder }: Context,
  network: Network,
  { links, controller, data }: Base,
  { handover, failover }: ReturnType<typeof createMasters>,
  control: readonly { stop(): void }[],
): Pick<ClusterNode, 'stepDown' | 'leave' | 'stopData' | 'close'> {
  let closing: Promise<void> | undefined;
  return {
    stepDown: (timeoutMs, done) => {
      const endMs = clock.monotonicMs() + timeoutMs;
      const attempt = (leftMs = Math.max(0, endMs - clock.monotonicMs())): void => {
        // Half of the time goes to an owner without which a durable database would lose its quorum.
        if (leftMs > timeoutMs / 2 && data.durable?.consent.awaitsRestoration)
          timers.after(RESTORATION_POLL_MS, attempt);
        else failover.stepDown(leftMs, done);
      };
      runTask(data.repairs.unlisted.finish(timeoutMs / 2), () => attempt());
    },
    leave: (done) =>
      runTask(data.repairs.unlisted.finish(LAST_SCANS_MS), () => {
        if (config.dataDir !== undefined || hasStateFolder?.()) gossip.leave(done);
        else resign({ view, controller, timers }, () => gossip.leave(done));
      }),
    stopData: () => {
      for (const part of [handover, links, data]) part.stop();
    },
    close: () => {
      for (const part of control) part.stop();
      closing ??= network.close();
      return closing;
    },
  };
}
