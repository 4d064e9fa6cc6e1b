/**
 * Hands the hints that are kept for a peer over to it, a batch at a time, once it is there and not
 * behind. Where hints had to be let go the peer is told to compare itself instead. What comes from
 * too far ahead of the clocks is tried again every second until they are there, and holds up
 * nothing else.
 */

import type { Clocks } from '../clocks.js';
import type { Sender } from '../sender.js';
import type { Hint } from './hintEntry.js';
import type { Hints } from './hints.js';

/** What hints are handed over with. */
export interface HintDeliveryDeps {
  /** The peer. */
  readonly id: string;
  readonly hints: Hints;
  readonly sender: Sender;
  /** A peer with more on the way to it than this is behind, in bytes. */
  readonly windowBytes: number;
  readonly clocks: Pick<Clocks, 'tooNew'>;
  /** Asks the peer to compare itself, and says whether it heard. */
  readonly askAgain: (settle: (heard: boolean) => void) => void;
}

const BATCH_BYTES = 256 * 1024;
/** What a peer does not take yet is looked at again after so many milliseconds. */
const AHEAD_MS = 1_000;

/** That of one peer; see the top of this file. */
export class HintDelivery {
  readonly #deps: HintDeliveryDeps;
  /** Hints on their way, none as long as the peer is asked to compare itself. */
  #underWay: { hints: readonly Hint[] } | undefined;
  /** Before that nothing is handed over, on the monotonic clock. */
  #afterMs = 0;

  constructor(deps: HintDeliveryDeps) {
    this.#deps = deps;
  }

  /** What was under way has been given up. */
  restart(): void {
    this.#underWay = undefined;
  }

  /** The peer does not take yet what has at least this version. */
  putOff(tooNew: bigint, nowMs: number): void {
    const batch = this.#underWay;
    const taken = batch?.hints.filter(({ version }) => version < tooNew) ?? [];
    if (batch === undefined || taken.length === batch.hints.length) return;
    batch.hints = taken;
    this.#afterMs = nowMs + AHEAD_MS;
  }

  /** Hands the next batch over, if it is time. */
  tick(nowMs: number): void {
    const { id, hints, sender, windowBytes, clocks } = this.#deps;
    if (this.#underWay !== undefined || nowMs < this.#afterMs) return;
    if (!sender.connected || sender.bytes > windowBytes) return;
    const next = hints.next(id, BATCH_BYTES, nowMs, clocks.tooNew);
    if (next.length > 0) {
      this.#handOver(next);
      return;
    }
    if (hints.countFor(id) > 0) this.#afterMs = nowMs + AHEAD_MS;
    this.#makeUp();
  }

  #handOver(next: readonly Hint[]): void {
    const { id, hints, sender } = this.#deps;
    const batch = { hints: next };
    this.#underWay = batch;
    for (const { record } of next) sender.putRequest(record);
    sender.whenApplied(() => {
      // What was given up again is not delivered. What was refused for good is.
      if (this.#underWay !== batch) return;
      this.#underWay = undefined;
      hints.delivered(id, batch.hints);
      // What is left is too new, and there may always be some of that.
      if (batch.hints.length < next.length) this.#makeUp();
    });
    sender.flush();
  }

  /** Asks the peer to compare itself, if something had to be let go. */
  #makeUp(): void {
    const { id, hints, askAgain } = this.#deps;
    if (!hints.isIncomplete(id)) return;
    const asked = { hints: [] };
    this.#underWay = asked;
    askAgain((heard) => {
      if (this.#underWay === asked) this.#underWay = undefined;
      if (heard) hints.madeUpFor(id);
    });
  }
}
