/**
 * Sampled request latency. One executor tick in 16 is timed, from the arrival of its first frame to
 * the delivery of its last response. The number of requests per command is the difference of the
 * core's own counters, and each is recorded with the duration of the whole tick, an upper bound.
 */

import type { Clock } from '../base/clock.js';
import type { StoreLane } from '../store/lane.js';
import { COMMANDS, type Command } from '../store/stats.js';
import type { Store } from '../store/store.js';
import { HISTOGRAM_WORDS, HISTOGRAMS_AT, recordLatency, type ThreadCounters } from './counters.js';

/** One tick in this many is timed. */
const SAMPLE_INTERVAL = 16;

const OUTCOMES = ['OK', 'MISS', 'ERROR'] as const;

/** Fills `into` with the requests that a lane has executed, in the order of `COMMANDS`. */
export type CommandTotals = (into: Float64Array) => void;

interface CounterRef {
  readonly words: Uint32Array;
  readonly at: number;
}

/** Reads only the low 32 bits of the counters; differences are correct up to 2^32 requests. */
export function commandTotals(store: Store, lane: StoreLane): CommandTotals {
  const blocks = lane.arenaLanes.map(({ memory, countersAt }) => ({
    words: new Uint32Array(memory.buffer),
    at: countersAt >>> 2,
  }));
  const refsOf = (command: Command): CounterRef[] => {
    const counters = OUTCOMES.map((outcome) => `COUNTER_${command.toUpperCase()}_${outcome}`);
    const offsets = counters.map((name) => 2 * store.constant(name));
    // CLEAR runs in every arena; count it once.
    const counting = command === 'clear' ? blocks.slice(0, 1) : blocks;
    return counting.flatMap(({ words, at }) =>
      offsets.map((offset) => ({ words, at: at + offset })),
    );
  };
  const refs = COMMANDS.map(refsOf);
  return (into) => {
    for (let command = 0; command < refs.length; command++) {
      let sum = 0;
      for (const { words, at } of refs[command] ?? []) sum += words[at] ?? 0;
      into[command] = sum;
    }
  };
}

export class LatencySampler {
  readonly #totals: CommandTotals;
  readonly #counters: ThreadCounters;
  readonly #clock: Clock;
  readonly #before = new Float64Array(COMMANDS.length);
  readonly #after = new Float64Array(COMMANDS.length);
  #countdown = 1;
  #startMs = 0;
  #isSampling = false;

  constructor(totals: CommandTotals, counters: ThreadCounters, clock: Clock) {
    this.#totals = totals;
    this.#counters = counters;
    this.#clock = clock;
  }

  /** Called when the first frame of a tick arrives. */
  start(): void {
    if (this.#isSampling || --this.#countdown > 0) return;
    this.#countdown = SAMPLE_INTERVAL;
    this.#isSampling = true;
    this.#totals(this.#before);
    this.#startMs = this.#clock.monotonicMs();
  }

  /** Discards the sample of an interrupted tick. */
  cancel(): void {
    this.#isSampling = false;
  }

  /** Called when all responses of the tick have been delivered. */
  stop(): void {
    if (!this.#isSampling) return;
    this.#isSampling = false;
    const latencyUs = (this.#clock.monotonicMs() - this.#startMs) * 1000;
    this.#totals(this.#after);
    for (let command = 0; command < COMMANDS.length; command++) {
      const count = ((this.#after[command] ?? 0) - (this.#before[command] ?? 0)) >>> 0;
      if (count === 0) continue;
      recordLatency(this.#counters, HISTOGRAMS_AT + command * HISTOGRAM_WORDS, latencyUs, count);
    }
  }
}
