/**
 * Wires up a node's cluster services on a real UDP socket (gossip, metadata consensus, rebalancing,
 * failover and range splitting) and shuts them down.
 */

import { hostname } from 'node:os';
import { systemClock } from '../base/clock.js';
import { ALL_DATABASES } from '../base/databases.js';
import { InputError } from '../base/errors.js';
import { endpointOf } from '../base/hosts.js';
import type { Logger } from '../base/logger.js';
import { systemRandom } from '../base/random.js';
import { systemRuntime } from '../base/runtime.js';
import { systemTimers, type Timer } from '../base/timers.js';
import { VERSION } from '../base/version.js';
import { bindHost, isLoopback } from '../config/bindAddress.js';
import type { Config } from '../config/config.js';
import type { Store } from '../store/store.js';
import type { Change } from '../topology/change.js';
import type { ClusterView } from '../topology/view.js';
import { advertisedAddress, type NodeAddress } from './discovery/advertisedAddress.js';
import {
  Discovery,
  normalizeAddress,
  type SeedSource,
  staticSource,
} from './discovery/discovery.js';
import { resolveAt, resolveHost, systemResolve, withFailureLog } from './discovery/dns.js';
import { joinFileSource } from './discovery/joinFile.js';
import { loadProvider } from './discovery/loadProvider.js';
import { ResolvingChannel } from './discovery/resolvingChannel.js';
import { Failover } from './masters/failover.js';
import { MasterLease } from './masters/masterLease.js';
import type { WaitReporter } from './masters/waitReporter.js';
import { Gossip } from './membership/gossip.js';
import { endpointOfMember, type MemberState } from './membership/member.js';
import { watchNameConflicts } from './membership/nameConflict.js';
import type { Controller } from './metadata/controller.js';
import {
  type ControllerSetupDeps,
  peekNodeName,
  savedNodeName,
  setUpController,
} from './metadata/controllerSetup.js';
import { Decommission } from './metadata/decommission.js';
import { JoinService } from './metadata/join.js';
import type { MetadataService } from './metadata/metadataService.js';
import { resign } from './metadata/resignation.js';
import { unreachableMembers } from './metadata/unreachable.js';
import { RangeReporter, type RangeReporterDeps } from './rebalance/rangeReporter.js';
import { RangeSplitter } from './rebalance/rangeSplitter.js';
import { Rebalancer } from './rebalance/rebalancer.js';
import { RequestSampleReader } from './rebalance/requestSampler.js';
import { Unsharding } from './rebalance/unsharding.js';
import type { Replicator } from './replicator.js';
import type { ReplicationProgress } from './shared/replicationProgress.js';
import type { RaftGroups } from './strong/raftGroups.js';
import { AdminRpc } from './transport/adminRpc.js';
import type { Channel, ChannelStats } from './transport/channel.js';
import { EncryptedChannel } from './transport/encryptedChannel.js';
import { GossipKeyring } from './transport/gossipKeyring.js';
import { watchKeys } from './transport/keyWatch.js';
import { PlainChannel } from './transport/plainChannel.js';
import { throttledErrorLogger } from './transport/throttledLogger.js';
import { openUdp, type UdpSocket } from './transport/udp.js';
import { watchForOlderPeers } from './upgrade/olderPeers.js';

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
  readonly unsharding: Unsharding;
  readonly waits: WaitReporter;
  /** The bound UDP port. */
  readonly gossipPort: number;
  /** Hands this node's keys to their next masters, within `timeoutMs`. Call it before `leave`. */
  stepDown(timeoutMs: number, done: () => void): void;
  /** Resigns if the node has no data directory, and announces the shutdown. Call `close` next. */
  leave(done: () => void): void;
  /** Closes the socket without notifying peers. */
  close(): Promise<void>;
}

/**
 * A node name that is stable across restarts and unique on one machine. The default includes the
 * port, but a name saved in the data directory is kept if the port changes. Throws `InputError` if
 * the configured and saved names differ.
 */
function resolveNodeName(config: Config, port: number): string {
  const { name } = config.cluster;
  const savedName = savedNodeName(config);
  if (name !== undefined && savedName !== undefined && name !== savedName) {
    throw new InputError(
      `the data directory belongs to node ${savedName}: use that name or another directory`,
    );
  }
  return name ?? savedName ?? defaultNodeName(port);
}

