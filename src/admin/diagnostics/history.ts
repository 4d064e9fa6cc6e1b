/** The last 15 minutes of a node's rates and gauges, computed from its counters. */
import type { Clock } from '../../base/clock.js';
import { quantileUs } from '../../base/latencyHistogram.js';
import type { Timer, Timers } from '../../base/timers.js';
import type { SharedState } from '../../pipeline/counters.js';
import {
  type RequestTotals,
  readRequests,
  totalsOf,
} from '../../pipeline/requests/requestStats.js';
import type { HistorySample } from '../../protocol/diagnostics.js';
import type { ArenaStats } from '../../store/stats.js';

export const HISTORY_INTERVAL_MS = 2000;
const CAPACITY = (15 * 60_000) / HISTORY_INTERVAL_MS;

/** A sample is stored, and sent between nodes, as a row of numbers in this order. */
const FIELDS = [
  'time_ms',
  'reads',
  'writes',
  'replicated',
  'hits',
  'misses',
  'evictions',
  'p50_us',
  'p99_us',
  'p999_us',
  'items_bytes',
  'index_bytes',
  'dead_bytes',
  'free_bytes',
  'connections',
  'lag_ms',
] as const satisfies readonly (keyof HistorySample)[];

/** NaN stands for null, which it also becomes in JSON. */
export type HistoryRow = readonly number[];

export interface HistoryDeps {
  readonly stats: () => ArenaStats;
  readonly shared: SharedState;
  readonly lagMs: () => number;
  readonly clock: Clock;
  readonly timers: Timers;
}

interface Totals {
  readonly monotonicMs: number;
  readonly stats: ArenaStats;
  readonly requests: RequestTotals;
}

export function sampleOf(row: HistoryRow): HistorySample {
  const entries = FIELDS.map((name, at) => [name, Number.isFinite(row[at]) ? row[at] : null]);
  return Object.fromEntries(entries) as HistorySample;
}

export class History {
  readonly #deps: HistoryDeps;
  readonly #rows: HistoryRow[] = [];
  #before: Totals;
  #timer: Timer;

  /** Samples until `stop` is called. */
  constructor(deps: HistoryDeps) {
    this.#deps = deps;
    this.#before = this.#totals();
    this.#timer = this.#schedule();
  }

  /** The rows after the Unix time `sinceMs`, the oldest first. */
  rows(sinceMs: number): HistoryRow[] {
    return this.#rows.filter(([timeMs = 0]) => timeMs > sinceMs);
  }

  stop(): void {
    this.#timer.cancel();
  }

  /** At a multiple of the interval, but not at the same one again if the timer fired early. */
  #schedule(): Timer {
    const { clock, timers } = this.#deps;
    const nowMs = clock.nowMs();
    const nextMs = (Math.round(nowMs / HISTORY_INTERVAL_MS) + 1) * HISTORY_INTERVAL_MS;
    const tick = (): void => {
      this.#record();
      this.#timer = this.#schedule();
    };
    return timers.after(nextMs - nowMs, tick).unref();
  }

  #totals(): Totals {
    const { shared, stats, clock } = this.#deps;
    const requests = totalsOf(readRequests(shared));
    return { monotonicMs: clock.monotonicMs(), stats: stats(), requests };
  }

  #record(): void {
    const { clock, shared, lagMs } = this.#deps;
    const [before, now] = [this.#before, this.#totals()];
    this.#before = now;
    const seconds = (now.monotonicMs - before.monotonicMs) / 1000;
    const rate = (total: (totals: Totals) => number): number =>
      Math.round((10 * (total(now) - total(before))) / seconds) / 10;
    const earlier = before.requests.latency.buckets;
    const buckets = now.requests.latency.buckets.map((count, at) => count - (earlier[at] ?? 0));
    const { memory, segments, itemBytes } = now.stats;
    const sample: Record<keyof HistorySample, number> = {
      time_ms: Math.round(clock.nowMs() / HISTORY_INTERVAL_MS) * HISTORY_INTERVAL_MS,
      reads: rate(({ requests }) => requests.reads),
      writes: rate(({ requests }) => requests.writes),
      replicated: rate(({ stats }) => stats.commands.merge.ok + stats.commands.merge.miss),
      hits: rate(({ requests }) => requests.hits),
      misses: rate(({ requests }) => requests.misses),
      evictions: rate(({ stats: { evicted } }) => evicted.policy + evicted.chain + evicted.forced),
      p50_us: quantileUs(buckets, 0.5),
      p99_us: quantileUs(buckets, 0.99),
      p999_us: quantileUs(buckets, 0.999),
      items_bytes: itemBytes,
      index_bytes: memory.tableBytes + memory.ghostBytes,
      dead_bytes: memory.deadBytes,
      free_bytes: segments.free * segments.bytes,
      connections: shared.connections,
      lag_ms: Math.round(lagMs()),
    };
    // The times must increase even if the clock was set back.
    while ((this.#rows.at(-1)?.[0] ?? 0) >= sample.time_ms) this.#rows.pop();
    this.#rows.push(FIELDS.map((name) => sample[name]));
    if (this.#rows.length > CAPACITY) this.#rows.shift();
  }
}
