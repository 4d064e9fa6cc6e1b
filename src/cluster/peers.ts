/**
 * The peers of a node, as its main thread sees to them: a link and a sender for each other member
 * of the configuration, the distributor that feeds the senders, hints for who is away, and repair
 * for who comes back without everything.
 *
 *   feeds ─▶ distributor ─▶ sender of a peer ─▶ link ─▶ its listener      answers ─▶ reach
 *                               └ given up ─▶ hints ─▶ sender, once the peer is there and idle
 *
 * It runs where the listener and gossip run, beside the threads that serve. Whatever it does in one
 * turn is small. With nothing to carry it looks a hundred times a second.
 */

import { sleep, type Timer } from '../base/timers.js';
import type { Settle } from '../pipeline/localClient.js';
import type { FeedReader } from '../store/feedReader.js';
import type { Store } from '../store/store.js';
import { Purger } from './rebalance/purger.js';
import type { TouchPlace } from './repair/rejoin/absence.js';
import type { GapPlace } from './repair/rejoin/soundness.js';
import { Repairs } from './repair/repairs.js';
import { Clocks, type ClocksDeps } from './replication/clocks.js';
import { Distributor } from './replication/distributor.js';
import { HintKeeper, type HintPlace } from './replication/hints/hintKeeper.js';
import type { Hints } from './replication/hints/hints.js';
import { Leadership } from './replication/leadership.js';
import { Peer, type PeerDeps } from './replication/peer.js';
import { lagsOf, type PeerLag } from './replication/peerLag.js';
import type { Sender } from './replication/sender.js';
import { type Member, membersOf } from './topology/configuration.js';
import { FOUNDED } from './topology/founding.js';
import type { Forwarder } from './transport/forwarder.js';

/** What peers are seen to with. */
export interface PeersDeps extends Omit<PeerDeps, 'keeper' | 'clocks' | 'leadership' | 'repairs'> {
  readonly store: Store;
  /** Questions of the main thread to other nodes. */
  readonly forwarder: () => Forwarder | undefined;
  /** Asks this node's own store. */
  readonly askOwn: (request: Uint8Array, settle: Settle) => void;
  /** What outlives a run: hints, when this node was in touch last, whether it lacks anything. */
  readonly hints?: HintPlace | undefined;
  readonly touched?: TouchPlace | undefined;
  readonly gap?: GapPlace | undefined;
}

/** How much is kept for those who are away, and for how long. */
const HINTS = { bytes: 64 * 1024 * 1024, ageMs: 3 * 3600 * 1000 };
/**
 * The pause after a turn that carried something: a frame costs both sides as much as dozens of
 * changes in it. Whoever waits for a copy cuts it short.
 */
const BUSY_MS = 5;
/** The pause after a turn that carried nothing. */
const IDLE_MS = 10;

/** See the top of this file. */
export class Peers {
  readonly #deps: PeersDeps;
  readonly #feeds: readonly FeedReader[];
  readonly #distributor: Distributor;
  readonly #keeper: HintKeeper;
  readonly #hints: Hints;
  readonly #peers = new Map<string, Peer>();
  /** What follows from roles of owners. */
  readonly leadership: Leadership;
  readonly #unlisten: () => void;
  readonly #clocks: Clocks;
  #timer: Timer | undefined;
  #publishing = false;
  /** Comparisons with peers, and what they have come to. */
  readonly repairs: Repairs;
  /** Drops what others own, and what that has come to. */
  readonly purger: Purger;
  #stopped = false;