/** Predicts `resolveNodeName`. Safe to call before the data directory is locked. */
export function expectedNodeName(config: Config, port: number): string {
  return config.cluster.name ?? peekNodeName(config) ?? defaultNodeName(port);
}

function defaultNodeName(port: number): string {
  const machine = hostname()
    .replace(/[^A-Za-z0-9._-]/g, '-')
    .replace(/^[^A-Za-z0-9]+/, '');
  return `${machine.slice(0, 56) || 'node'}-${port}`;
}

/** Seeds from the known topology: the addresses of members that are not currently alive. */
function knownMembersSource(view: ClusterView): SeedSource {
  return {
    addresses: () => {
      const members = view.topology?.target.members ?? [];
      const unreachable = members.filter(({ id }) => id !== view.self && !view.isAlive(id));
      return unreachable.map(({ host, gossipPort }) => endpointOf(host, gossipPort));
    },
  };
}

function sourcesOf(options: ClusterOptions): SeedSource[] {
  const { join, joinFile } = options.config.cluster;
  const sources = [staticSource(join.map(normalizeAddress)), knownMembersSource(options.view)];
  return joinFile === undefined ? sources : [...sources, joinFileSource(joinFile, options)];
}

const WARN_STATES: readonly MemberState[] = ['dead', 'suspect'];

function logChanges(gossip: Gossip, log: Logger): void {
  gossip.onChange((member, before) => {
    const { id, state, host, port, zone, suspectedBy } = member;
    if (state === before || id === gossip.self.id) return;
    const fields = { peer: id, host, port, zone, before };
    if (WARN_STATES.includes(state)) log.warn({ ...fields, suspectedBy }, `member ${state}`);
    else log.info(fields, `member ${state}`);
  });
}

function openChannel(
  { config, log, rekey }: ClusterOptions,
  socket: UdpSocket,
  bootId: string,
): Pick<Network, 'channel'> & { readonly watch: Timer | undefined } {
  const { keys, keyFile, cluster } = config.cluster;
  if (keys === undefined) {
    return { channel: new PlainChannel(socket, cluster, bootId), watch: undefined };
  }
  const keyring = new GossipKeyring(keys, cluster);
  const changed = (keys: readonly Uint8Array[]): void => {
    keyring.replace(keys);
    rekey(keys);
  };
  const watch =
    keyFile === undefined
      ? undefined
      : watchKeys(keyFile, { log, timers: systemTimers, onChange: changed });
  const channelDeps = { datagrams: socket, keyring, cluster, bootId, ...systemRuntime };
  return { channel: new EncryptedChannel(channelDeps), watch };
}

export interface ClusterOptions
  extends Pick<
      ControllerSetupDeps,
      'config' | 'runtime' | 'log' | 'hardStateStore' | 'onWaitReason'
    >,
    Pick<RangeReporterDeps, 'requestLocal' | 'items'> {
  /** The client port. */
  readonly port: number;
  /** The port for Redis Cluster clients. */
  readonly respPort?: number | undefined;
  readonly plainRespPort?: number | undefined;
  /** Kept up to date by the cluster services. */
  readonly view: ClusterView;
  /** Tells whether this node or a peer may have lost acknowledged writes, or is read-only. */
  readonly progress: ReplicationProgress;
  readonly store: Pick<Store, 'setLease' | 'durableDatabases' | 'setReadOnlyDatabases' | 'stats'>;
  readonly replicator: Pick<
    Replicator,
    | 'repairs'
    | 'cleanup'
    | 'handover'
    | 'clusterClear'
    | 'joinCheck'
    | 'durable'
    | 'connect'
    | 'links'
  >;
  /** The lowest topology version in use by any thread of this node. */
  readonly minThreadVersion: () => number;
  /** Absent in simulations without the strong keyspace. */
  readonly strong?: Pick<RaftGroups, 'isVoter' | 'holdsKeys' | 'savedShards'> | undefined;
  /** Whether the node is ready for clients, as reported to Consul. */
  readonly isReady?: (() => boolean) | undefined;
  /** While this is true, gossip is neither sent nor received, as if the node had failed. */
  readonly isSilent?: (() => boolean) | undefined;
  /** Called when the key file changes. */
  readonly rekey: (keys: readonly Uint8Array[]) => void;
  /** The shared buffer of sampled client requests. */
  readonly sampleBuffer: SharedArrayBuffer;
  /** Called on a fatal error: metadata consensus stopped, or another node has this name. */
  readonly failed: (error: Error) => void;
}

