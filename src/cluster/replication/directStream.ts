/**
 * Sends a thread's writes to their other owners before the thread answers them, so that a crash of
 * the node loses none. It is a shortcut past the main thread's fan-out, which remains responsible.
 *
 *        taken           confirmed             position      head
 *   ───────┴─────────────────┴────────────────────┴───────────┴──   the thread's feed
 *            the owners have    sent; each turn      not sent
 *            applied these      awaits an ack
 *
 * The fan-out frees confirmed records without reading them. It sends all others again, with its
 * queues, retries and hints, so this class keeps no copy and repeats nothing. After any trouble it
 * *leaves* the records so far to the fan-out, and confirms no later one until that has taken them.
 * A merge may arrive any number of times, so sending one twice does no harm.
 *
 * An answer waits until the kernel has its write for every owner that keeps up. If a socket is slow
 * to take it, or fails, the answer waits for the fan-out instead, which limits that wait.
 *
 * A write at `quorum` or `all` takes the same way, and its thread counts the owners itself.
 */

import { databaseOf, isInMask } from '../../base/databases.js';
import { ignore } from '../../base/ignore.js';
import type { Timer } from '../../base/timers.js';
import type { Confirm } from '../../pipeline/stage.js';
import type { WriteSink } from '../../pipeline/stages/handOver.js';
import { isPart } from '../../protocol/parts.js';
import { STATUS } from '../../protocol/status.js';
import { TYPE_SIBLINGS } from '../../protocol/wire.js';
import type { FeedReader } from '../../store/feedReader.js';
import { hasFeature } from '../../topology/versions.js';
import { hasReached } from '../shared/feedShares.js';
import {
  ACK_DELAY_MS,
  DIRECT_FRAME_BYTES,
  DirectLink,
  type DirectLinkDeps,
  FENCE_ID,
  type Turn,
} from './directLink.js';
import { fenceOf } from './epochFence.js';
import type { NodeContext } from './nodeContext.js';
import { OwnerRoutes } from './ownerRoutes.js';
import { ProgressPoller } from './progressPoller.js';

export type DirectLinks = Pick<DirectLinkDeps, 'timers' | 'random' | 'credentials' | 'makeLink'>;

export interface DirectStreamDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'view' | 'progress'> {
  /** This thread's feed in each arena, for the consumer `peers`. */
  readonly feeds: readonly FeedReader[];
  /** The index of the first of them among the feeds of all lanes. */
  readonly firstFeedIndex: number;
  readonly direct?: DirectOptions | undefined;
}

/** Without these, the thread leaves all its writes to the fan-out, and waits for nothing. */
export interface DirectOptions {
  readonly links: DirectLinks;
  /** The oldest topology version under which this thread may have routed a write. */
  readonly topologyVersion: () => number;
  /** Whether other threads serve clients too, whose edits of a key only the fan-out can order. */
  readonly hasOtherWriters: boolean;
}

/** A larger record would make every thread's buffers as large. */
const MAX_RECORD_BYTES = 4 * DIRECT_FRAME_BYTES;
/** A socket counts as stalled once it has delayed an answer for between one and two such times. */
const STALL_CHECK_MS = 100;
const NO_LINKS: readonly DirectLink[] = [];

/** The answers of a turn, whose writes have not left the process. */
interface Wait {
  readonly turn: number;
  /** The end of the turn's records in each feed. */
  readonly positions: readonly number[];
  readonly done: Confirm;
}

export class DirectStream implements WriteSink {
  /** Called when `hasApplied` may have changed. */
  onApplied: () => void = ignore;
  readonly #deps: DirectStreamDeps;
  readonly #links = new Map<string, DirectLink>();
  readonly #routes: OwnerRoutes<readonly DirectLink[]>;
  #turns = 0;
  /** The turns before this one are confirmed, or left to the fan-out. */
  #firstOpenTurn = 0;
  #isAwaited = false;
  #fence: { readonly version: number; readonly bytes: Uint8Array } | undefined;
  /** The positions that were last left to the fan-out, until it has taken them. */
  #left: readonly number[] | undefined;
  readonly #poller: ProgressPoller;
  /** Oldest first. Those of the turns before `#firstOwnTurn` wait for the fan-out. */
  readonly #waits: Wait[] = [];
  /** The turns from this one on need only this thread's sockets. */
  #firstOwnTurn = 0;
  #stallTimer: Timer | undefined;
  #askTimer: Timer | undefined;
  /** The owners that the current turn has skipped. */
  readonly #missed = new Set<DirectLink>();
  #needsFanOut = false;
  /** Whether the current turn has sent an edit to an owner that may lack the writes before it. */
  #mayOvertake = false;

