import { alignedTimers } from './alignedTimers.js';
import { type Clock, systemClock } from './clock.js';
import { type Random, systemRandom } from './random.js';
import { systemTimers, type Timers } from './timers.js';

/** The sources of time and randomness of a node. The simulator replaces them. */
export interface Runtime {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
}

export const systemRuntime: Runtime = {
  clock: systemClock,
  timers: alignedTimers(systemTimers, systemClock),
  random: systemRandom,
};
