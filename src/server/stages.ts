/** Assembles a thread's request pipeline from the stages that the node's configuration needs. */

import { DelegatedStream } from '../cluster/durable/delegatedStream.js';
import { ReplicaService, type ReplicaServiceDeps } from '../cluster/durable/replicaService.js';
import { resyncService } from '../cluster/remote/resyncRequest.js';
import { type WithholdDeps, withholdService } from '../cluster/remote/withholdRequest.js';
import { DirectStream, type DirectStreamDeps } from '../cluster/replication/directStream.js';
import { RecordReceiver } from '../cluster/replication/recordReceiver.js';
import { Coordinator, type CoordinatorDeps } from '../cluster/requests/coordinator.js';
import { DurableAcks } from '../cluster/requests/quorum/durableAcks.js';
import { WriteAcks } from '../cluster/requests/quorum/writeAcks.js';
import { rejectIncompleteScans } from '../cluster/requests/scanCheck.js';
import { tokenService } from '../cluster/requests/tokenService.js';
import { TopologyService } from '../cluster/requests/topologyService.js';
import type { Appender } from '../persistence/wal/appender.js';
import { Pipeline, type PipelineDeps } from '../pipeline/pipeline.js';
import { Durability, type DurabilityDeps } from '../pipeline/stages/durability.js';
import { FeedWaker } from '../pipeline/stages/feedWaker.js';
import { HandOver } from '../pipeline/stages/handOver.js';
import { LogSink } from '../pipeline/stages/logSink.js';
import { type Service, Services } from '../pipeline/stages/services.js';
import type { ConsistencyLevel } from '../protocol/consistencyLevel.js';
import { PeerWaiters } from '../services/blocking/peerWaiters.js';
import type { WaitQueues } from '../services/blocking/waitQueues.js';
import { ChangeRing } from '../services/watch/changeRing.js';
import { WatchService } from '../services/watch/watchService.js';
import type { FeedReader } from '../store/feedReader.js';
import type { Store } from '../store/store.js';
import type { ConnectStrong } from '../strong/keyspace.js';
import { StrongStage, type StrongStageDeps } from '../strong/stage.js';
import type { ClusterView } from '../topology/view.js';

type ClusterDeps = Pick<CoordinatorDeps, 'progress' | 'forwarder' | 'delivery' | 'sampler'> &
  Pick<ReplicaServiceDeps, 'positions'> &
  Pick<DirectStreamDeps, 'direct'>;

export interface StagesDeps extends PipelineDeps {
  readonly store: PipelineDeps['store'] &
    CoordinatorDeps['store'] &
    DurabilityDeps['store'] &
    WithholdDeps['store'] &
    Pick<Store, 'hasFeeds'>;
  readonly view: ClusterView;
  /** The level of the requests that name none. Without it, `one`. */
  readonly defaultLevel?: (() => ConsistencyLevel) | undefined;
  /** Without it, requests for the strong keyspace get BAD_NAMESPACE. */
  readonly connectStrong?: ConnectStrong | undefined;
  readonly isDraining?: (() => boolean) | undefined;
  /** Without it, pub/sub requests get UNSUPPORTED. */
  readonly pubSub?: Service | undefined;
  /** Without it, SYNC_EVICTIONS gets UNSUPPORTED. */
  readonly syncEvictions?: Service | undefined;
  /** Further services for peers, whose requests otherwise get UNSUPPORTED. */
  readonly peerServices?: readonly Service[] | undefined;
  /** Without them, the waiters of peers get UNSUPPORTED. */
  readonly waitQueues?: WaitQueues | undefined;
  /** The memory of the node's `ChangeRing`. Without it, watches get UNSUPPORTED. */
  readonly changeRing?: SharedArrayBuffer | undefined;
  /** Without it, the log thread writes this thread's records. */
  readonly appender?: Appender | undefined;
  readonly tableBytes?: number | undefined;
  /** Absent on a node that can never have peers. */
  readonly cluster?: ClusterDeps | undefined;
}