function createRebalancer(
  gossip: Gossip,
  controller: Controller,
  options: ClusterOptions,
): Rebalancer {
  const { log, progress, replicator } = options;
  return new Rebalancer({
    ...options,
    ...options.runtime,
    stream: (request) => replicator.repairs.operations.stream(request),
    rpc: gossip.rpc,
    bootId: gossip.self.bootId,
    // The migration must wait, because this node rejects older keys until its clears have ended.
    isRecovering: () =>
      progress.replicaState.isRecovering || replicator.clusterClear.hasLocalClears,
    durable: () => replicator.durable,
    onComplete: () => replicator.repairs.recoveryGate.onMigrationStreamed(),
    isController: () => controller.isActive,
    commit: (version) => controller.metadata.propose({ kind: 'commit', version }),
    onStreamEvent: (event, { source, partitions }) =>
      log.info({ peer: source, partitions: partitions.length }, `migration stream ${event}`),
    bytesPerSecond: options.config.cluster.migrationBytesPerSecond,
  });
}

function createLease(gossip: Gossip, options: ClusterOptions): MasterLease {
  const { view, store, replicator } = options;
  return new MasterLease({
    ...options,
    ...options.runtime,
    rpc: gossip.rpc,
    config: options.config.cluster,
    hasLostState: (id) => replicator.handover.hasLostState(id),
    links: replicator.links,
    setEnd: (endMs) => store.setLease(endMs, view.hasPrimaries ? ALL_DATABASES : view.durable),
    onChange: () => replicator.handover.refresh(),
  });
}

function createFailover(
  controller: Controller,
  lease: MasterLease,
  options: ClusterOptions,
): Failover {
  const { repairs, handover, links } = options.replicator;
  return new Failover({
    ...options,
    operations: repairs.operations,
    handover,
    links,
    mayBeMissingWritesFrom: (id) => repairs.recoveryGate.needsRepairFrom(id),
    catchUpGate: repairs.catchUpGate,
    hasDurableWrites: () => options.replicator.durable?.hasCaughtUp() ?? true,
    ...options.runtime,
    lease,
    propose: (change) => controller.metadata.propose(change),
  });
}

const RESTORATION_POLL_MS = 50;

/** Gives half of the time to an owner without which a durable database would lose its quorum. */
function stepDown(
  failover: Failover,
  { replicator, runtime }: ClusterOptions,
  timeoutMs: number,
  done: () => void,
): void {
  const endMs = runtime.clock.monotonicMs() + timeoutMs;
  const attempt = (leftMs = Math.max(0, endMs - runtime.clock.monotonicMs())): void => {
    if (leftMs > timeoutMs / 2 && replicator.durable?.awaitsRestoration)
      runtime.timers.after(RESTORATION_POLL_MS, attempt);
    else failover.stepDown(leftMs, done);
  };
  attempt(timeoutMs);
}

/** Starts the reporter and the splitter, which acts only while this node is the controller. */
function startRangeServices(options: ClusterOptions, controller: Controller, rpc: AdminRpc) {
  const { config, runtime, sampleBuffer } = options;
  const requestSamples = new RequestSampleReader(sampleBuffer);
  const reporter = new RangeReporter({ ...options, ...runtime, requestSamples });
  const splitter = new RangeSplitter({
    ...options,
    ...runtime,
    rpc,
    reporter,
    isController: () => controller.isActive,
    propose: (change) => controller.metadata.propose(change),
    maxBytes: config.cluster.splitBytes,
    hotRequestsPerSecond: config.cluster.splitRequestsPerSecond,
    thresholdPercent: config.cluster.rebalancePercent,
  });
  reporter.start();
  splitter.start();
  return { reporter, splitter };
}

/** Also serves decommission requests from other nodes. */
function createDecommission(
  options: ClusterOptions,
  controller: Controller,
  rpc: AdminRpc,
): Decommission {
  const { replicator, progress, strong } = options;
  const decommission = new Decommission({
    ...options,
    ...options.runtime,
    controller,
    hasDelivered: (id) => replicator.handover.hasDeliveredTo(id),
    hasHandedOver: () => replicator.cleanup.hasHandedOver(),
    isRecovering: (id) => progress.peers.isRecovering(id),
    isRaftVoter: () => strong?.isVoter === true,
  });
  rpc.serve('leave', () => ({
    refusal: decommission.start({ isFinal: true }) ?? '',
    waitsFor: decommission.waitsFor,
  }));
  return decommission;
}

