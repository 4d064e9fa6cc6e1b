/**
 * One thread's latest slow requests, timed from arrival to response. Of the requests that are
 * answered together, one is logged for all of them.
 */
import type { Clock } from '../../base/clock.js';
import type { SeriesName } from '../requestStats/requestTable.js';
import type { SampledKey } from './sampledKey.js';
import type { Wait } from './threadDelays.js';

export const SLOW_LOG_ENTRIES = 128;

export interface SlowRequest extends Partial<SampledKey>, Partial<Wait> {
  /** Counts the entries of all the node's threads, from 0. */
  readonly id: number;
  readonly time_ms: number;
  readonly duration_ms: number;
  readonly protocol: SeriesName['protocol'];
  readonly command: string;
  /** The number of slow requests that were answered together. */
  readonly batch: number;
  readonly client: string;
}

export class SlowLog {
  /** May be changed at any time. Infinity turns the log off. */
  thresholdMs: number;
  readonly #clock: Clock;
  readonly #nextId: () => number;
  readonly #entries: SlowRequest[] = [];

  constructor(clock: Clock, thresholdMs: number, nextId: () => number) {
    this.#clock = clock;
    this.#nextId = nextId;
    this.thresholdMs = thresholdMs;
  }

  /** The oldest first. */
  get entries(): readonly SlowRequest[] {
    return this.#entries;
  }

  reset(): void {
    this.#entries.length = 0;
  }

  isSlow(durationMs: number): boolean {
    return durationMs >= this.thresholdMs;
  }

  add(
    { protocol, command }: SeriesName,
    durationMs: number,
    details: Pick<SlowRequest, 'client' | 'batch' | 'key' | 'strong'> & Wait,
  ): void {
    const times = { time_ms: this.#clock.nowMs(), duration_ms: Math.floor(durationMs) };
    this.#entries.push({ id: this.#nextId(), ...times, protocol, command, ...details });
    if (this.#entries.length > SLOW_LOG_ENTRIES) this.#entries.shift();
  }
}
