/**
 * Fans local writes out to the replicas that own their keys. Reads every feed, hands each record to
 * the senders of its owners, and records the round that each peer has acknowledged. While all
 * peers keep up, the threads send their own writes, and it only skips those (`sentRecords.ts`).
 *
 * Records are copied into the senders' frames, and the feed is released. They stay in the feed
 * while a peer that keeps up has a full sender; for any other peer, the sender drops its oldest
 * frames (`flowControl.ts`). Writes received from a peer are skipped, because the node that accepts
 * a write replicates it to all owners. Edits are read in the order in which they were made
 * (`ticketOrder.ts`).
 *
 * A round ends when everything published before its start has been read. A peer has acknowledged a
 * round once it has applied all records queued for it up to that point.
 */

import { databaseOf, isInMask } from '../../base/databases.js';
import type { FeedReader } from '../../store/feedReader.js';
import { hasReached } from '../shared/feedShares.js';
import type { FlowControl } from './flowControl.js';
import type { NodeContext } from './nodeContext.js';
import { OwnerRoutes } from './ownerRoutes.js';
import type { Sender } from './sender.js';
import { SentRecords } from './sentRecords.js';
import { TicketOrder } from './ticketOrder.js';

/** Replicates the durable databases within this cluster. */
export interface DurableProgress {
  readonly databases: number;
  deliveredRound(id: string): number;
}

export interface FanOutPeer {
  readonly sender: Sender;
  /** The peer's row in `progress`. */
  readonly row: number;
  readonly flow: Pick<FlowControl, 'whenSent' | 'onOverflow'>;
  readonly hasRoom: boolean;
}

export interface FanOutDeps extends Pick<NodeContext, 'clock' | 'view' | 'progress'> {
  /** Ordered by lane, then by arena. */
  readonly feeds: readonly FeedReader[];
  readonly arenas: number;
  /** By node id. */
  readonly peers: ReadonlyMap<string, FanOutPeer>;
  /** Also receives each local write, but no clear. Absent without remote clusters. */
  readonly remotes?: { put(feed: FeedReader, nowMs: number): void } | undefined;
  readonly durable?: () => DurableProgress | undefined;
}

/** A thread's report of a full feed can be older than the pump that has made room for it. */
const MAX_FUTILE_PUMPS = 2;

export class FanOut {
  readonly sent: SentRecords;
  readonly #deps: FanOutDeps;
  readonly #routes: OwnerRoutes<readonly FanOutPeer[]>;
  /** The current round, and the position that each feed must reach to end it. */
  #round: { readonly number: number; readonly heads: readonly number[] } | undefined;
  #completedRound = 0;
  /** One per arena, because each has its own tickets. */
  readonly #orders: readonly TicketOrder[];
  #cluster: string | undefined;
  /** The Unix time of the current pump. */
  #nowMs = 0;
  /** The pumps in a row that have freed nothing, although a thread waited for room in its feed. */
  #futilePumps = 0;

