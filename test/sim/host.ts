/**
 * A simulated machine. It provides a node's clock, timers, randomness, network and disk, and can
 * pause, crash and restart.
 */
import type { Clock } from '../../src/base/clock.js';
import { type Random, seededRandom } from '../../src/base/random.js';
import type { Timer, Timers } from '../../src/base/timers.js';
import type { Datagrams } from '../../src/cluster/transport/channel.js';
import { Disk } from './disk.js';
import type { HostProfile } from './hostProfile.js';
import type { Network } from './network.js';
import type { Scheduler } from './scheduler.js';

/** A process running on a host. */
export interface Process {
  /** Stops it like SIGKILL: nothing is sent or saved. */
  stop(): void;
}

export type Program = (host: Host) => Process;

/** Whether `endpoint` is `port` on a loopback address. */
function isLoopback(endpoint: string, port: number): boolean {
  return endpoint.startsWith('127.') && endpoint.endsWith(`:${port}`);
}

/** Unix time at the start of the simulation, in milliseconds. */
const EPOCH_MS = 1_800_000_000_000;
/** Each host's monotonic clock starts at a random offset below this. */
const UPTIME_MAX_MS = 1e9;
/** After a pause, timers fire before I/O, as in Node. */
const AFTER_TIMERS_MS = 0.001;

export interface HostDeps {
  readonly id: string;
  readonly index: number;
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly seed: number;
  readonly profile: HostProfile;
}

export class Host {
  readonly id: string;
  /** The IP address. It may change between restarts. */
  address: string;
  readonly random: Random;
  readonly disk: Disk;
  readonly profile: HostProfile;
  /** Offset of the wall clock, in milliseconds. */
  skewMs = 0;
  readonly #deps: HostDeps;
  readonly #uptimeMs: number;
  /** Incremented by each crash, which cancels the tasks scheduled before it. */
  #generation = 0;
  #pausedUntilMs = 0;
  /** Schedule the tasks that wait for the end of a pause without a time limit. */
  readonly #onResume: (() => void)[] = [];
  #process: Process | undefined;

  constructor(deps: HostDeps) {
    this.#deps = deps;
    this.id = deps.id;
    this.profile = deps.profile;
    this.address = `10.0.${deps.index >> 8}.${deps.index & 0xff}`;
    this.random = seededRandom(deps.seed);
    this.#uptimeMs = this.random.fraction() * UPTIME_MAX_MS;
    this.disk = new Disk(deps.scheduler, seededRandom(deps.seed ^ 0x5bd1e995));
  }

  get running(): boolean {
    return this.#process !== undefined;
  }

  /** Whether it is paused until `resume`. */
  get isFrozen(): boolean {
    return this.#pausedUntilMs === Number.POSITIVE_INFINITY;
  }

  /** The run id of the current process: 16 hex digits, unique among all hosts. */
  get runId(): string {
    return (this.#deps.index * 2 ** 32 + this.#generation + 1).toString(16).padStart(16, '0');
  }

  readonly clock: Clock = {
    nowMs: () => Math.floor(EPOCH_MS + this.#deps.scheduler.nowMs + this.skewMs),
    monotonicMs: () => this.#uptimeMs + this.#deps.scheduler.nowMs,
  };

  readonly timers: Timers = {
    after: (delayMs, task) => this.#after(delayMs, task),
    every: (periodMs, task) => this.#every(periodMs, task),
    soon: (task) => {
      this.#after(0, task);
    },
  };

  #after(delayMs: number, task: () => void): Timer {
    const { scheduler } = this.#deps;
    const generation = this.#generation;
    const entry = scheduler.at(scheduler.nowMs + delayMs, () =>
      this.#dispatch(generation, fire, 0),
    );
    const fire = (): void => {
      if (entry.task === undefined) return;
      entry.task = undefined;
      task();
    };
    const timer: Timer = {
      cancel: () => {
        entry.task = undefined;
      },
      unref: () => timer,
    };
    return timer;
  }

  #every(periodMs: number, task: () => void): Timer {
    let current: Timer;
    const next = (): void => {
      current = this.#after(periodMs, next);
      task();
    };
    current = this.#after(periodMs, next);
    const timer: Timer = { cancel: () => current.cancel(), unref: () => timer };
    return timer;
  }

  /** Runs `task` now or when the pause ends, unless the host crashes first. */
  #dispatch(generation: number, task: () => void, afterMs: number): void {
    if (generation !== this.#generation) return;
    const { scheduler } = this.#deps;
    const retryAt = (endMs: number) =>
      scheduler.at(endMs + afterMs, () => this.#dispatch(generation, task, afterMs));
    if (scheduler.nowMs >= this.#pausedUntilMs) task();
    else if (this.isFrozen) this.#onResume.push(() => retryAt(scheduler.nowMs));
    else retryAt(this.#pausedUntilMs);
  }

  /** Opens a UDP socket on `port`. */
  datagrams(port: number): Datagrams {
    const { network } = this.#deps;
    const own = `${this.address}:${port}`;
    return {
      send: (endpoint, bytes) => network.send(own, endpoint, bytes),
      isOwn: (endpoint) => endpoint === own || isLoopback(endpoint, port),
      onDatagram: (handler) => {
        const generation = this.#generation;
        network.attach(own, (from, bytes) => {
          this.#dispatch(generation, () => handler(from, bytes), AFTER_TIMERS_MS);
        });
        this.#sockets.add(own);
      },
    };
  }

  readonly #sockets = new Set<string>();

  start(program: Program): void {
    this.#process = program(this);
  }

  /** Crashes the host. With `wipe`, also erases its disk. */
  crash(wipe: boolean): void {
    this.#process?.stop();
    this.#process = undefined;
    this.#generation++;
    this.#pausedUntilMs = 0;
    for (const endpoint of this.#sockets) this.#deps.network.detach(endpoint);
    this.#sockets.clear();
    this.disk.crash(wipe);
  }

  /** Suspends the process for `forMs`. */
  pause(forMs: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, this.#deps.scheduler.nowMs + forMs);
  }

  /** Ends a pause immediately. */
  resume(): void {
    this.#pausedUntilMs = 0;
    for (const schedule of this.#onResume.splice(0)) schedule();
  }
}
