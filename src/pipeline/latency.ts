/**
 * How long requests take, measured so rarely that it costs nothing: of every 16 turns of the gather
 * loop one is watched, from the arrival of its first frame to the last answer handed to a socket.
 * How many requests of each verb the turn held is the difference of the core's own counters, and
 * each of them is booked with the time of the whole turn, which is the most it can have taken.
 */

import type { Clock } from '../base/clock.js';
import { COMMANDS, type Command } from '../store/stats.js';
import type { Store } from '../store/store.js';
import type { StoreLane } from '../store/storeLane.js';
import { HISTOGRAM_WORDS, HISTOGRAMS_AT, noteLatency, type Tally } from './counters.js';

/** One turn in so many is watched. */
const WATCHED_TURNS = 16;

const OUTCOMES = ['OK', 'MISS', 'ERROR'] as const;

/** Tells how many requests of each verb a lane has executed; the order is that of `VERBS`. */
export type CommandTotals = (into: Float64Array) => void;

/** A word that counts, and the memory it is in. */
interface Place {
  readonly words: Uint32Array;
  readonly at: number;
}

/** Reads the counters of a lane: the low halves, whose differences are right for 2^32 requests. */
export function commandTotals(store: Store, lane: StoreLane): CommandTotals {
  const blocks = lane.parts.map(({ memory, countersAt }) => ({
    words: new Uint32Array(memory.buffer),
    at: countersAt >>> 2,
  }));
  const placesOf = (command: Command): Place[] => {
    const counters = OUTCOMES.map((outcome) => `COUNTER_${command.toUpperCase()}_${outcome}`);
    const offsets = counters.map((name) => 2 * store.constant(name));
    // A clear goes through every arena, and the first counts it.
    const counting = command === 'clear' ? blocks.slice(0, 1) : blocks;
    return counting.flatMap(({ words, at }) =>
      offsets.map((offset) => ({ words, at: at + offset })),
    );
  };
  const places = COMMANDS.map(placesOf);
  return (into) => {
    for (let command = 0; command < places.length; command++) {
      let sum = 0;
      for (const { words, at } of places[command] ?? []) sum += words[at] ?? 0;
      into[command] = sum;
    }
  };
}

/** Watches one turn in `WATCHED_TURNS`; see the top of this file. */
export class Stopwatch {
  readonly #totals: CommandTotals;
  readonly #tally: Tally;
  readonly #clock: Clock;
  readonly #before = new Float64Array(COMMANDS.length);
  readonly #after = new Float64Array(COMMANDS.length);
  #countdown = 1;
  #startMs = 0;
  #armed = false;

  constructor(totals: CommandTotals, tally: Tally, clock: Clock) {
    this.#totals = totals;
    this.#tally = tally;
    this.#clock = clock;
  }

  /** The first frame of a turn has come. */
  arm(): void {
    if (this.#armed || --this.#countdown > 0) return;
    this.#countdown = WATCHED_TURNS;
    this.#armed = true;
    this.#totals(this.#before);
    this.#startMs = this.#clock.monotonicMs();
  }

  /** The turn was interrupted, so that its time says nothing. */
  cancel(): void {
    this.#armed = false;
  }

  /** Everything the turn had is answered. */
  stop(): void {
    if (!this.#armed) return;
    this.#armed = false;
    const tookUs = (this.#clock.monotonicMs() - this.#startMs) * 1000;
    this.#totals(this.#after);
    for (let command = 0; command < COMMANDS.length; command++) {
      const count = ((this.#after[command] ?? 0) - (this.#before[command] ?? 0)) >>> 0;
      if (count === 0) continue;
      noteLatency(this.#tally, HISTOGRAMS_AT + command * HISTOGRAM_WORDS, tookUs, count);
    }
  }
}
