/**
 * Wires up a node's replication: a link and a sender per peer, the fan-out that feeds the senders,
 * hinted handoff for peers that are down, and anti-entropy repair for everything else.
 *
 *   feeds ─▶ fan-out ─▶ peer's sender ─▶ link ─▶ peer      responses ─▶ progress
 *                           └ dropped ─▶ hints ─▶ sender, once the peer is connected
 *
 * It runs on the main thread, next to the listener and gossip, so each tick does little work. A
 * tick pumps the feeds and does the housekeeping; a wake-up only pumps. While the threads send
 * their own writes (`replication/directStream.ts`), it sets its `SleepFlag`, and ticks only for the
 * housekeeping. A thread wakes it for the writes that it leaves, and before its feed fills up.
 */

import { alignedDelayMs } from '../base/alignedTimers.js';
import { FEATURES } from '../base/clusterVersion.js';
import { coalesce } from '../base/coalesce.js';
import { databaseOf, isInMask } from '../base/databases.js';
import { invariant } from '../base/invariant.js';
import { sleep, type Timer } from '../base/timers.js';
import type { Config } from '../config/config.js';
import type { DataLog } from '../persistence/dataLog.js';
import { encryptedDevice, systemDevice } from '../persistence/disk/device.js';
import { DataKeys } from '../persistence/disk/encryption.js';
import { failFastDevice, writeBehindDevice } from '../persistence/disk/writeBehind.js';
import type { Pipeline } from '../pipeline/pipeline.js';
import { firstRequest } from '../protocol/requestReader.js';
import { OP_CLEAR } from '../protocol/wire.js';
import type { FeedReader } from '../store/feedReader.js';
import type { StoreLane } from '../store/lane.js';
import type { Store } from '../store/store.js';
import { INITIAL_VERSION } from '../topology/bootstrap.js';
import { type Member, membersOf, type Topology } from '../topology/topology.js';
import { highestCommonVersion } from '../topology/versions.js';
import { DurableReplication, type DurableReplicationDeps } from './durable/durableReplication.js';
import { withRoutedMerges } from './durable/routedMerges.js';
import { stampFile } from './durable/stampFile.js';
import { MasterHandover, type MasterHandoverDeps } from './masters/masterHandover.js';
import { LinkMonitor, type LinkMonitorDeps } from './membership/linkMonitor.js';
import { Cleanup } from './rebalance/cleanup.js';
import type { RemoteClusters, ReplicationParts } from './remote/remoteClusters.js';
import { RepairScheduler, type RepairSchedulerDeps } from './repair/antiEntropy.js';
import { type CallLocalFrame, localBatchSender } from './repair/batches.js';
import { checkpointFile } from './repair/checkpointFile.js';
import { clearBaselineFile } from './repair/clearBaselineFile.js';
import { ClusterClear, type ClusterClearDeps } from './repair/clusterClear.js';
import { ReadNotifier } from './repair/readNotifier.js';
import { lastContactFile } from './repair/rejoin/lastContactFile.js';
import { shutdownMarkerFile } from './repair/rejoin/shutdownMarker.js';
import { StoreJoinCheck } from './repair/storeJoinCheck.js';
import { ClockMonitor } from './replication/clockMonitor.js';
import { ClusterClock } from './replication/clusterClock.js';
import { FanOut } from './replication/fanOut.js';
import type { HintBuffer } from './replication/hints/hintBuffer.js';
import { HINT_LIMITS, HintStore } from './replication/hints/hintedHandoff.js';
import type { HintLocation } from './replication/hints/hintFile.js';
import { LostWrites, type LostWritesDeps, lossTimesFile } from './replication/lostWrites.js';
import { lagsOf, type PeerLag } from './replication/peerLag.js';
import { OUTBOX_LIMITS, PeerState, type PeerStateDeps } from './replication/peerState.js';
import { ReplicationFailover } from './replication/replicationFailover.js';
import type { Forwarder } from './transport/forwarder.js';