  constructor(deps: PeersDeps) {
    this.#deps = deps;
    const { store, view, reach, clock, timers, random, log, forwarder, askOwn } = deps;
    this.#feeds = Array.from({ length: store.lanes }, (_, lane) =>
      store.openFeeds(lane, 'peers'),
    ).flat();
    this.#distributor = new Distributor({
      feeds: this.#feeds,
      view,
      reach,
      clock,
      senderOf: (id) => this.#peers.get(id)?.sender,
      senders: () => this.#senders(),
    });
    this.#keeper = new HintKeeper({ limits: HINTS, place: deps.hints, clock, random, log });
    this.#hints = this.#keeper.hints;
    this.repairs = new Repairs({
      view,
      reach,
      clock,
      timers,
      random,
      log,
      forwarder,
      askOwn,
      connected: (id) => this.#upPeer(id)?.member,
      cleared: () => this.#distributor.cleared,
      isRefusing: () => store.isRefusing,
      isEmpty: store.stats().items === 0,
      touched: deps.touched,
      gap: deps.gap,
    });
    const { client } = this.repairs;
    const askDoubts: ClocksDeps['askDoubts'] = (id, settle) => client.askDoubts(id, settle);
    const onRight = (): void => this.repairs.allSoon();
    this.#clocks = new Clocks({ clock, reach, log, forwarder, askDoubts, onRight });
    const led = { view, reach, clocks: this.#clocks, hints: this.#hints, peers: this.#peers };
    this.leadership = new Leadership({ ...led, pump: () => this.#distributor.pump() });
    this.purger = new Purger({
      view,
      clock,
      timers,
      log,
      askOwn,
      ask: (member, request, settle) => this.repairs.ask(member.id, request, settle),
      tell: ({ id }, request) => this.#peers.get(id)?.sender.putRequest(request),
    });
    this.#unlisten = view.onConfiguration(() => this.#arrange());
    this.#arrange();
    this.#listen();
  }

  /** The peers that are connected, or else those that live and are not. */
  *#living(up: boolean): Iterable<Member> {
    for (const { member, up: isUp } of this.#peers.values()) {
      if (isUp === up && (up || this.#deps.view.isAlive(member.id))) yield member;
    }
  }

  *#senders(): Iterable<readonly [string, Sender]> {
    for (const [id, { sender }] of this.#peers) yield [id, sender];
  }

  /** How far each peer is behind this node, in the order of their ids. */
  lags(): PeerLag[] {
    return lagsOf(this.#senders(), this.#hints, this.#deps.clock.monotonicMs());
  }

  #upPeer(id: string): Peer | undefined {
    const peer = this.#peers.get(id);
    return peer?.up === true ? peer : undefined;
  }

  /** Changes that are kept for those who are away, in bytes. */
  get hintBytes(): number {
    return this.#hints.bytes;
  }

  /** Has a link to each other member of the configuration, and to nobody else. */
  #arrange(): void {
    const { view } = this.#deps;
    const wanted = new Map(membersOf(view.configuration).map((member) => [member.id, member]));
    wanted.delete(view.self);
    this.leadership.turn();
    for (const [id, peer] of [...this.#peers]) {
      const { host, port } = peer.member;
      const now = wanted.get(id);
      if (now?.host === host && now.port === port) peer.member = now;
      else this.#close(id, now === undefined);
    }
    // Who had others goes on to leave tombstones for them: they may come back with what they had.
    this.#publish(wanted.size > 0 || (view.configuration?.number ?? 0) > FOUNDED);
    for (const member of wanted.values()) if (!this.#peers.has(member.id)) this.#open(member);
    this.#distributor.forget();
    this.repairs.keep(new Set(wanted.keys()));
  }

  /** Nothing is published as long as there was never anybody to tell. */
  #publish(on: boolean): void {
    if (on === this.#publishing) return;
    this.#publishing = on;
    this.#deps.store.publish(on, 'peers');
    if (!on) return;
    this.#distributor.begin();
    this.#schedule(BUSY_MS);
  }

  #open(member: Member): void {
    const { reach, view, log } = this.#deps;
    const { id } = member;
    const row = reach.open(id, (other) => view.memberOf(other) !== undefined);
    if (row === undefined) {
      log.error({ node: id }, 'no account can be kept of so many members');
      return;
    }
    const { leadership, repairs } = this;
    const shared = { keeper: this.#keeper, clocks: this.#clocks, leadership, repairs };
    const peer = new Peer({ ...this.#deps, ...shared }, member, row);
    this.#peers.set(id, peer);
    if (this.#keeper.damagedBytes > 0) this.#hints.lose(id);
    for (const [source, feed] of this.#feeds.entries()) reach.advance(row, source, feed.position);
    peer.start();
  }

  #close(id: string, forGood: boolean): void {
    const peer = this.#peers.get(id);
    peer?.stop();
    // What waited for it waits no more.
    if (peer !== undefined) this.#deps.reach.giveUp(peer.row);
    this.#peers.delete(id);
    if (forGood) this.#hints.settle(id);
  }

  #schedule(pauseMs: number): void {
    if (this.#stopped || !this.#publishing) return;
    this.#timer?.cancel();
    this.#timer = this.#deps.timers.after(pauseMs, () => this.#turn());
  }

  #turn(): void {
    if (this.#stopped || !this.#publishing) return;
    const before = this.#position();
    const more = this.#distributor.pump();
    const nowMs = this.#deps.clock.monotonicMs();
    // As if hints were lost: each peer is asked to compare itself.
    if (this.#deps.reach.takeLate()) for (const id of this.#peers.keys()) this.#hints.lose(id);
    for (const { delivery } of this.#peers.values()) delivery.tick(nowMs);
    this.#clocks.tick(this.#living(true), this.#living(false));
    for (const peer of this.#peers.values()) peer.watch(nowMs);
    this.#keeper.flush();
    this.repairs.tick(nowMs);
    this.purger.tick(nowMs);
    if (more) {
      this.#deps.timers.soon(() => this.#turn());
      return;
    }
    this.#schedule(this.#position() === before ? IDLE_MS : BUSY_MS);
  }

  #position(): number {
    return this.#feeds.reduce((sum, feed) => sum + feed.position, 0);
  }

  /** Somebody waits for a change to be with other owners: looks at once. */
  #listen(): void {
    const { reach } = this.#deps;
    const { work } = reach;
    reach.whenNudged(work, () => {
      if (this.#stopped) return;
      this.#listen();
      this.#turn();
    });
  }

  /** Waits until the peers that are there have everything, for at most so long. */
  async drain(drainMs: number): Promise<void> {
    const { clock, timers } = this.#deps;
    const endMs = clock.monotonicMs() + drainMs;
    const busy = (): boolean =>
      [...this.#peers.values()].some(({ sender }) => sender.connected && !sender.idle);
    while (clock.monotonicMs() < endMs) {
      this.#turn();
      if (!busy()) return;
      await sleep(timers, IDLE_MS);
    }
  }

  /** Ends all links. */
  stop(): void {
    this.#stopped = true;
    this.#unlisten();
    this.#timer?.cancel();
    this.repairs.stop();
    this.purger.stop();
    for (const peer of this.#peers.values()) {
      peer.stop();
      if (this.#keeper.isKept) peer.sender.giveUp();
    }
    this.#keeper.close();
    this.#deps.reach.nudge();
  }
}