/** A node's gossip, not yet started, on an open channel. */
export interface Network {
  readonly channel: Channel & { readonly stats: ChannelStats };
  readonly gossip: Gossip;
  readonly discovery: Discovery;
  /** The bound UDP port, if it may differ from the advertised one. */
  readonly gossipPort?: number;
  close(): Promise<void>;
}

function providerSources(
  { config: { cluster: config }, runtime, log, isReady = () => true }: ClusterOptions,
  boundHost: string,
  advertised: NodeAddress,
  keys: () => readonly Uint8Array[],
): Promise<SeedSource[]> {
  const { host, port, gossipPort } = advertised;
  return loadProvider(config.discovery, {
    runtime,
    log,
    environment: process.env,
    cluster: config.cluster,
    boundHost,
    gossipAddress: endpointOf(host, gossipPort),
    clientAddress: { host, port, ...config.advertiseClient },
    isReady,
    keys,
  });
}

function withSilence(socket: UdpSocket, isSilent: () => boolean = () => false): UdpSocket {
  return {
    ...socket,
    send: (endpoint, bytes) => {
      if (!isSilent()) socket.send(endpoint, bytes);
    },
    onDatagram: (handler) =>
      socket.onDatagram((endpoint, bytes) => {
        if (!isSilent()) handler(endpoint, bytes);
      }),
  };
}

async function openNetwork(options: ClusterOptions): Promise<Network> {
  const { config: nodeConfig, port, log, view } = options;
  const config = nodeConfig.cluster;
  const id = resolveNodeName(nodeConfig, port);
  const host = await resolveHost(bindHost(nodeConfig));
  const gossipPort = config.gossipPort ?? (nodeConfig.port === 0 ? 0 : port + 1);
  const isExposed = !isLoopback(host) || !isLoopback(config.advertise?.host ?? host);
  const udp = await openUdp(host, gossipPort, throttledErrorLogger(log, systemClock), isExposed);
  const socket = withSilence(udp, options.isSilent);
  const bootId = Buffer.from(systemRandom.bytes(8)).toString('hex');
  let keys = config.keys ?? [];
  const rekey = (next: readonly Uint8Array[]): void => {
    keys = next;
    options.rekey(next);
  };
  const { channel, watch } = openChannel({ ...options, rekey }, socket, bootId);
  const facts = {
    id,
    bootId,
    ...advertisedAddress(config, { host, port, gossipPort: socket.port }),
    ...(options.respPort !== undefined && { respPort: options.respPort }),
    ...(options.plainRespPort !== undefined && { plainRespPort: options.plainRespPort }),
    zone: config.zone,
    weight: config.weight,
    version: VERSION,
  };
  const resolve = config.joinDns === undefined ? systemResolve : resolveAt(config.joinDns);
  const provided = await providerSources(options, host, facts, () => keys).catch(async (error) => {
    watch?.cancel();
    await socket.close();
    throw error;
  });
  const sources = [...sourcesOf(options), ...provided];
  const discovery = new Discovery(sources, withFailureLog(resolve, options), systemTimers);
  // Peer links and clients resolve advertised names with the system resolver, so gossip does too.
  const resolving = new ResolvingChannel({
    channel,
    resolve: systemResolve,
    clock: systemClock,
    ownAddress: endpointOfMember(facts),
  });
  const gossip = new Gossip({
    info: facts,
    channel: resolving,
    discovery,
    failureTimeoutMs: config.failureTimeoutMs,
    ...systemRuntime,
  });
  logChanges(gossip, log);
  watchForOlderPeers({ ...systemRuntime, gossip, log, onFatal: options.failed });
  view.identify(gossip.self.id);
  const close = async (): Promise<void> => {
    watch?.cancel();
    await Promise.all([socket.close(), discovery.close()]);
  };
  return { gossip, channel, discovery, gossipPort: socket.port, close };
}