  constructor(deps: DirectStreamDeps) {
    const { view } = deps;
    this.#deps = deps;
    this.#routes = new OwnerRoutes(view, (ids) => this.#linksTo(ids));
    this.#poller = new ProgressPoller({ ...deps, poll: () => this.#releaseWaits() });
    view.onTopology(() => this.#onTopology());
  }

  #onTopology(): void {
    const { view } = this.#deps;
    this.#routes.clear();
    this.#fence = undefined;
    // The writes so far were routed by the previous topology.
    if (this.#oldestOwed() !== undefined) this.#giveUp();
    else this.#markGaps();
    for (const [id, link] of this.#links) {
      const member = view.memberOf(id);
      if (member?.host === link.member.host && member.port === link.member.port) continue;
      link.stop();
      this.#links.delete(id);
    }
  }

  /** A link is opened for the first write that its peer owns. */
  #linksTo(ids: readonly string[]): readonly DirectLink[] {
    const { view, progress, direct } = this.#deps;
    if (direct === undefined) return [];
    const onApplied = (): void => {
      this.#confirm();
      this.onApplied();
    };
    const events = { onApplied, onSent: this.#releaseWaits, onFailure: () => this.#giveUp() };
    const deps = { ...direct.links, view, progress, ...events };
    return view.peers
      .filter(({ id }) => ids.includes(id))
      .map((member) => {
        const link = this.#links.get(member.id) ?? new DirectLink(deps, member);
        if (!this.#links.has(member.id)) this.#markGaps([link]);
        this.#links.set(member.id, link);
        return link;
      });
  }

  flush(done: Confirm): boolean {
    const { progress, feeds, direct } = this.#deps;
    if (!progress.shares.isOpen) return true;
    if (direct === undefined) {
      for (const feed of feeds) feed.skipTo(feed.head);
      this.#giveUp();
      return true;
    }
    this.#needsFanOut = this.#mayOvertake = false;
    this.#skipReleased();
    const turn = this.#beginTurn();
    for (const feed of feeds) this.#read(feed, turn);
    const nowMs = this.#deps.clock.monotonicMs();
    for (const link of this.#links.values()) {
      if (link.frameBytes === 0) continue;
      const asks = this.#isAwaited || link.isTimeToAsk(nowMs);
      this.#send(link, turn, asks ? nowMs : undefined);
      if (!asks) this.#askLater();
    }
    const lacksOwner = this.#missed.size > 0;
    if (lacksOwner) {
      this.#markGaps(this.#missed);
      this.#missed.clear();
    }
    if (this.#needsFanOut || this.#mayOvertake) {
      if (this.#needsFanOut) this.#markGaps();
      this.#waits.push({ turn: turn.number, positions: this.#positions(), done });
      this.#passToFanOut();
      return false;
    }
    if (lacksOwner) this.#leave();
    else if (this.#oldestOwed() === undefined) this.#confirm();
    if (lacksOwner || progress.shares.readsAll) progress.wakeups.wakeIfAsleep();
    if (!this.#isDelayed(turn.number)) return true;
    this.#waits.push({ turn: turn.number, positions: this.#positions(), done });
    this.#watchForStall(turn.number);
    return false;
  }

  /** Asks about the last frames of a burst, which no later frame does. */
  #askLater(): void {
    this.#askTimer ??= this.#deps.timers.after(ACK_DELAY_MS, () => {
      this.#askTimer = undefined;
      this.#ask(false);
    });
  }

  /** Sends fences without records, to ask about the frames that have left already. */
  #ask(isUrgent: boolean): void {
    for (const link of this.#links.values()) {
      if (!link.hasUnasked) continue;
      const nowMs = this.#deps.clock.monotonicMs();
      if (isUrgent || link.isTimeToAsk(nowMs)) {
        link.open(this.#currentFence());
        link.send(this.#beginTurn(), nowMs);
      } else this.#askLater();
    }
  }

  #isDelayed(turn: number): boolean {
    for (const link of this.#links.values()) if (link.delays(turn)) return true;
    return false;
  }

  /** The timer is left to run out, because under TLS nearly every turn waits for a moment. */
  #watchForStall(turn: number): void {
    this.#stallTimer ??= this.#deps.timers.after(STALL_CHECK_MS, () => {
      this.#stallTimer = undefined;
      const stalled = [...this.#links.values()].filter((link) => link.delays(turn));
      for (const link of stalled) link.isStalled = true;
      if (stalled.length > 0) this.#giveUp();
      // The owner that delayed them may have fallen behind.
      else if (this.#releaseWaits()) this.#watchForStall(this.#turns - 1);
    });
  }

  /**
   * Runs `handOver`, which flushes this stream, and has the owners acknowledge all writes so far
   * at once, because a client waits for that. Returns the argument for `hasApplied`.
   */
  hurry(handOver: () => void): number {
    this.#isAwaited = true;
    handOver();
    // The hand-over ignores records for which no answer at level `one` waits.
    if (this.#deps.feeds.some(({ position, head }) => position !== head)) this.flush(ignore);
    this.#ask(true);
    this.#isAwaited = false;
    return this.#turns;
  }

  /** Whether a link holds bytes that its socket has not taken. */
  get isLinkFull(): boolean {
    return [...this.#links.values()].some(({ unsentBytes }) => unsentBytes > 0);
  }

  /** Whether this stream alone can show that an owner has the writes so far. */
  reaches(id: string): boolean {
    const link = this.#links.get(id);
    return link !== undefined && this.#deps.progress.shares.isOpen && !this.#hasGap(link);
  }

  /**
   * Whether an owner has applied the writes before a turn. This does not cover those that the
   * fan-out has dropped, so the caller checks the stream's generation too.
   */
  hasApplied(id: string, turn: number): boolean {
    return (this.#links.get(id)?.oldestOwed?.number ?? turn) >= turn && this.reaches(id);
  }

  #hasGap(link: DirectLink): boolean {
    if (link.gapRound === undefined) return false;
    const { peers } = this.#deps.progress;
    const row = peers.rowOf(link.member.id);
    if (row === undefined || peers.ackedCacheRound(row) < link.gapRound) return true;
    link.gapRound = undefined;
    return false;
  }

  #positions(): number[] {
    return this.#deps.feeds.map(({ position }) => position);
  }

  #beginTurn(): Turn {
    return { number: this.#turns++, start: this.#positions() };
  }

  /** Passes the records that the fan-out has read before this thread came to them. */
  #skipReleased(): void {
    const { feeds, progress, firstFeedIndex } = this.#deps;
    let hasSkipped = false;
    for (const [n, feed] of feeds.entries()) {
      if (!feed.skipReleased()) continue;
      hasSkipped = true;
      // The fan-out frees records just before it sends them.
      this.#needsFanOut ||= !hasReached(progress.shares.sentOf(firstFeedIndex + n), feed.position);
    }
    if (hasSkipped) this.#markGaps();
  }

  /** Adjacent records with the same owners are copied together. */
  #read(feed: FeedReader, turn: Turn): void {
    const { durable, topology } = this.#deps.view;
    const isEnabled = topology === undefined || hasFeature(topology, 'recordStreams');
    let links = NO_LINKS;
    let at = 0;
    let end = 0;
    while (feed.next()) {
      if (feed.fromPeer) continue;
      if (!isEnabled || !this.#maySend(feed)) {
        this.#needsFanOut = true;
        continue;
      }
      if (durable !== 0 && isInMask(durable, databaseOf(feed.memory, feed.keyAt, feed.valueAt)))
        continue;
      const owners = this.#routes.of(feed);
      if (feed.kind === 'edit') this.#mayOvertake ||= owners.some(this.#mayLackWrites);
      const { recordAt, recordEnd } = feed;
      if (owners !== links || recordAt !== end || recordEnd - at > DIRECT_FRAME_BYTES) {
        for (const link of links) this.#put(link, feed, at, end, turn);
        links = owners;
        at = recordAt;
      }
      end = recordEnd;
    }
    for (const link of links) this.#put(link, feed, at, end, turn);
  }

  #maySend({ kind, encoding, isRenewal, valueLength }: FeedReader): boolean {
    if (valueLength > MAX_RECORD_BYTES || kind === 'clear') return false;
    if (encoding === TYPE_SIBLINGS || isPart(encoding)) return false;
    if (kind !== 'edit' || isRenewal) return true;
    // An edit must not overtake an earlier one that the fan-out has yet to send.
    return this.#deps.direct?.hasOtherWriters === false && !this.#needsFanOut;
  }