export interface ReplicatorDeps
  extends Omit<PeerStateDeps, 'hintStore' | 'clocks' | 'failover' | 'repairs' | 'lostWrites'>,
    Pick<ClusterClearDeps, 'clearBaseline'>,
    Pick<
      RepairSchedulerDeps,
      | 'checkpointStore'
      | 'lastContact'
      | 'shutdownMarker'
      | 'hasUnsavedTopology'
      | 'failureTimeoutMs'
    >,
    Pick<LostWritesDeps, 'lossTimes'>,
    Pick<DurableReplicationDeps, 'positions' | 'stamps'>,
    Pick<LinkMonitorDeps, 'hasBusyThread'>,
    Pick<MasterHandoverDeps, 'minThreadGeneration'> {
  readonly store: Store;
  readonly lane: StoreLane;
  readonly dataLog?:
    | Pick<DataLog, 'hasDroppedClears' | 'walState' | 'hasSkippedRecords'>
    | undefined;
  /** The main thread's forwarder. */
  readonly forwarder: () => Forwarder | undefined;
  readonly callLocalFrame: CallLocalFrame;
  /** The main thread's. */
  readonly pipeline: () => Pipeline;
  /** Called before the records of a feed are freed, for the change stream. */
  readonly beforeRelease?: (feedIndex: number) => void;
  /** The hints' share of the process budget. */
  readonly hintMemoryBytes?: number;
  /** Absent without a data directory. */
  readonly hints?: HintLocation | undefined;
  /** Absent without remote clusters. */
  readonly createRemotes?: ((parts: ReplicationParts) => RemoteClusters) | undefined;
}

/** The delay between ticks while hints, retries or writes that threads have left need them. */
const MIN_TICK_MS = 10;
/**
 * The delay while durable databases are written to, whose writes ask for their own cuts, and while
 * a thread awaits a confirmation. Peers send theirs sooner, so the next tick can sleep again.
 */
const MAX_TICK_MS = 50;
/**
 * Delay while asleep. It must be far below what the `CatchUpGate` takes for a pause. It also
 * bounds the delay of a write whose thread died before it could wake the replicator.
 */
const ASLEEP_MS = 500;
/** The interval of the housekeeping while every tick finds writes. It costs more than a pump. */
const HOUSEKEEPING_MS = 50;
const UNDELIVERED_MESSAGE =
  'stopping although members lack writes of this node; those at level one may be lost';

/** The files of the data directory that keep the replicator's state, if the node has one. */
export function replicationFilesOf({ dataDir, dataKeys = [], fsync }: Config) {
  if (dataDir === undefined) return {};
  return {
    hints: { device: writeBehindDevice(encryptedDevice(new DataKeys(dataKeys))), folder: dataDir },
    clearBaseline: clearBaselineFile(systemDevice, dataDir),
    checkpointStore: checkpointFile(writeBehindDevice(systemDevice), dataDir),
    lossTimes: lossTimesFile(failFastDevice(systemDevice), dataDir),
    lastContact: lastContactFile(writeBehindDevice(systemDevice), dataDir),
    stamps: stampFile(writeBehindDevice(systemDevice), dataDir),
    shutdownMarker: shutdownMarkerFile(failFastDevice(systemDevice), dataDir, fsync !== 'always'),
  };
}

type ClusterServices = Pick<DurableReplicationDeps, 'rpc' | 'propose' | 'migrationRate'>;

export class Replicator {
  readonly #deps: ReplicatorDeps;
  readonly #feeds: readonly FeedReader[];
  readonly #fanOut: FanOut;
  readonly #hintStore: HintStore;
  readonly #hints: HintBuffer;
  readonly #lostWrites: LostWrites;
  readonly #peers = new Map<string, PeerState>();
  readonly failover: ReplicationFailover;
  readonly handover: MasterHandover;
  readonly links: LinkMonitor;
  readonly #unsubscribe: () => void;
  readonly #clockMonitor: ClockMonitor;
  readonly #clusterClock: ClusterClock;
  readonly clusterClear: ClusterClear;
  readonly joinCheck: StoreJoinCheck;
  readonly #pumpSoon: () => void;
  #timer: Timer | undefined;
  #publishing = false;
  #isAsleep = false;
  #housekeepingDueMs = 0;
  /** The sum of the feed positions at the last tick. */
  #tickPosition = 0;
  readonly repairs: RepairScheduler;
  /** Drops keys that this node no longer owns. */
  readonly cleanup: Cleanup;
  readonly notifier: ReadNotifier;
  readonly #notices: Parameters<ReadNotifier['tick']>[1];
  readonly remotes: RemoteClusters | undefined;
  /** Undefined until the cluster has a durable database. */
  durable: DurableReplication | undefined;
  #topologyWithoutDurable: Topology | undefined;
  #durableDatabases = 0;
  #services: ClusterServices | undefined;
  #stopped = false;

