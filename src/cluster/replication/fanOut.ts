/**
 * Fans local writes out to the replicas that own their keys. Reads every feed, hands each record to
 * the senders of its owners, and records each peer's acknowledged position per feed. While all
 * peers keep up, the threads send their own writes, and it only skips those (`sentRecords.ts`).
 *
 * Replication must never block writers: records are copied into the senders' frames and the feed is
 * released at once, however slow the peers are. A full sender drops its oldest frames. Writes
 * received from a peer are skipped, because the node that accepts a write replicates it to all
 * owners. Edits are read in the order in which they were made (`ticketOrder.ts`).
 *
 * A round ends when everything published before its start has been read. A peer has acknowledged a
 * round once it has applied all records queued for it up to that point. Only one round per peer is
 * awaited at a time.
 */

import { databaseOf, isInMask } from '../../base/databases.js';
import type { FeedReader } from '../../store/feedReader.js';
import { hasReached } from '../shared/feedShares.js';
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

export interface FanOutDeps extends Pick<NodeContext, 'clock' | 'view' | 'progress'> {
  /** Ordered by lane, then by arena. */
  readonly feeds: readonly FeedReader[];
  readonly arenas: number;
  /** The sender of each peer and its row in `progress`, by node id. */
  readonly peers: ReadonlyMap<string, { readonly sender: Sender; readonly row: number }>;
  /** Also receives each local write, but no clear. Absent without remote clusters. */
  readonly remotes?: { put(feed: FeedReader, nowMs: number): void } | undefined;
  readonly durable?: () => DurableProgress | undefined;
}

/** Positions wrap at 2^32, so a lag must stay below 2^31. A feed's ring may take half of that. */
const LAG_MAX_BYTES = 2 ** 30;

export class FanOut {
  readonly sent: SentRecords;
  readonly #deps: FanOutDeps;
  readonly #routes: OwnerRoutes<readonly Sender[]>;
  /** The current round, and the position that each feed must reach to end it. */
  #round: { readonly number: number; readonly heads: readonly number[] } | undefined;
  #completedRound = 0;
  /** Senders with an outstanding round acknowledgement, and their stream generation at the time. */
  readonly #awaited = new Map<Sender, number>();
  /** The stream generation in which a peer's positions were last fast-forwarded. */
  readonly #fastForwards = new WeakMap<Sender, number>();
  /** One per arena, because each has its own tickets. */
  readonly #orders: readonly TicketOrder[];
  #cluster: string | undefined;
  /** The Unix time of the current pump. */
  #nowMs = 0;

