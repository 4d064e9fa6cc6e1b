/**
 * Moves this node's writes to its peers. It keeps a link and a sender per peer, the fan-out that
 * feeds the senders, and the hints for peers that are down.
 *
 *   feeds ─▶ fan-out ─▶ peer's sender ─▶ link ─▶ peer      responses ─▶ progress
 *                           └ dropped ─▶ hints ─▶ sender, once the peer is connected
 *
 * It runs on the main thread, next to the listener and gossip, so each tick does little work. A
 * tick pumps the feeds and does the housekeeping; a wake-up only pumps. While the threads send
 * their own writes (`directStream.ts`), it sets its `SleepFlag`, and ticks only for the
 * housekeeping. A thread wakes it for the writes that it leaves, and before its feed fills up.
 */

import { alignedDelayMs } from '../../base/alignedTimers.js';
import { coalesce } from '../../base/coalesce.js';
import { databaseOf, isInMask } from '../../base/databases.js';
import { sleep, type Timer } from '../../base/timers.js';
import { firstRequest } from '../../protocol/requestReader.js';
import { OP_CLEAR } from '../../protocol/wire.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { Store } from '../../store/store.js';
import { INITIAL_VERSION } from '../../topology/bootstrap.js';
import type { Member } from '../../topology/topology.js';
import { type DurableProgress, FanOut, type FanOutDeps } from './fanOut.js';
import type { HintBuffer } from './hints/hintBuffer.js';
import type { LostWrites } from './lostWrites.js';
import type { NodeContext } from './nodeContext.js';
import type { PeerLag } from './peerLag.js';
import { PeerState, type PeerStateDeps } from './peerState.js';
import { ReplicationFailover } from './replicationFailover.js';

/** The part of `DurableReplication` that shares the feeds and the ticks with the replicator. */
export interface DurableStream extends DurableProgress {
  readonly isSending: boolean;
  readonly isUrgent: boolean;
  pump(): void;
  hurry(): void;
  beforeRelease(feedIndex: number): number | undefined;
}

export interface ReplicatorDeps extends Omit<PeerStateDeps, 'failover'>, NodeContext {
  readonly store: Store;
  readonly lostWrites: LostWrites;
  /** Absent without remote clusters. */
  readonly remotes: (FanOutDeps['remotes'] & { readonly isSending: boolean }) | undefined;
  readonly durable: () => DurableStream | undefined;
  /** Called before the records of a feed are freed, for the change stream. */
  readonly beforeRelease?: (feedIndex: number) => void;
  /** Other parts run on the replicator's ticks, so that an idle node has only one timer for all. */
  readonly onTick: (nowMs: number) => void;
  readonly onHousekeeping: (nowMs: number) => void;
  /** While this is true, the replicator does not sleep. */
  readonly needsTicks: () => boolean;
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

export class Replicator {
  readonly #deps: ReplicatorDeps;
  readonly #feeds: readonly FeedReader[];
  readonly #fanOut: FanOut;
  readonly #hints: HintBuffer;
  readonly #peers = new Map<string, PeerState>();
  readonly failover: ReplicationFailover;
  readonly #pumpSoon: () => void;
  #timer: Timer | undefined;
  #publishing = false;
  #isAsleep = false;
  #housekeepingDueMs = 0;
  /** The sum of the feed positions at the last tick. */
  #tickPosition = 0;
  #durableDatabases = 0;
  #stopped = false;