  constructor(deps: FanOutDeps) {
    this.#deps = deps;
    const { feeds, arenas, view, peers } = deps;
    this.sent = new SentRecords({ ...deps, isDurable: (feed) => this.#isDurable(feed) });
    this.#routes = new OwnerRoutes(view, (ids) => ids.flatMap((id) => peers.get(id) ?? []));
    this.#orders = Array.from({ length: arenas }, (_, arena) => {
      const ofArena = feeds.filter((_, feedIndex) => feedIndex % arenas === arena);
      return new TicketOrder(ofArena, (feed) => this.#dispatch(feed));
    });
  }

  /** Whether the last pump left records in the feeds, to wait for a thread or for a peer. */
  get isBlocked(): boolean {
    return this.#orders.some(({ isBlocked }) => isBlocked);
  }

  /**
   * Starts replicating from the feeds' current heads. Earlier writes do not concern these peers.
   */
  start(): void {
    const { feeds, progress } = this.#deps;
    for (const feed of feeds) feed.skip();
    this.#publishTaken();
    progress.shares.readsAll = this.#deps.remotes !== undefined;
    progress.shares.isOpen = true;
    this.#cluster = this.#deps.view.topology?.cluster;
  }

  /** Must precede turning the feeds off. No thread waits for the fan-out afterwards. */
  stop(): void {
    const { progress } = this.#deps;
    progress.shares.isOpen = false;
    progress.wakeups.changed.notify();
  }

  /** Must be called when the topology or the set of senders changes. */
  invalidateRoutes(): void {
    const { view, progress } = this.#deps;
    if (view.topology?.cluster !== this.#cluster && progress.shares.isOpen) this.start();
    this.#routes.clear();
  }

  /**
   * Hands newly published records to the senders. Returns true if another pump is due. Unless it
   * `isUrgent`, it waits for the confirmation of those that their threads have sent.
   */
  pump(isUrgent = true): boolean {
    const { feeds } = this.#deps;
    // A request that has begun to wait during an earlier pump's round needs the next one too.
    const hasEarlierRound = this.#round !== undefined;
    this.#round ??= {
      number: this.#deps.progress.beginRound(),
      heads: feeds.map(({ head }) => head),
    };
    const isFull = this.#deps.progress.wakeups.takeFullFeed();
    this.sent.skipConfirmed();
    if (isFull && this.#futilePumps >= MAX_FUTILE_PUMPS)
      for (const peer of this.#deps.peers.values()) if (!peer.hasRoom) peer.flow.onOverflow();
    const mustRead = isUrgent || isFull || this.sent.needsReading;
    const more = mustRead && this.#read();
    for (const feed of feeds) if (feed.pendingBytes > 0) feed.release();
    const { number, heads } = this.#round;
    if (this.#hasRead(heads)) {
      this.#completedRound = number;
      this.#round = undefined;
    }
    const nowMs = this.#deps.clock.monotonicMs();
    for (const [id, { row, sender }] of this.#deps.peers) {
      this.#awaitRound(id, row, sender);
      sender.flush();
      sender.tick(nowMs);
      this.#deps.progress.peers.setCopying(row, sender.isCopying);
    }
    if (this.#publishTaken()) this.#futilePumps = 0;
    else if (isFull) this.#futilePumps++;
    return more || (mustRead && hasEarlierRound && this.#round === undefined);
  }

  /** Returns false if no record has been taken since the last call. */
  #publishTaken(): boolean {
    const { feeds, progress, peers } = this.#deps;
    const { shares } = progress;
    const positions = feeds.map(({ position }) => position);
    if (positions.every((position, feedIndex) => position === shares.takenOf(feedIndex)))
      return false;
    for (const [feedIndex, position] of positions.entries()) shares.take(feedIndex, position);
    let awaited = 1;
    // Each peer ends its waits in order, so these positions never follow later ones.
    const onSent = (): void => {
      if (--awaited > 0) return;
      for (const [feedIndex, position] of positions.entries()) shares.markSent(feedIndex, position);
    };
    for (const { flow } of peers.values()) if (!flow.whenSent(onSent)) awaited++;
    onSent();
    return true;
  }

  /** Pumps what has been published so far. Writers may never let the feeds become empty. */
  pumpPublished(): void {
    const heads = this.#deps.feeds.map(({ head }) => head);
    while (this.pump() && !this.#hasRead(heads));
  }

  #hasRead(heads: readonly number[]): boolean {
    return this.#deps.feeds.every(({ position }, n) => hasReached(position, heads[n] ?? 0));
  }

  /** Records the last completed round as acknowledged once the peer has applied its queue. */
  #awaitRound(id: string, row: number, sender: Sender): void {
    const { progress, durable } = this.#deps;
    const round = this.#completedRound;
    sender.whenApplied(() => {
      const durableRound = durable?.()?.deliveredRound(id) ?? round;
      progress.peers.raiseAckedRound(row, Math.min(round, durableRound), round);
    }, true);
  }

  #read(): boolean {
    this.#nowMs = this.#deps.clock.nowMs();
    this.sent.onRead();
    let more = false;
    const peers = [...this.#deps.peers.values()];
    for (const order of this.#orders) if (order.read(peers.every((it) => it.hasRoom))) more = true;
    return more;
  }

  /** Returns whether the record's owners have room for another. */
  #dispatch(feed: FeedReader): boolean {
    const { peers, remotes } = this.#deps;
    if (feed.kind === 'clear') return this.#put(feed, peers.values());
    const hasRoom = this.#isDurable(feed) || this.#put(feed, this.#routes.of(feed));
    remotes?.put(feed, this.#nowMs);
    return hasRoom;
  }

  #put(feed: FeedReader, peers: Iterable<FanOutPeer>): boolean {
    let hasRoom = true;
    for (const peer of peers) {
      peer.sender.put(feed, this.#nowMs);
      hasRoom &&= peer.hasRoom;
    }
    return hasRoom;
  }

  #isDurable({ memory, keyAt, valueAt }: FeedReader): boolean {
    const durable = this.#deps.durable?.()?.databases ?? 0;
    return durable !== 0 && isInMask(durable, databaseOf(memory, keyAt, valueAt));
  }
}