function createController(
  gossip: Gossip,
  adminRpc: AdminRpc,
  lease: MasterLease,
  options: ClusterOptions,
): Pick<ClusterNode, 'controller' | 'unsharding'> {
  const { view, replicator, strong, progress, runtime, log, failed } = options;
  const unshardingDeps = { ...options, ...runtime, rpc: adminRpc };
  const unsharding = new Unsharding({ ...unshardingDeps, controller: () => controller });
  const controller: Controller = setUpController({
    ...options,
    beforeTopology: (topology) => unsharding.beforeTopology(topology),
    gossip,
    onFailure: failed,
    isNameDisputed: watchNameConflicts({ ...runtime, log, gossip, adminRpc, onFatal: failed }),
    hasLostState: (id) => replicator.handover.hasLostState(id),
    durableDatabases: () => options.store.durableDatabases,
    joinCheck: replicator.joinCheck,
    isReadOnly: (id) => options.progress.isReadOnly(id, view.self),
    unreachable: () =>
      unreachableMembers(
        view,
        replicator.links.collected(),
        replicator.links.hasAllReports,
        (id) => view.isAlive(id) && !view.isStopping(id) && !progress.isReadOnly(id, view.self),
      ),
    onEmptyState: () => replicator.repairs.recoveryGate.beginRecovery(),
    savedShards: strong?.savedShards,
    holdsStrongKeys: () => strong?.holdsKeys === true,
    onUnconfirmed: (mayBeInOtherCluster, mayRejoin) => {
      progress.replicaState.setMayBeInOtherCluster(mayBeInOtherCluster, mayRejoin);
      lease.renew();
    },
  });
  return { controller, unsharding };
}

/** Starts gossip and the other cluster services. Throws `InputError`. */
export async function startCluster(options: ClusterOptions): Promise<ClusterNode> {
  const network = await openNetwork(options);
  try {
    return startServices(network, options);
  } catch (error) {
    await network.close();
    throw error;
  }
}

/** Starts the cluster services on a real or simulated network. Throws `InputError`. */
export function startServices(network: Network, options: ClusterOptions): ClusterNode {
  const { log, view } = options;
  const config = options.config.cluster;
  const { gossip, channel, discovery } = network;
  const { handover, links } = options.replicator;
  const migrationRate = (): number => rebalancer.bytesPerSecond;
  const propose = (change: Change): void => metadata.propose(change);
  options.replicator.connect({ rpc: gossip.rpc, propose, migrationRate });
  const lease = createLease(gossip, options);
  const rpc = new AdminRpc(gossip.rpc);
  const { controller, unsharding } = createController(gossip, rpc, lease, options);
  const { metadata } = controller;
  view.identify(gossip.self.id, metadata.self.instanceId);
  const { timers } = options.runtime;
  const joinService = new JoinService({
    ...options,
    rpc,
    controller,
    discovery,
    ownAddress: endpointOfMember(gossip.self),
    holdsStrongKeys: () => options.strong?.holdsKeys === true,
  });
  const decommission = createDecommission(options, controller, rpc);
  const rebalancer = createRebalancer(gossip, controller, options);
  const failover = createFailover(controller, lease, options);
  handover.start({ rpc: gossip.rpc, lease, ownDataWait: () => failover.ownDataWait() });
  lease.renew();
  links.start({ ...options, gossip, onChange: () => controller.reconcileSoon() });
  gossip.start();
  rebalancer.start();
  failover.start();
  const { reporter, splitter } = startRangeServices(options, controller, rpc);
  const { host: address, gossipPort } = gossip.self;
  log.info({ address, gossipPort, encrypted: config.keys !== undefined }, 'gossiping');
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => {
    const services = [rebalancer, unsharding, failover, lease, reporter, splitter, controller];
    for (const service of services) service.stop();
    gossip.stop();
    closing ??= network.close();
    return closing;
  };
  return {
    gossip,
    cluster: config.cluster,
    channel,
    gossipPort: network.gossipPort ?? gossipPort,
    view,
    metadata,
    controller,
    needsBootstrap: () =>
      config.expectsPeers && controller.mayForgetCluster && !controller.hasHadPeers,
    stepDown: (timeoutMs, done) => stepDown(failover, options, timeoutMs, done),
    leave: (done) => {
      if (options.config.dataDir !== undefined) gossip.leave(done);
      else resign({ view, controller, timers }, () => gossip.leave(done));
    },
    close,
    rpc,
    joinService,
    decommission,
    rebalancer,
    splitter,
    unsharding,
    waits: failover.waits,
  };
}