  constructor(deps: ReplicatorDeps) {
    this.#deps = deps;
    const { store, view, progress, clock, timers } = deps;
    this.#pumpSoon = coalesce(timers, () => this.#pump());
    this.#feeds = this.#openFeeds();
    this.#notices = store.arenas.flatMap((arena) => arena.openNoticeBuffers());
    const sendLocalBatch = localBatchSender(deps.callLocalFrame);
    this.#clusterClock = new ClusterClock(deps);
    this.#clockMonitor = new ClockMonitor({
      ...deps,
      repairAll: () => this.repairs.scheduleAll(),
      onPoll: (offsetsMs) => this.#clusterClock.observe(offsetsMs),
    });
    this.remotes = this.#createRemotes();
    if (this.remotes !== undefined) store.expectRemoteWrites();
    this.#fanOut = new FanOut({
      remotes: this.remotes,
      feeds: this.#feeds,
      sorters: store.arenas.map((arena) => arena.openFeedSorter()),
      view,
      progress,
      clock,
      peers: this.#peers,
    });
    const limits = { ...HINT_LIMITS, memoryBytes: deps.hintMemoryBytes };
    this.#hintStore = new HintStore({ ...deps, limits, location: deps.hints });
    this.#hints = this.#hintStore.hints;
    this.#lostWrites = new LostWrites(deps);
    this.clusterClear = new ClusterClear(deps);
    const hasRemotes = this.remotes !== undefined;
    this.joinCheck = new StoreJoinCheck({ ...deps, clusterClear: this.clusterClear, hasRemotes });
    const isReplicating = (id: string): boolean => this.#peers.get(id)?.up === true;
    const setBusy = (id: string, isBusy: boolean): void =>
      progress.peers.setBusy(id, view.self, isBusy);
    this.links = new LinkMonitor({ ...deps, isReplicating, setBusy });
    this.repairs = this.#createRepairs();
    this.failover = new ReplicationFailover({
      ...deps,
      clocks: this.#clockMonitor,
      hints: this.#hints,
      peers: this.#peers,
      fanOut: this.#fanOut,
    });
    const { links } = this;
    const { client, catchUpGate } = this.repairs;
    const replicate = ({ id }: Member, request: Uint8Array): void => this.#replicate(id, request);
    const beforePass = (): boolean => this.durable?.voidUnownedPositions() ?? true;
    this.cleanup = new Cleanup({ ...deps, sendLocalBatch, client, replicate, beforePass });
    this.notifier = new ReadNotifier({
      ...deps,
      sendLocalBatch,
      isConnected: (id) => !this.#stopped && client.isConnected(id),
      senderTo: (id) => client.storeOf(id).sendBatch,
    });
    this.#unsubscribe = view.onTopology(() => this.#syncWithTopology());
    this.#syncWithTopology();
    const hasDelivered = this.failover.hasDelivered.bind(this.failover);
    this.handover = new MasterHandover({ ...deps, hasDelivered, links, catchUpGate });
    view.onLiveness(() => this.#endSleep());
    this.#listenForWakeups();
  }

  #createRepairs(): RepairScheduler {
    const deps = this.#deps;
    const { store } = deps;
    const isEmpty = store.stats().items === 0;
    return new RepairScheduler({
      ...deps,
      sendLocalBatch: localBatchSender(deps.callLocalFrame),
      connected: (id) => {
        const peer = this.#peers.get(id);
        return peer?.up && !this.links.isBroken(deps.view.self, id) ? peer.member : undefined;
      },
      links: this.links,
      hints: this.#hints,
      lostWrites: this.#lostWrites,
      clearVersions: () => this.clusterClear.versions,
      hasLocalClears: () => this.clusterClear.hasLocalClears,
      isReadOnly: () => store.isRejectingWrites,
      changeCount: () => deps.lane.changeCount() + store.stats().itemsRemoved,
      isEmpty,
      walState: deps.dataLog?.walState,
      hasKeptKeys: !isEmpty && (!deps.dataLog?.hasSkippedRecords || store.hasEvicted),
    });
  }

  #openFeeds(): FeedReader[] {
    const feeds = this.#deps.store.openAllFeeds('peers');
    for (const [index, feed] of feeds.entries()) {
      feed.beforeRelease = () => {
        this.#deps.beforeRelease?.(index);
        this.durable?.beforeRelease(index);
      };
    }
    return feeds;
  }

  #createRemotes(): RemoteClusters | undefined {
    const { view, pipeline, callLocalFrame, createRemotes } = this.#deps;
    const sendLocalBatch = localBatchSender(withRoutedMerges(view, pipeline, callLocalFrame));
    const parts = { sendLocalBatch, clocks: this.#clockMonitor };
    return createRemotes?.({
      ...this.#deps,
      ...parts,
      onRemoteTopology: () => this.#gateTouches(),
    });
  }

  /**
   * A touch must stay below the next write of any node, also of one in a remote cluster. No format
   * changes, so the releases of the members decide, without a raise of the cluster version.
   */
  #gateTouches(): void {
    const { store, view } = this.#deps;
    const topologies = [view, ...(this.remotes?.clusters ?? [])].map(({ topology }) => topology);
    const members = topologies.flatMap((topology) => membersOf(topology));
    store.setCountsTouches(highestCommonVersion(members) < FEATURES.orderedTouches);
  }

  /** Must precede the first topology with a durable database. */
  connect(services: ClusterServices): void {
    this.#services = services;
  }

  #updateDurable(): void {
    const deps = this.#deps;
    this.durable?.onTopology();
    if (this.durable !== undefined || deps.view.topology === undefined) return;
    const earlierTopology = this.#topologyWithoutDurable;
    if (deps.view.durable === 0) {
      this.#topologyWithoutDurable = deps.view.topology;
      // The writes from now on make no entries, so no position from an earlier run stays true.
      deps.positions.clear();
      return;
    }
    invariant(this.#services !== undefined, 'durable databases need the cluster services');
    this.durable = new DurableReplication({
      ...deps,
      ...(this.#services as ClusterServices),
      earlierTopology,
      pipeline: deps.pipeline(),
      client: this.repairs.client,
      clusterClear: this.clusterClear,
      sendLocalBatch: localBatchSender(deps.callLocalFrame),
      limits: deps.limits ?? OUTBOX_LIMITS,
    });
    this.#fanOut.durable = this.durable;
  }

  *#connectedPeers(): Iterable<Member> {
    for (const { member, up } of this.#peers.values()) if (up) yield member;
  }

  /** Replication lag per peer, sorted by id. */
  lags(): PeerLag[] {
    return lagsOf(this.#peers, this.#hints, this.#deps.clock.monotonicMs());
  }

  /** See `ClockMonitor.issue`. */
  get clockIssue(): string | undefined {
    return this.#clockMonitor.issue;
  }

  /** Total size of the stored hints. */
  get hintBytes(): number {
    return this.#hints.bytes;
  }

  /** Opens and closes links to match the topology's members. */
  #syncWithTopology(): void {
    const { view } = this.#deps;
    const members = new Map(view.peers.map((member) => [member.id, member]));
    this.#hintStore.onPeers([...members.keys()]);
    this.failover.onTopologyChange();
    for (const [id, peer] of [...this.#peers]) {
      const { host, port } = peer.member;
      const current = members.get(id);
      if (current?.host === host && current.port === port) peer.member = current;
      else this.#close(peer, current === undefined);
    }
    // A node that once had peers keeps writing tombstones: a peer may return with old data.
    const hadPeers = members.size > 0 || (view.topology?.epoch ?? 0) > INITIAL_VERSION;
    // A tick without a topology would find no peer to catch up with.
    const hasRemotes = this.remotes !== undefined && view.topology !== undefined;
    this.#setPublishing(hadPeers || hasRemotes);
    if (view.topology) this.clusterClear.onTopology(view.topology.cluster, this.#publishing);
    for (const member of members.values()) if (!this.#peers.has(member.id)) this.#open(member);
    if (view.topology) this.#clusterClock.setDatabases(members.size > 0 ? view.durable : 0);
    this.#fanOut.invalidateRoutes();
    this.#gateTouches();
    this.#discardDurableHints();
    this.#updateDurable();
    this.repairs.setPeers(new Set(members.keys()));
    this.#endSleep();
  }

  /**
   * Discards the undelivered writes of databases that have just become durable. Their first master
   * merges them from this node's copy. As hints they would wait for that master, which in turn
   * waits for this node's hints.
   */
  #discardDurableHints(): void {
    const { durable } = this.#deps.view;
    const added = durable & ~this.#durableDatabases;
    this.#durableDatabases = durable;
    if (added === 0) return;
    for (const { sender } of this.#peers.values()) if (!sender.idle) sender.dropAll();
    for (const [id, hint] of [...this.#hints.all()]) {
      const { opcode, keyAt, valueAt } = firstRequest(hint.record);
      const isAdded = isInMask(added, databaseOf(hint.record, keyAt, valueAt));
      if (isAdded && opcode !== OP_CLEAR) this.#hints.markDelivered(id, [hint]);
    }
  }

  /** Feeds stay off until the node first has a peer or a remote cluster. */
  #setPublishing(on: boolean): void {
    if (on === this.#publishing) return;
    this.#publishing = on;
    if (!on) this.#fanOut.stop();
    this.#deps.store.publish(on, 'peers');
    if (!on) return;
    this.#fanOut.start();
    this.#schedule(MIN_TICK_MS);
  }

  #open(member: Member): void {
    const { progress, view, log } = this.#deps;
    const { id } = member;
    const row = progress.peers.allocateRow(id, (other) => view.memberOf(other) !== undefined);
    if (row === undefined) {
      log.error({ peer: id }, 'replication peer table is full');
      return;
    }
    const { failover, repairs } = this;
    const lostWrites = this.#lostWrites;
    const shared = { hintStore: this.#hintStore, clocks: this.#clockMonitor, failover, repairs };
    const peer = new PeerState({ ...this.#deps, ...shared, lostWrites }, member, row);
    this.#peers.set(id, peer);
    for (const [feedIndex, feed] of this.#feeds.entries())
      progress.peers.advance(row, feedIndex, feed.position);
    peer.start();
  }

  #close(peer: PeerState, permanently: boolean): void {
    const { id } = peer.member;
    peer.stop();
    // Release the writes that are waiting for this peer.
    this.#deps.progress.peers.markDropped(peer.row);
    this.#peers.delete(id);
    if (permanently || !peer.sender.idle) this.#lostWrites.note(id);
    if (permanently) this.#hints.discardFor(id);
  }

  #schedule(pauseMs: number): void {
    if (this.#stopped || !this.#publishing) return;
    this.#timer?.cancel();
    this.#timer = this.#deps.timers.after(pauseMs, () => this.#tick());
  }

  #tick(isUrgent = false): void {
    if (this.#stopped || !this.#publishing) return;
    const hasWrites = this.#hasUnread();
    const hadLeftRecords = this.#fanOut.hasLeftRecords;
    if (!this.#isAsleep || hasWrites) this.#pump(isUrgent);
    // A cut shows the log that the positions are exact, also after a change without a record.
    else this.durable?.pump();
    const nowMs = this.#deps.clock.monotonicMs();
    this.notifier.tick(nowMs, this.#notices, this.remotes?.clusters);
    if (!hasWrites || nowMs >= this.#housekeepingDueMs || this.#hasBacklog())
      this.#runHousekeeping(nowMs);
    this.#scheduleNextTick(hadLeftRecords);
  }

  /** Whether hints, a rejoin or remote clusters need every tick. */
  #hasBacklog(): boolean {
    const { mayBeStale } = this.#deps.progress.replicaState;
    return mayBeStale || this.#hints.bytes > 0 || this.remotes !== undefined;
  }

  #runHousekeeping(nowMs: number): void {
    this.#housekeepingDueMs = nowMs + HOUSEKEEPING_MS;
    // Treat late writes like lost hints: ask every peer to run a repair.
    if (this.#deps.progress.wakeups.takeLateWrites())
      for (const id of this.#peers.keys()) this.#hints.markNeedsRepair(id);
    for (const { hintDispatcher } of this.#peers.values()) hintDispatcher.tick(nowMs);
    this.#clockMonitor.tick(this.#connectedPeers());
    for (const peer of this.#peers.values()) peer.checkTimeouts(nowMs);
    this.#hintStore.flush();
    this.repairs.tick(nowMs);
    this.handover.refresh();
    this.cleanup.tick(nowMs);
    this.remotes?.tick(nowMs);
  }

  /** `hadLeftRecords` says that the tick has sent writes in place of their threads. */
  #scheduleNextTick(hadLeftRecords: boolean): void {
    const { progress, clock } = this.#deps;
    const { durable } = this;
    const position = this.#feeds.reduce((sum, feed) => sum + feed.position, 0);
    const hasWrites = position !== this.#tickPosition;
    this.#tickPosition = position;
    const isActive = hasWrites || durable?.isSending === true;
    const isUrgent = isActive && (this.#hasBacklog() || durable?.isUrgent === true);
    progress.wakeups.sleepFlag.clear();
    this.#isAsleep = false;
    if (hadLeftRecords || isUrgent || this.#isWaiting()) this.#schedule(MIN_TICK_MS);
    else if (this.#fanOut.isStalled || (durable !== undefined && isActive))
      this.#schedule(MAX_TICK_MS);
    else {
      this.#isAsleep = progress.wakeups.sleepFlag.trySleep(this.#hasWork);
      this.#schedule(this.#isAsleep ? alignedDelayMs(clock, ASLEEP_MS) : MIN_TICK_MS);
    }
  }

  /** Durable databases and remote clusters get no write from the thread that made it. */
  readonly #hasWork = (): boolean =>
    this.#fanOut.hasLeftRecords ||
    ((this.durable ?? this.remotes) !== undefined && this.#hasUnread());

  readonly #hasUnread = (): boolean => this.#feeds.some(({ position, head }) => position !== head);

  /** Whether retries, hints, notices or a rejoin are in progress, which advance with the ticks. */
  #isWaiting(): boolean {
    if (this.notifier.isBusy) return true;
    if (this.#deps.progress.replicaState.mayBeStale || this.remotes?.isSending) return true;
    for (const [id, { sender }] of this.#peers) {
      if (sender.connected && (sender.needsTicks || this.#hints.countFor(id) > 0)) return true;
    }
    return false;
  }

  /** Sends the published writes. A backlog continues after the event loop has handled I/O. */
  #pump(isUrgent = true): void {
    if (this.#stopped || !this.#publishing) return;
    this.#deps.progress.wakeups.batchAcks(() => {
      this.durable?.pump();
      if (this.#fanOut.pump(isUrgent)) this.#pumpSoon();
    });
  }

  /** After a wake-up, goes back to sleep and leaves the timer alone, unless a tick is needed. */
  #resumeSleep(): boolean {
    if (!this.#isAsleep || this.durable !== undefined) return false;
    if (this.#hasBacklog() || this.#isWaiting() || this.#fanOut.isStalled) return false;
    return this.#deps.progress.wakeups.sleepFlag.trySleep(this.#hasWork);
  }

  /** Queues a write that is in no feed. */
  #replicate(id: string, request: Uint8Array): void {
    this.#peers.get(id)?.sender.putRequest(request);
    this.#endSleep();
  }

  /** Returns to frequent ticks. */
  #endSleep(): void {
    if (!this.#isAsleep) return;
    this.#isAsleep = false;
    this.#deps.progress.wakeups.sleepFlag.clear();
    this.#schedule(MIN_TICK_MS);
  }

  /**
   * Pumps at once when a request waits for acknowledgements or a write ends the sleep. The next
   * wait begins before the pump, so a wake-up during the pump is not lost.
   */
  #listenForWakeups(): void {
    const { progress } = this.#deps;
    const { wake } = progress.wakeups;
    wake.waitAsync(wake.value, () => {
      if (this.#stopped) return;
      this.#listenForWakeups();
      const isForAll = progress.wakeups.takeFanOutRequest();
      const needsTick = progress.wakeups.takeTickRequest();
      const isForRelease = progress.wakeups.takeReleaseRequest();
      const hadLeftRecords = this.#fanOut.hasLeftRecords;
      if (isForAll) this.durable?.hurry();
      if (isForAll || isForRelease) this.#pump(isForAll);
      else this.durable?.pump();
      if (needsTick || hadLeftRecords || !this.#resumeSleep()) this.#endSleep();
    });
  }

  /** Waits up to `drainMs` for the connected peers to acknowledge all queued writes. */
  async drain(drainMs: number): Promise<void> {
    const { clock, timers } = this.#deps;
    const endMs = clock.monotonicMs() + drainMs;
    const busy = (): boolean =>
      this.#fanOut.isBlocked ||
      this.durable?.isSending === true ||
      this.remotes?.isSending === true ||
      [...this.#peers.values()].some(({ sender }) => sender.connected && !sender.idle);
    while (clock.monotonicMs() < endMs) {
      this.#tick(true);
      if (!busy()) return;
      await sleep(timers, MIN_TICK_MS);
    }
  }

  /**
   * Waits until the live members that are in sync have this node's writes so far, since they
   * continue from them. Logs a warning if that takes longer than `timeoutMs`.
   */
  async awaitDelivery(timeoutMs: number): Promise<void> {
    const { clock, timers, view, progress, log } = this.#deps;
    const endMs = clock.monotonicMs() + timeoutMs;
    const applied = new Set<string>();
    this.#tick(true);
    for (const [id, { sender }] of this.#peers) sender.whenApplied(() => applied.add(id));
    const lacksWrites = (id: string): boolean =>
      (!applied.has(id) && this.#peers.get(id)?.sender.idle === false) ||
      (!progress.clocks.isSkewExceeded &&
        this.#hints.hasBelow(id, this.#clockMonitor.minFutureVersion));
    const lagging = (): string[] =>
      view.inSyncPeerIds.filter(
        (id) => view.isAlive(id) && progress.peers.canAcknowledge(id) && lacksWrites(id),
      );
    while (lagging().length > 0 && clock.monotonicMs() < endMs) await sleep(timers, MAX_TICK_MS);
    const peers = lagging();
    if (peers.length > 0) log.warn({ peers, timeoutMs }, UNDELIVERED_MESSAGE);
  }

  /** Call after `stop`, once all writes are on disk and no more can arrive. */
  onCleanShutdown(): void {
    this.repairs.onCleanShutdown();
    for (const id of this.#peers.keys()) if (this.#hints.needsRepair(id)) this.#lostWrites.note(id);
    const hasUnsent = this.#feeds.some((feed) => feed.pendingBytes > 0);
    if (this.#hintStore.isPersistent && !hasUnsent) this.#lostWrites.onCleanShutdown();
  }

  stop(): void {
    this.#stopped = true;
    this.#unsubscribe();
    this.#fanOut.stop();
    this.#timer?.cancel();
    this.#clusterClock.stop();
    this.handover.stop();
    this.links.stop();
    this.durable?.stop();
    this.repairs.stop();
    this.cleanup.stop();
    this.clusterClear.stop();
    this.remotes?.stop();
    for (const peer of this.#peers.values()) {
      peer.stop();
      if (this.#hintStore.isPersistent) peer.sender.dropAll();
    }
    this.#hintStore.close();
    this.#deps.progress.wakeups.wakeReplicator();
  }
}