  readonly #mayLackWrites = (link: DirectLink): boolean =>
    this.#hasGap(link) && this.#deps.progress.peers.keepsUp(link.member.id);

  #put(link: DirectLink, feed: FeedReader, at: number, end: number, turn: Turn): void {
    if (!link.isUp || (link.frameBytes === 0 && link.isSlow)) {
      // The fan-out has another connection, and may still send the write before its answer.
      this.#needsFanOut ||= this.#deps.progress.peers.keepsUp(link.member.id);
      this.#missed.add(link);
      return;
    }
    const isFull = link.frameBytes > 0 && link.frameBytes + end - at > DIRECT_FRAME_BYTES;
    if (isFull) this.#send(link, turn);
    link.open(this.#currentFence());
    link.add(feed, at, end);
  }

  #currentFence(): Uint8Array {
    const { view, direct } = this.#deps;
    const version = direct?.topologyVersion() ?? 0;
    if (this.#fence?.version !== version)
      this.#fence = { version, bytes: Uint8Array.from(fenceOf(view, FENCE_ID, version)) };
    return this.#fence.bytes;
  }

  #send(link: DirectLink, turn: Turn, askedMs?: number): void {
    if (!link.send(turn, askedMs)) this.#missed.add(link);
  }

  /** Notes that these owners may lack records that this thread has read. */
  #markGaps(links: Iterable<DirectLink> = this.#links.values()): void {
    const round = this.#deps.progress.round + 1;
    for (const link of links) link.gapRound = round;
  }

  #oldestOwed(): Turn | undefined {
    let oldest: Turn | undefined;
    for (const { oldestOwed } of this.#links.values())
      if (oldestOwed && (oldest === undefined || oldestOwed.number < oldest.number))
        oldest = oldestOwed;
    return oldest;
  }

  #confirm(): void {
    const { view, progress, firstFeedIndex } = this.#deps;
    if (this.#left !== undefined && !this.#isTaken(this.#left)) return;
    this.#left = undefined;
    const oldest = this.#oldestOwed();
    const firstOpenTurn = oldest?.number ?? this.#turns;
    if (firstOpenTurn <= this.#firstOpenTurn) return;
    this.#firstOpenTurn = firstOpenTurn;
    for (const [n, position] of (oldest?.start ?? this.#positions()).entries())
      progress.shares.confirm(firstFeedIndex + n, position, view.topology?.version ?? 0);
  }

  #isTaken(positions: readonly number[]): boolean {
    const { progress, firstFeedIndex } = this.#deps;
    const { shares } = progress;
    return positions.every((it, n) => hasReached(shares.takenOf(firstFeedIndex + n), it));
  }

  /** Makes the fan-out responsible for every record that this thread has read. */
  #leave(): void {
    const { progress, firstFeedIndex } = this.#deps;
    this.#firstOpenTurn = this.#turns;
    this.#left = this.#positions();
    for (const [n, position] of this.#left.entries())
      progress.shares.leave(firstFeedIndex + n, position);
  }

  #giveUp(): void {
    this.#markGaps();
    this.#passToFanOut();
  }

  /** Has the fan-out send the records so far at once, and their answers wait for it. */
  #passToFanOut(): void {
    const { progress, timers } = this.#deps;
    this.#leave();
    this.#firstOwnTurn = this.#turns;
    progress.wakeups.wakeReplicator();
    // The poller checks at once, and no wait may end during the `flush` that begins it.
    if (this.#waits.length > 0) timers.soon(() => this.#poller.start());
  }

  /** Returns true if some answers still wait. */
  readonly #releaseWaits = (): boolean => {
    const waits = this.#waits;
    while (waits[0] !== undefined && this.#hasLeft(waits[0])) waits.shift()?.done(STATUS.OK);
    return waits.length > 0;
  };

  #hasLeft({ turn, positions }: Wait): boolean {
    if (turn >= this.#firstOwnTurn) return !this.#isDelayed(turn);
    const { progress, firstFeedIndex } = this.#deps;
    const { shares } = progress;
    const isSent = (it: number, n: number): boolean =>
      hasReached(shares.sentOf(firstFeedIndex + n), it);
    return !shares.isOpen || positions.every(isSent);
  }

  stop(): void {
    this.#stallTimer?.cancel();
    this.#askTimer?.cancel();
    this.#poller.stop();
    for (const link of this.#links.values()) link.stop();
  }
}
