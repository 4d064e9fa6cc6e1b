import type { Clock } from '../../base/clock.js';
import type { Log } from '../../base/logger.js';
import type { Random } from '../../base/random.js';
import type { Timers } from '../../base/timers.js';
import type { ResponseReader } from '../../protocol/answerReader.js';
import type { Repairs } from '../repair/repairs.js';
import type { Member } from '../topology/configuration.js';
import type { ClusterView } from '../topology/view.js';
import { type Link, type LinkMaker, overWebSocket } from '../transport/peerLink.js';
import type { PeerPass } from '../transport/secret.js';
import type { Clocks } from './clocks.js';
import { HintDelivery } from './hints/hintDelivery.js';
import type { HintKeeper } from './hints/hintKeeper.js';
import type { Leadership } from './leadership.js';
import type { OutboxLimits } from './outbox.js';
import type { Reach } from './reach.js';
import { Sender } from './sender.js';

/** What each peer is seen to with. */
export interface PeerDeps {
  readonly view: ClusterView;
  readonly reach: Reach;
  /** What this node proves itself with. */
  readonly pass: PeerPass;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  /** The lowest number of the configurations that the threads of this node go by. */
  readonly known: () => number;
  /** Over WebSockets by default. */
  readonly makeLink?: LinkMaker;
  readonly limits?: OutboxLimits;
  readonly keeper: HintKeeper;
  readonly clocks: Clocks;
  readonly leadership: Leadership;
  readonly repairs: Repairs;
}

/** How much is on the way to a peer, and held for it, in bytes. */
const LIMITS = { window: 4 * 1024 * 1024, capacity: 32 * 1024 * 1024 };
/** With a data folder, what a peer lacks that is away for so long becomes hints. */
const AWAY_MS = 1_000;
/** A peer that answers no change for so long is connected to anew, even if its link lives. */
const SILENT_MS = 10_000;

/** Another member of the configuration: a link to it, and what is on the way there. */
export class Peer {
  /** As the newest configuration knows it. */
  member: Member;
  /** Where `reach` keeps account of it. */
  readonly row: number;
  readonly sender: Sender;
  readonly delivery: HintDelivery;
  readonly #deps: PeerDeps;
  readonly #link: Link;
  /** When it answered last, or had nothing to answer. */
  #heardMs: number;
  /** When there was a connection last. */
  #upMs: number;
  #stopped = false;

  constructor(deps: PeerDeps, member: Member, row: number) {
    const { clock, keeper, clocks, repairs } = deps;
    this.#deps = deps;
    this.member = member;
    this.row = row;
    this.#heardMs = clock.monotonicMs();
    this.#upMs = this.#heardMs;
    this.sender = this.#makeSender();
    this.#link = this.#makeLink();
    this.delivery = new HintDelivery({
      id: member.id,
      hints: keeper.hints,
      sender: this.sender,
      windowBytes: LIMITS.window,
      clocks,
      askAgain: (settle) => repairs.client.askAgain(member.id, settle),
    });
  }

  #makeSender(): Sender {
    const { reach, log, leadership, known, limits = LIMITS } = this.#deps;
    const { row } = this;
    return new Sender({
      limits,
      givenUp: (frames) => this.#keep(frames),
      ahead: (frame, tooNew) => this.#putOff(frame, tooNew),
      fence: (frame, number) => leadership.fence(frame, number),
      number: known,
      outdated: () => reach.giveUp(row),
      refused: (status) => {
        reach.giveUp(row);
        log.warn({ node: this.member.id, status }, 'a peer refuses a change for good');
      },
    });
  }

  #makeLink(): Link {
    const { reach, pass, timers, random, view, log, makeLink = overWebSocket } = this.#deps;
    const { id, host, port } = this.member;
    return makeLink({
      host,
      port,
      name: `peer ${view.self}`,
      pass,
      timers,
      random,
      expected: () => view.memberOf(id),
      onStranger: ({ node, boot }) => {
        log.warn({ node: id, found: node, boot }, 'another node answers in the place of a peer');
      },
      onRefused: () => log.warn({ node: id }, 'a peer does not take the cluster key of this node'),
      onUp: (send, run, maxFrameBytes) => {
        log.info({ node: id }, 'connected to a peer');
        this.#meet(run);
        this.sender.connect(send, maxFrameBytes);
        reach.setConnected(this.row, true);
        // Either of the two may have been away, or have lost its memory.
        this.#deps.repairs.soon(id);
        this.#deps.clocks.ask(this.member);
      },
      onDown: () => {
        this.sender.disconnect();
        reach.setConnected(this.row, false);
      },
      onResponses: (responses) => this.#answered(responses),
    });
  }

  #meet(run: string | undefined): void {
    const { reach } = this.#deps;
    if (run === undefined) return;
    // What another run had applied may be lost.
    if (run !== reach.runOf(this.row)) this.delivery.restart();
    reach.meet(this.row, run);
  }

  #answered(responses: ResponseReader): void {
    if (this.#stopped) return;
    const nowMs = this.#deps.clock.monotonicMs();
    this.#heardMs = nowMs;
    while (responses.next()) {
      this.sender.answered(responses.id, responses.status, nowMs, responses.version());
    }
  }

  /** The peer's clock is behind what a frame has from a version on: that is tried again later. */
  #putOff(frame: Uint8Array, tooNew: bigint): void {
    const { clock, reach, keeper } = this.#deps;
    const nowMs = clock.monotonicMs();
    reach.giveUp(this.row);
    keeper.keep(this.member.id, [frame], nowMs, tooNew);
    this.delivery.putOff(tooNew, nowMs);
  }

  /** Keeps changes that were given up as hints. */
  #keep(frames: readonly Uint8Array[]): void {
    const { clock, reach, keeper, leadership } = this.#deps;
    const { id } = this.member;
    this.delivery.restart();
    reach.giveUp(this.row);
    keeper.keep(id, frames, clock.monotonicMs());
    leadership.lost(id);
  }

  /** Whether there is a connection. */
  get up(): boolean {
    return this.#link.up;
  }

  /** Begins to connect. */
  start(): void {
    this.#link.start();
  }

  /** Looks whether it is away or silent for too long. */
  watch(nowMs: number): void {
    const { sender, up } = this;
    if (up) this.#upMs = nowMs;
    // What outlives this run must not wait in memory alone.
    else if (this.#deps.keeper.isKept && nowMs - this.#upMs > AWAY_MS) sender.giveUp();
    if (sender.idle || !up) this.#heardMs = nowMs;
    else if (nowMs - this.#heardMs > SILENT_MS) this.#link.drop();
  }

  /** Ends the link. */
  stop(): void {
    this.#stopped = true;
    this.#link.stop();
  }
}