  constructor(deps: FanOutDeps) {
    this.#deps = deps;
    const { feeds, arenas, view, peers } = deps;
    this.sent = new SentRecords({ ...deps, isDurable: (feed) => this.#isDurable(feed) });
    this.#routes = new OwnerRoutes(view, (ids) => ids.flatMap((id) => peers.get(id)?.sender ?? []));
    this.#orders = Array.from({ length: arenas }, (_, arena) => {
      const ofArena = feeds.filter((_, feedIndex) => feedIndex % arenas === arena);
      return new TicketOrder(ofArena, (feed) => this.#dispatch(feed));
    });
  }

  /** Whether the last pump left edits in the feeds, for a thread to finish its write first. */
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
    this.#awaited.clear();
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
    this.sent.skipConfirmed();
    const mustRead = isUrgent || this.sent.needsReading;
    const more = mustRead && this.#read();
    this.#release();
    const { number, heads } = this.#round;
    if (this.#hasRead(heads)) {
      this.#completedRound = number;
      this.#round = undefined;
    }
    const nowMs = this.#deps.clock.monotonicMs();
    for (const [id, { row, sender }] of this.#deps.peers) {
      this.#awaitRound(id, row, sender);
      if (sender.idle) this.#advanceIdlePeer(row);
      sender.flush();
      sender.tick(nowMs);
      this.#deps.progress.peers.setCopying(row, sender.isCopying);
    }
    this.#publishTaken();
    return more || (mustRead && hasEarlierRound && this.#round === undefined);
  }

  #publishTaken(): void {
    const { feeds, progress } = this.#deps;
    for (const [feedIndex, { position }] of feeds.entries())
      progress.shares.take(feedIndex, position);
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
    const { progress } = this.#deps;
    const round = Math.min(
      this.#completedRound,
      this.#deps.durable?.()?.deliveredRound(id) ?? Number.POSITIVE_INFINITY,
    );
    if (progress.peers.ackedRound(row) >= round) return;
    const generation = progress.peers.generation(row);
    if (this.#awaited.get(sender) === generation) return;
    this.#awaited.set(sender, generation);
    sender.whenApplied(() => {
      // If writes were dropped meanwhile, the generation differs and a newer wait may be pending.
      if (this.#awaited.get(sender) === generation) this.#awaited.delete(sender);
      if (progress.peers.ackedRound(row) < round) progress.peers.setAckedRound(row, round);
      // A round that has ended meanwhile would otherwise wait for the next tick.
      this.#awaitRound(id, row, sender);
    });
  }

  #read(): boolean {
    this.#nowMs = this.#deps.clock.nowMs();
    this.sent.onRead();
    let more = false;
    for (const order of this.#orders) if (order.read()) more = true;
    return more;
  }

  #release(): void {
    for (const [feedIndex, feed] of this.#deps.feeds.entries()) {
      if (feed.pendingBytes === 0) continue;
      this.#trackPosition(feedIndex, feed.position);
      // Release last: the lane may switch to another ring afterwards.
      feed.release();
    }
  }

  #dispatch(feed: FeedReader): void {
    const nowMs = this.#nowMs;
    if (feed.kind === 'clear') {
      for (const { sender } of this.#deps.peers.values()) sender.put(feed, nowMs);
      return;
    }
    if (!this.#isDurable(feed)) for (const sender of this.#routes.of(feed)) sender.put(feed, nowMs);
    this.#deps.remotes?.put(feed, nowMs);
  }

  #isDurable({ memory, keyAt, valueAt }: FeedReader): boolean {
    const durable = this.#deps.durable?.()?.databases ?? 0;
    return durable !== 0 && isInMask(durable, databaseOf(memory, keyAt, valueAt));
  }

  /** Advances each peer's position once it has applied everything read so far. */
  #trackPosition(feedIndex: number, position: number): void {
    const { progress, peers } = this.#deps;
    for (const { row, sender } of peers.values()) {
      if (progress.peers.lagBytes(row, feedIndex, position) > LAG_MAX_BYTES)
        this.#fastForward(row, sender);
      const fastForward = this.#fastForwards.get(sender);
      sender.whenApplied(() => {
        if (this.#fastForwards.get(sender) === fastForward)
          progress.peers.advance(row, feedIndex, position);
      }, feedIndex);
    }
  }

  /**
   * Moves a lagging peer's positions to the read positions before they wrap around. The peer does
   * not have those writes yet, so this starts a new stream generation.
   */
  #fastForward(row: number, sender: Sender): void {
    const { progress, feeds } = this.#deps;
    progress.peers.markDropped(row);
    this.#fastForwards.set(sender, progress.peers.generation(row));
    for (const [feedIndex, { position }] of feeds.entries())
      progress.peers.advance(row, feedIndex, position);
  }

  /**
   * An idle sender has delivered everything read, except dropped writes. The callback that would
   * have advanced a feed's position may have been dropped too, and that feed may stay quiet.
   */
  #advanceIdlePeer(row: number): void {
    const { progress, feeds } = this.#deps;
    for (const [feedIndex, { position }] of feeds.entries()) {
      if (!progress.peers.hasApplied(row, feedIndex, position))
        progress.peers.advance(row, feedIndex, position);
    }
  }
}