  constructor(deps: ReplicatorDeps) {
    this.#deps = deps;
    const { store, view, timers } = deps;
    this.#pumpSoon = coalesce(timers, () => this.#pump());
    this.#feeds = this.#openFeeds();
    this.#hints = deps.hintStore.hints;
    const peers = this.#peers;
    this.#fanOut = new FanOut({ ...deps, feeds: this.#feeds, arenas: store.arenas.length, peers });
    const parts = { hints: this.#hints, peers, fanOut: this.#fanOut };
    this.failover = new ReplicationFailover({ ...deps, ...parts });
    view.onLiveness(() => this.#endSleep());
    this.#listenForWakeups();
  }

  #openFeeds(): FeedReader[] {
    const feeds = this.#deps.store.openAllFeeds('peers');
    for (const [index, feed] of feeds.entries()) {
      feed.beforeRelease = () => {
        this.#deps.beforeRelease?.(index);
        return this.#deps.durable()?.beforeRelease(index);
      };
    }
    return feeds;
  }

  /** Returns the member if its link is up. */
  connected(id: string): Member | undefined {
    const peer = this.#peers.get(id);
    return peer?.up ? peer.member : undefined;
  }

  *#connectedPeers(): Iterable<Member> {
    for (const { member, up } of this.#peers.values()) if (up) yield member;
  }

  /** Replication lag per peer, sorted by id. */
  lags(): PeerLag[] {
    const nowMs = this.#deps.clock.monotonicMs();
    const sorted = [...this.#peers].sort(([a], [b]) => (a < b ? -1 : 1));
    return sorted.map(([id, peer]) => ({
      id,
      connected: peer.sender.connected,
      isBehind: peer.flow.state === 'behind',
      ageMs: peer.queuedMs(nowMs),
      records: peer.lagRecords,
      hints: this.#hints.countFor(id),
      hintBytes: this.#hints.bytesFor(id),
      sentEdits: peer.sender.sentEdits,
      sentWholeValues: peer.sender.sentWholeValues,
    }));
  }

  /** Whether the store's writes enter the feeds for peers. */
  get isPublishing(): boolean {
    return this.#publishing;
  }

  get isStopped(): boolean {
    return this.#stopped;
  }

  /** Total size of the stored hints. */
  get hintBytes(): number {
    return this.#hints.bytes;
  }

  /** Opens and closes links to match the topology's members. */
  onTopology(): void {
    const { view } = this.#deps;
    const members = new Map(view.peers.map((member) => [member.id, member]));
    this.#deps.hintStore.onPeers([...members.keys()]);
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
    const hasRemotes = this.#deps.remotes !== undefined && view.topology !== undefined;
    this.#setPublishing(hadPeers || hasRemotes);
    for (const member of members.values()) if (!this.#peers.has(member.id)) this.#open(member);
    this.#fanOut.invalidateRoutes();
    this.#discardDurableHints();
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
    const peer = new PeerState({ ...this.#deps, failover: this.failover }, member, row);
    this.#peers.set(id, peer);
    peer.start();
  }

  #close(peer: PeerState, permanently: boolean): void {
    const { id } = peer.member;
    peer.stop();
    // Release the writes that are waiting for this peer.
    this.#deps.progress.peers.markDropped(peer.row);
    this.#peers.delete(id);
    if (permanently || !peer.sender.idle) this.#deps.lostWrites.note(id);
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
    const hadLeftRecords = this.#fanOut.sent.hasLeftRecords;
    if (!this.#isAsleep || hasWrites) this.#pump(isUrgent);
    // A cut shows the log that the positions are exact, also after a change without a record.
    else this.#deps.durable()?.pump();
    const nowMs = this.#deps.clock.monotonicMs();
    this.#deps.onTick(nowMs);
    if (!hasWrites || nowMs >= this.#housekeepingDueMs || this.#hasBacklog())
      this.#runHousekeeping(nowMs);
    this.#scheduleNextTick(hadLeftRecords);
  }

  /** Whether hints, a rejoin or remote clusters need every tick. */
  #hasBacklog(): boolean {
    const { mayBeStale } = this.#deps.progress.replicaState;
    return mayBeStale || this.#hints.bytes > 0 || this.#deps.remotes !== undefined;
  }

  #runHousekeeping(nowMs: number): void {
    this.#housekeepingDueMs = nowMs + HOUSEKEEPING_MS;
    // Treat late writes like lost hints: ask every peer to run a repair.
    if (this.#deps.progress.wakeups.takeLateWrites())
      for (const id of this.#peers.keys()) this.#hints.markNeedsRepair(id);
    for (const { hintDispatcher } of this.#peers.values()) hintDispatcher.tick(nowMs);
    this.#deps.clocks.tick(this.#connectedPeers());
    for (const peer of this.#peers.values()) peer.checkTimeouts(nowMs);
    this.#deps.hintStore.flush();
    this.#deps.onHousekeeping(nowMs);
  }

  /** `hadLeftRecords` says that the tick has sent writes in place of their threads. */
  #scheduleNextTick(hadLeftRecords: boolean): void {
    const { progress, clock } = this.#deps;
    const durable = this.#deps.durable();
    const position = this.#feeds.reduce((sum, feed) => sum + feed.position, 0);
    const hasWrites = position !== this.#tickPosition;
    this.#tickPosition = position;
    const isActive = hasWrites || durable?.isSending === true;
    const isUrgent = isActive && (this.#hasBacklog() || durable?.isUrgent === true);
    progress.wakeups.sleepFlag.clear();
    this.#isAsleep = false;
    if (hadLeftRecords || isUrgent || this.#isWaiting()) this.#schedule(MIN_TICK_MS);
    else if (this.#fanOut.sent.isStalled || (durable !== undefined && isActive))
      this.#schedule(MAX_TICK_MS);
    else {
      this.#isAsleep = progress.wakeups.sleepFlag.trySleep(this.#hasWork);
      this.#schedule(this.#isAsleep ? alignedDelayMs(clock, ASLEEP_MS) : MIN_TICK_MS);
    }
  }

  /** Remote clusters get no write from the thread that made it, and durable databases not each. */
  readonly #hasWork = (): boolean =>
    this.#fanOut.sent.hasLeftRecords ||
    ((this.#deps.durable() ?? this.#deps.remotes) !== undefined && this.#hasUnread());

  readonly #hasUnread = (): boolean => this.#feeds.some(({ position, head }) => position !== head);

  /** Whether retries, hints, notices or a rejoin are in progress, which advance with the ticks. */
  #isWaiting(): boolean {
    if (this.#deps.needsTicks()) return true;
    if (this.#deps.progress.replicaState.mayBeStale || this.#deps.remotes?.isSending) return true;
    for (const [id, { sender, flow }] of this.#peers) {
      if (flow.isAwaited) return true;
      if (sender.connected && (sender.needsTicks || this.#hints.countFor(id) > 0)) return true;
    }
    return false;
  }

  /** Sends the published writes. A backlog continues after the event loop has handled I/O. */
  #pump(isUrgent = true): void {
    if (this.#stopped || !this.#publishing) return;
    this.#deps.progress.wakeups.batchAcks(() => {
      this.#deps.durable()?.pump();
      if (this.#fanOut.pump(isUrgent)) this.#pumpSoon();
    });
  }

  /** After a wake-up, goes back to sleep and leaves the timer alone, unless a tick is needed. */
  #resumeSleep(): boolean {
    if (!this.#isAsleep || this.#deps.durable() !== undefined) return false;
    if (this.#hasBacklog() || this.#isWaiting() || this.#fanOut.sent.isStalled) return false;
    return this.#deps.progress.wakeups.sleepFlag.trySleep(this.#hasWork);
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
      const hadLeftRecords = this.#fanOut.sent.hasLeftRecords;
      if (isForAll) this.#deps.durable()?.hurry();
      if (isForAll || isForRelease) this.#pump(isForAll);
      else this.#deps.durable()?.pump();
      if (needsTick || hadLeftRecords || !this.#resumeSleep()) this.#endSleep();
    });
  }

  /** Waits up to `drainMs` for the connected peers to acknowledge all queued writes. */
  async drain(drainMs: number): Promise<void> {
    const { clock, timers } = this.#deps;
    const endMs = clock.monotonicMs() + drainMs;
    const busy = (): boolean =>
      this.#fanOut.isBlocked ||
      this.#deps.durable()?.isSending === true ||
      this.#deps.remotes?.isSending === true ||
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
    this.#tick(true);
    this.failover.restartWaits();
    const lacksWrites = (id: string): boolean => !this.failover.hasDelivered(id, view.generation);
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
    for (const id of this.#peers.keys())
      if (this.#hints.needsRepair(id)) this.#deps.lostWrites.note(id);
    const hasUnsent = this.#feeds.some((feed) => feed.pendingBytes > 0);
    if (this.#deps.hintStore.isPersistent && !hasUnsent) this.#deps.lostWrites.onCleanShutdown();
  }

  stop(): void {
    this.#stopped = true;
    this.#fanOut.stop();
    this.#timer?.cancel();
    for (const peer of this.#peers.values()) {
      peer.stop();
      if (this.#deps.hintStore.isPersistent) peer.sender.dropAll();
    }
    this.#deps.hintStore.close();
    this.#deps.progress.wakeups.wakeReplicator();
  }
}
