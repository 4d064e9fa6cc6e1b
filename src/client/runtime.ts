import type { Clock } from '../base/clock.js';
import type { Random } from '../base/random.js';
import type { Timers } from '../base/timers.js';
import type { SocketFactory } from './socket.js';

/** The client's platform dependencies, injected for browsers and tests. */
export interface Runtime {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly openSocket: SocketFactory;
}
