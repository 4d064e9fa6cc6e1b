/** The last 15 minutes of a node's rates and gauges, from the same snapshots as its metrics. */
import { quantileUs } from '../../base/latencyHistogram.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import type { Snapshot } from '../../metrics/snapshot.js';
import { totalsOf } from '../../pipeline/requestStats/requestStats.js';
import type { HistorySample } from '../../protocol/http/diagnostics.js';

export const HISTORY_INTERVAL_MS = 2000;
const CAPACITY = (15 * 60_000) / HISTORY_INTERVAL_MS;
/** The percentiles cover a minute. In one interval, a few requests would decide the highest. */
const LATENCY_INTERVALS = 60_000 / HISTORY_INTERVAL_MS;

/** A sample is stored, and sent between nodes, as a row of numbers in this order. */
const FIELDS = [
  'time_ms',
  'requests',
  'reads',
  'writes',
  'errors',
  'refused',
  'hits',
  'misses',
  'replicated',
  'evictions',
  'rejected_connections',
  'cpu_percent',
  'p50_us',
  'p99_us',
  'p999_us',
  'store_bytes',
  'used_bytes',
  'items_bytes',
  'large_bytes',
  'trees_bytes',
  'stubs_bytes',
  'table_bytes',
  'ghost_bytes',
  'overhead_bytes',
  'garbage_bytes',
  'slack_bytes',
  'free_bytes',
  'log_bytes',
  'disk_size_bytes',
  'disk_free_bytes',
  'keys',
  'keyspace_share',
  'clients',
  'peer_links',
  'lag_ms',
  'stray_keys',
] as const satisfies readonly (keyof HistorySample)[];

/** NaN stands for null, which it also becomes in JSON. */
export type HistoryRow = readonly number[];

export interface HistoryDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly lagMs: () => number;
  readonly strayKeys?: (snapshot: Snapshot) => number;
}

/** The counters that a sample has as rates. */
function countersOf({ requests, store, sums, cpu }: Snapshot) {
  const { latency, ...counts } = totalsOf(requests);
  const { commands, evicted } = store;
  const counters = {
    ...counts,
    replicated: commands.merge.ok + commands.merge.miss,
    evictions: evicted.policy + evicted.chain + evicted.forced,
    rejected_connections: sums.rejected,
    // In hundredths of a second.
    cpu_percent: (cpu.user + cpu.system) / 10_000,
  };
  return { counters, buckets: latency.buckets };
}

type Totals = ReturnType<typeof countersOf> & { readonly monotonicMs: number };

function ratesOf(before: Totals, now: Totals): Totals['counters'] {
  const seconds = (now.monotonicMs - before.monotonicMs) / 1000;
  const rates = { ...now.counters };
  for (const name of Object.keys(rates) as (keyof typeof rates)[])
    rates[name] = Math.round((10 * (now.counters[name] - before.counters[name])) / seconds) / 10;
  return rates;
}

function percentilesOf(before: Totals, now: Totals) {
  const buckets = now.buckets.map((count, at) => count - (before.buckets[at] ?? 0));
  return {
    p50_us: quantileUs(buckets, 0.5),
    p99_us: quantileUs(buckets, 0.99),
    p999_us: quantileUs(buckets, 0.999),
  };
}

function gaugesOf({ store: { memory }, log, disk, ...snapshot }: Snapshot) {
  const { parts } = memory;
  return {
    store_bytes: memory.storeBytes,
    used_bytes: memory.usedBytes,
    items_bytes: parts.items,
    large_bytes: parts.large,
    trees_bytes: parts.trees,
    stubs_bytes: parts.stubs,
    table_bytes: parts.table,
    ghost_bytes: parts.ghost,
    overhead_bytes: parts.overhead,
    garbage_bytes: parts.garbage,
    slack_bytes: parts.slack,
    free_bytes: parts.free,
    log_bytes: log?.stats.logBytes ?? Number.NaN,
    disk_size_bytes: disk?.sizeBytes ?? Number.NaN,
    disk_free_bytes: disk?.freeBytes ?? Number.NaN,
    keys: snapshot.keys,
    keyspace_share: snapshot.keyspaceShare,
    clients: snapshot.connections,
    peer_links: snapshot.sums.peerLinks,
  };
}

export function sampleOf(row: HistoryRow): HistorySample {
  const entries = FIELDS.map((name, at) => [name, Number.isFinite(row[at]) ? row[at] : null]);
  return Object.fromEntries(entries) as HistorySample;
}

export class History {
  readonly #deps: HistoryDeps;
  readonly #rows: HistoryRow[] = [];
  /** Those of the last `LATENCY_INTERVALS` samples, the oldest first. */
  readonly #totals: Totals[] = [];
  #timer: Timer | undefined;

  constructor(deps: HistoryDeps) {
    this.#deps = deps;
  }

  /** Samples until `stop` is called. */
  start(takeSnapshot: () => Snapshot): void {
    const { clock, timers } = this.#deps;
    const tick = (): void => {
      this.#record(takeSnapshot());
      // At a multiple of the interval, but not at the same one again if the timer fired early.
      const nextMs = this.#alignedNowMs() + HISTORY_INTERVAL_MS;
      this.#timer = timers.after(nextMs - clock.nowMs(), tick).unref();
    };
    tick();
  }

  /** The rows after the Unix time `sinceMs`, the oldest first. */
  rows(sinceMs: number): HistoryRow[] {
    return this.#rows.filter(([timeMs = 0]) => timeMs > sinceMs);
  }

  /** Undefined until the first interval has ended. */
  get latest(): HistorySample | undefined {
    const row = this.#rows.at(-1);
    return row && sampleOf(row);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #alignedNowMs(): number {
    return Math.round(this.#deps.clock.nowMs() / HISTORY_INTERVAL_MS) * HISTORY_INTERVAL_MS;
  }

  #record(snapshot: Snapshot): void {
    const { clock, lagMs, strayKeys } = this.#deps;
    const now = { ...countersOf(snapshot), monotonicMs: clock.monotonicMs() };
    const oldest = this.#totals[0];
    const previous = this.#totals.at(-1);
    if (this.#totals.push(now) > LATENCY_INTERVALS) this.#totals.shift();
    if (oldest === undefined || previous === undefined) return;
    // The hits of tagged entries may have become misses since then, and a rate is never negative.
    now.counters.hits = Math.max(now.counters.hits, previous.counters.hits);
    const sample: Record<keyof HistorySample, number> = {
      time_ms: this.#alignedNowMs(),
      ...ratesOf(previous, now),
      ...percentilesOf(oldest, now),
      ...gaugesOf(snapshot),
      lag_ms: Math.round(lagMs()),
      stray_keys: strayKeys?.(snapshot) ?? 0,
    };
    // The times must increase even if the clock was set back.
    while ((this.#rows.at(-1)?.[0] ?? -Infinity) >= sample.time_ms) this.#rows.pop();
    this.#rows.push(FIELDS.map((name) => sample[name]));
    if (this.#rows.length > CAPACITY) this.#rows.shift();
  }
}