/**
 * Under heavy writes, the log thread is woken after this many bytes. With a disk tier, an evicted
 * value is readable only once the log has written it, and the log otherwise only polls
 * when no response waits for it.
 */
const TIER_WAKE_BYTES = 64 * 1024;
/** After so many writes the replicator frees the feed, which could fill before its next tick. */
const BURST_BYTES = 2 * 1024 * 1024;

const levelOne = (): ConsistencyLevel => 'one';

function addWatching(pipeline: Pipeline, deps: StagesDeps): Service | undefined {
  const { changeRing, lane, timers, onFailure, tableBytes, defaultLevel = levelOne } = deps;
  if (changeRing === undefined) return undefined;
  const ring = new ChangeRing(changeRing);
  pipeline.use(() => new FeedWaker(lane, () => ring.wakeIfAsleep()));
  return new WatchService({ ring, timers, onFailure, tableBytes, defaultLevel });
}

function addServices(pipeline: Pipeline, deps: StagesDeps): void {
  const { view, cluster, waitQueues } = deps;
  if (waitQueues) pipeline.use(() => waitQueues);
  const topology = new TopologyService(view);
  const services = [
    topology,
    cluster && tokenService,
    cluster?.delivery,
    cluster && resyncService(cluster.progress),
    cluster && withholdService(deps),
    cluster && new ReplicaService({ ...deps, ...cluster, pipeline }),
    ...((cluster && deps.peerServices) ?? []),
    deps.pubSub,
    deps.syncEvictions,
    waitQueues && new PeerWaiters(waitQueues),
    addWatching(pipeline, deps),
  ];
  pipeline.use(() => new Services(services.filter((service) => service !== undefined)));
}

function addReplicatorWakers(pipeline: Pipeline, deps: StagesDeps, cluster: ClusterDeps): void {
  const { lane, view } = deps;
  const { progress, direct } = cluster;
  // A serving thread sends its durable writes to the other owners, but not to remote clusters.
  const onWrites = (): void => {
    if (view.durable !== 0 && (direct === undefined || progress.shares.readsAll))
      progress.wakeups.wakeIfAsleep();
  };
  pipeline.use(() => new FeedWaker(lane, onWrites));
  pipeline.use(() => new FeedWaker(lane, () => progress.wakeups.requestRelease(), BURST_BYTES));
}

function createDirectStream(deps: StagesDeps, cluster: ClusterDeps): DirectStream {
  const { store, lane } = deps;
  const feeds = store.hasFeeds ? store.openFeeds(lane.index, 'peers') : [];
  return new DirectStream({
    ...deps,
    ...cluster,
    feeds,
    firstFeedIndex: lane.index * feeds.length,
  });
}

/** Adds the stages that keep an answer from leaving before its write has. */
function addHandOver(pipeline: Pipeline, deps: StagesDeps, stream?: DirectStream): void {
  const { store, lane, log, maxPipelinedBytes: maxHeldBytes } = deps;
  if (!store.hasFeeds) return;
  const logSink = log && new LogSink(log.walState, deps.appender);
  // The peers come first, so that they work while this thread writes the log.
  const sinks = [stream, logSink].filter((sink) => !!sink);
  const feeds = store.openFeeds(lane.index);
  if (sinks.length > 0)
    pipeline.use((deliver) => new HandOver({ sinks, feeds, maxHeldBytes, deliver }));
  if (log === undefined) return;
  const { walState } = log;
  const commit = (): void => logSink?.commit();
  pipeline.use((deliver) => new Durability({ ...deps, walState, commit, maxHeldBytes, deliver }));
}

