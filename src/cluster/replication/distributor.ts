/**
 * Carries the changes of this node to the peers that own their keys. It reads every feed, gives
 * each change to the senders of its owners, and notes for each peer how far it is with each feed.
 *
 * It must never hold writes back: what it has read is copied into the senders' frames and given
 * back to the lane at once, whatever the peers do. A sender that has too much gives the oldest up.
 * What a peer told is left out, since whoever accepts a change tells all of its owners.
 *
 * A turn is over when all that was published before it began has been read; a peer has attained it
 * once it has applied what was put for it until then. One turn is waited for at a time.
 */

import type { Clock } from '../../base/clock.js';
import { SLOTS, slotOf } from '../../base/slot.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { ClusterView } from '../topology/view.js';
import type { Reach } from './reach.js';
import type { Sender } from './sender.js';

/** What a distributor works with. */
export interface DistributorDeps {
  /** The feeds, lane by lane, and within a lane arena by arena. */
  readonly feeds: readonly FeedReader[];
  readonly view: ClusterView;
  readonly reach: Reach;
  readonly clock: Clock;
  /** The sender for a member. */
  readonly senderOf: (id: string) => Sender | undefined;
  /** The senders for all other members. */
  readonly senders: () => Iterable<readonly [string, Sender]>;
}

/** So many bytes of a feed are read at most before others get their turn. */
const TURN_BYTES = 256 * 1024;
/** Positions wrap around: nobody may be behind by more than half; a ring may be half of that. */
const BEHIND_MAX_BYTES = 2 ** 30;

/** See the top of this file. */
export class Distributor {
  readonly #deps: DistributorDeps;
  /** The senders for each partition; made when first asked for. */
  readonly #routes = new Array<readonly Sender[] | undefined>(SLOTS);
  /** The few that differ, by the ids of their owners: these stay in the processor's cache. */
  readonly #distinct = new Map<string, readonly Sender[]>();
  /** The turn that is under way, and where each feed has to be read to before it is over. */
  #turn: { readonly number: number; readonly heads: readonly number[] } | undefined;
  /** The last turn that is over. */
  #over = 0;
  /** The generation of each peer for which a turn is waited for. */
  readonly #awaited = new Map<Sender, number>();
  /** The generation with which the positions of a peer last leapt. */
  readonly #leaps = new WeakMap<Sender, number>();
  #cleared = 0n;
  #cluster: string | undefined;

  constructor(deps: DistributorDeps) {
    this.#deps = deps;
  }

  /**
   * Up to which version everything was cleared, by whomever, since this node has had peers in this
   * cluster; 0n for nothing. What it cleared before that was its own.
   */
  get cleared(): bigint {
    return this.#cleared;
  }

