/**
 * What changes on the sending side of a node when a step gives or takes it roles; see
 * `src/cluster/topology/roles.ts`. Where all owners are alike nothing of this happens but for the fence.
 *
 * - All that is sent stands behind a fence, so that a peer that knows more can refuse it, or say so
 *   where owners are alike.
 * - Who is passed over lets go of all that was not acknowledged: its successors do not have it.
 * - Who takes a role over asks what is still on the way to it.
 */

import type { ClusterView } from '../topology/view.js';
import type { Clocks } from './clocks.js';
import { encodeFence } from './fence.js';
import type { HintDelivery } from './hints/hintDelivery.js';
import type { Hints } from './hints/hints.js';
import type { Reach } from './reach.js';
import type { FrontFence, Sender } from './sender.js';

/** A peer, as far as this is concerned. */
export interface Led {
  readonly sender: Sender;
  readonly delivery: Pick<HintDelivery, 'restart'>;
  readonly row: number;
}

/** What this works with. */
export interface LeadershipDeps {
  readonly view: ClusterView;
  readonly reach: Reach;
  readonly hints: Hints;
  readonly peers: ReadonlyMap<string, Led>;
  readonly clocks: Pick<Clocks, 'tooNew'>;
  /** Hands on what has been published; true when some of it is left. */
  readonly pump: () => boolean;
}

/** What a peer is waited for with that asks under a configuration. */
interface Passage {
  readonly number: number;
  /** Versions from there on are not waited for: more of them come all the time. */
  readonly end: bigint;
  /** Whether the peer has what was on the way, but for hints; nothing as long as nobody waits. */
  done: boolean | undefined;
}

/** One node's; see the top of this file. */
export class Leadership {
  readonly #deps: LeadershipDeps;
  readonly #passages = new Map<string, Passage>();

  constructor(deps: LeadershipDeps) {
    this.#deps = deps;
  }

  /** What stands in front of a frame that was begun under a configuration's number. */
  fence(id: number, number: number): FrontFence {
    const { view } = this.#deps;
    const { epoch = 0 } = view.configuration ?? {};
    const bytes = encodeFence(id, view.self, view.isLed ? epoch : number);
    return { bytes, isAnswered: view.isLed };
  }

  /** Another configuration holds. */
  turn(): void {
    const { view, peers, hints, reach } = this.#deps;
    if (!view.isDeposed) return;
    for (const [id, { sender, delivery, row }] of peers) {
      sender.discard();
      delivery.restart();
      hints.settle(id);
      reach.giveUp(row);
    }
  }

  /** Changes for a peer were given up. */
  lost(id: string): void {
    const passage = this.#passages.get(id);
    if (passage !== undefined) passage.done = undefined;
  }

  /**
   * Whether a peer has everything that was made here before this node knew the configuration
   * `number`. To be asked again while it has not. Only what comes from too far ahead of the clocks
   * is not waited for: that might take as long as a clock was wrong.
   */
  hasDelivered(id: string, number: number): boolean {
    const { view, peers, hints } = this.#deps;
    const peer = peers.get(id);
    const known = view.configuration?.number ?? 0;
    if (peer === undefined || known < number) return false;
    const passage = this.#passageOf(id, known);
    if (passage.done === undefined) this.#begin(passage, peer);
    return passage.done === true && !hints.hasBelow(id, passage.end);
  }

  #passageOf(id: string, number: number): Passage {
    const known = this.#passages.get(id);
    if (known?.number === number) return known;
    const passage = { number, end: this.#deps.clocks.tooNew, done: undefined };
    this.#passages.set(id, passage);
    return passage;
  }

  #begin(passage: Passage, { sender }: Led): void {
    while (this.#deps.pump());
    passage.done = false;
    sender.whenApplied(() => {
      passage.done = true;
    });
  }
}