export function buildPipeline(deps: StagesDeps): Pipeline {
  const { cluster, lane, log } = deps;
  let feeds: readonly FeedReader[] | undefined;
  const wakeReplicator = (): void => {
    feeds ??= deps.store.openFeeds(lane.index, 'peers');
    if (feeds.some(({ pendingBytes }) => pendingBytes > 0))
      cluster?.progress.wakeups.reportFullFeed();
  };
  const pipeline = new Pipeline({ ...deps, wakeReplicator: cluster && wakeReplicator });
  if (log && deps.tier)
    pipeline.use(() => new FeedWaker(lane, () => log.walState.wake(), TIER_WAKE_BYTES));
  if (log) pipeline.use(() => new FeedWaker(lane, () => log.walState.wakeIfAsleep()));
  if (cluster) addReplicatorWakers(pipeline, deps, cluster);
  addServices(pipeline, deps);
  const { connectStrong: connect } = deps;
  const onCostlyScan: StrongStageDeps['onCostlyScan'] = ({ principal }) =>
    pipeline.recordOverBudget(principal, 'scan');
  if (connect) pipeline.use(() => new StrongStage({ ...deps, connect, onCostlyScan }));
  if (cluster === undefined) addHandOver(pipeline, deps);
  else addReplication(pipeline, deps, cluster);
  return pipeline;
}

/** Adds the stages that send a thread's writes to its peers, and wait for those. */
function addReplication(pipeline: Pipeline, deps: StagesDeps, cluster: ClusterDeps): void {
  const { maxPipelinedBytes: maxHeldBytes } = deps;
  const stream = createDirectStream(deps, cluster);
  pipeline.isLinkFull = () => stream.isLinkFull || cluster.forwarder.isLinkFull;
  const durableStream = pipeline.use(() => new DelegatedStream({ ...deps, ...cluster }));
  const shared = { ...deps, ...cluster, durableStream };
  const acks = pipeline.use(
    (deliver) =>
      new WriteAcks({
        ...shared,
        maxHeldBytes,
        stream,
        handOver: () => pipeline.handOver(),
        deliver,
      }),
  );
  addHandOver(pipeline, deps, stream);
  pipeline.receiveRecords = new RecordReceiver({ ...shared, pipeline }).receive;
  const durableAcks = pipeline.use(() => new DurableAcks({ ...shared, pipeline }));
  addRouting(pipeline, deps, cluster, { acks, durableAcks });
}

function addRouting(
  pipeline: Pipeline,
  deps: StagesDeps,
  cluster: ClusterDeps,
  { acks, durableAcks }: Pick<CoordinatorDeps, 'acks' | 'durableAcks'>,
): void {
  const { view, lane, clock, timers, maxPipelinedBytes: maxHeldBytes } = deps;
  const scanDeps = { view, progress: cluster.progress, deliver: pipeline.respond.bind(pipeline) };
  pipeline.use(() => ({
    request: (session, frame) => rejectIncompleteScans(scanDeps, session, frame),
  }));
  const coordinator = pipeline.use(
    () =>
      new Coordinator({
        ...cluster,
        view,
        clock,
        timers,
        store: deps.store,
        acks,
        durableAcks,
        calls: pipeline.calls,
        tagJudge: pipeline.tagJudge,
        defaultLevel: deps.defaultLevel ?? levelOne,
        maxWaitingBytes: maxHeldBytes,
        submit: (session, frame) => pipeline.submitLocal(session, frame),
        whenExecuted: pipeline.whenExecuted.bind(pipeline),
        deliver: (session, responses) => pipeline.relay(session, responses),
        mayHaveEvicted: (key) => lane.mayHaveEvicted(key),
        callLocal: (request, callback) => pipeline.callLocal(request, callback),
        callLocalFrame: pipeline.callLocalFrame.bind(pipeline),
      }),
  );
  pipeline.router = coordinator;
  const { readYourWrites } = coordinator;
  pipeline.use((next) => ({
    response(session, responses, closeCode) {
      const { tokenState } = session;
      const withToken = tokenState ? readYourWrites.appendToken(tokenState, responses) : responses;
      return next(session, withToken, closeCode);
    },
  }));
}