  /** There are peers from now on, or other ones: what was before is none of their business. */
  begin(): void {
    for (const feed of this.#deps.feeds) feed.skip();
    this.#cleared = 0n;
    this.#cluster = this.#deps.view.configuration?.cluster;
  }

  /** The configuration or the senders have changed. */
  forget(): void {
    if (this.#deps.view.configuration?.cluster !== this.#cluster) this.begin();
    this.#routes.fill(undefined);
    this.#distinct.clear();
    this.#awaited.clear();
  }

  /** Carries on what has been published; true when some of it was left for the next turn. */
  pump(): boolean {
    const { feeds } = this.#deps;
    this.#turn ??= {
      number: this.#deps.reach.beginTurn(),
      heads: feeds.map(({ head }) => head),
    };
    let more = false;
    for (const [source, feed] of this.#deps.feeds.entries()) {
      if (this.#drain(source, feed)) more = true;
    }
    const { number, heads } = this.#turn;
    if (feeds.every(({ position }, n) => ((position - (heads[n] ?? 0)) | 0) >= 0)) {
      this.#over = number;
      this.#turn = undefined;
    }
    const nowMs = this.#deps.clock.monotonicMs();
    for (const [id, sender] of this.#deps.senders()) {
      this.#await(id, sender);
      if (sender.idle) this.#settle(id);
      sender.flush();
      sender.tick(nowMs);
    }
    return more;
  }

  /** Notes which turn a peer has attained, once it has applied what was put for it so far. */
  #await(id: string, sender: Sender): void {
    const { reach } = this.#deps;
    const row = reach.rowOf(id);
    const turn = this.#over;
    if (row === undefined || reach.attained(row) >= turn) return;
    const generation = reach.generation(row);
    if (this.#awaited.get(sender) === generation) return;
    this.#awaited.set(sender, generation);
    sender.whenApplied(() => {
      // What was given up meanwhile was not applied; it is another generation then.
      if (this.#awaited.get(sender) === generation) this.#awaited.delete(sender);
      if (reach.attained(row) < turn) reach.attain(row, turn);
    });
  }

  #drain(source: number, feed: FeedReader): boolean {
    const { clock, view } = this.#deps;
    const nowMs = clock.nowMs();
    let bytes = 0;
    let isWithheld = false;
    while (bytes < TURN_BYTES && feed.next()) {
      bytes += feed.keyLength + feed.valueLength;
      if (feed.kind === 'clear' && feed.version() > this.#cleared) this.#cleared = feed.version();
      if (feed.fromPeer) continue;
      // What it has that others lack is not to come to them: see `ClusterView.isDeposed`.
      if (view.isDeposed) isWithheld = true;
      else this.#carry(feed, nowMs);
    }
    if (feed.pendingBytes > 0) {
      if (isWithheld) this.#giveUp();
      this.#note(source, feed.position);
      // Only now may the lane go on by another ring.
      feed.release();
    }
    return bytes >= TURN_BYTES;
  }

  #carry(feed: FeedReader, nowMs: number): void {
    if (feed.kind === 'clear') {
      for (const [, sender] of this.#deps.senders()) sender.put(feed, nowMs);
      return;
    }
    for (const sender of this.#routeOf(feed)) sender.put(feed, nowMs);
  }

  /** Somebody may count on peers for a change that they are not told: their positions say less. */
  #giveUp(): void {
    const { reach, senders } = this.#deps;
    for (const [id] of senders()) {
      const row = reach.rowOf(id);
      if (row !== undefined) reach.giveUp(row);
    }
  }

  #routeOf(feed: FeedReader): readonly Sender[] {
    const { view } = this.#deps;
    const isHash = view.configuration?.partitioner === 'hash';
    if (!isHash || view.leaving !== undefined) return this.#sendersFor(view.groupsOf(feed.key()));
    const slot = slotOf(feed.memory, feed.keyAt, feed.valueAt);
    let route = this.#routes[slot];
    if (route === undefined) {
      route = this.#sendersFor(view.groupsOfSlot(slot));
      this.#routes[slot] = route;
    }
    return route;
  }

  #sendersFor(groups: readonly (readonly { readonly id: string }[])[]): readonly Sender[] {
    const ids = [...new Set(groups.flatMap((group) => group.map(({ id }) => id)))];
    const name = ids.join();
    const route = this.#distinct.get(name) ?? ids.flatMap((id) => this.#deps.senderOf(id) ?? []);
    this.#distinct.set(name, route);
    return route;
  }

  /** Has each peer's account brought up to date once it has what was read so far. */
  #note(source: number, position: number): void {
    const { reach, senders } = this.#deps;
    for (const [id, sender] of senders()) {
      const row = reach.rowOf(id);
      if (row === undefined) continue;
      if (reach.behind(row, source, position) > BEHIND_MAX_BYTES) this.#leap(row, sender);
      const leap = this.#leaps.get(sender);
      sender.whenApplied(() => {
        if (this.#leaps.get(sender) === leap) reach.advance(row, source, position);
      }, source);
    }
  }

  /**
   * Has the account of a peer go on from what was read, long before the peer has that. So nobody
   * may count on positions for what was changed until now: it is another generation.
   */
  #leap(row: number, sender: Sender): void {
    const { reach, feeds } = this.#deps;
    reach.giveUp(row);
    this.#leaps.set(sender, reach.generation(row));
    for (const [source, { position }] of feeds.entries()) reach.advance(row, source, position);
  }

  /**
   * Nothing waits for a peer: it has all that was read, but for what was given up. What would have
   * told so of a feed may have been given up, too, and perhaps that feed has nothing more to tell.
   */
  #settle(id: string): void {
    const { reach, feeds } = this.#deps;
    const row = reach.rowOf(id);
    if (row === undefined) return;
    for (const [source, { position }] of feeds.entries()) {
      if (!reach.has(row, source, position)) reach.advance(row, source, position);
    }
  }
}
