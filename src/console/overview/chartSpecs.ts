/** The series of each chart, and how it combines the samples of several nodes. */
import type { HistorySample } from '../../protocol/diagnostics.js';
import {
  formatBytes,
  formatCompact,
  formatMicroseconds,
  formatMilliseconds,
  formatPercent,
  formatRate,
} from '../format.js';

export type Measure = (samples: readonly HistorySample[]) => number | null;

export interface ChartSpec {
  readonly title: string;
  /** Shown if the chart combines nodes. */
  readonly note?: string;
  readonly format: (value: number | null | undefined) => string;
  readonly series: Readonly<Record<string, Measure>>;
  /** The axis reaches at least this value, so that an idle chart has sensible ticks. */
  readonly minTop: number;
  readonly isBytes?: boolean;
}

function combine(field: keyof HistorySample, reduce: (a: number, b: number) => number): Measure {
  return (samples) => {
    const values = samples.flatMap((sample) => sample[field] ?? []);
    return values.length === 0 ? null : values.reduce(reduce);
  };
}

const sum = (field: keyof HistorySample): Measure => combine(field, (a, b) => a + b);
const max = (field: keyof HistorySample): Measure => combine(field, (a, b) => Math.max(a, b));

/** Without replicated writes, which would count one request once for each copy. */
const clientWrites: Measure = (samples) => {
  const writes = sum('writes')(samples);
  return writes === null ? null : Math.max(0, writes - (sum('replicated')(samples) ?? 0));
};

export const operations: Measure = (samples) => {
  const writes = clientWrites(samples);
  return writes === null ? null : writes + (sum('reads')(samples) ?? 0);
};

export const hitPercent: Measure = (samples) => {
  const hits = sum('hits')(samples) ?? 0;
  const lookups = hits + (sum('misses')(samples) ?? 0);
  return lookups === 0 ? null : (100 * hits) / lookups;
};

export const p99 = max('p99_us');
export const itemBytes = sum('items_bytes');

export const CHARTS: readonly ChartSpec[] = [
  {
    title: 'Operations',
    format: formatRate,
    minTop: 4,
    series: { Reads: sum('reads'), Writes: clientWrites, Replicated: sum('replicated') },
  },
  {
    title: 'Latency',
    note: 'slowest node',
    format: formatMicroseconds,
    minTop: 100,
    series: { p50: max('p50_us'), p99, 'p99.9': max('p999_us') },
  },
  { title: 'Hit ratio', format: formatPercent, minTop: 100, series: { Hits: hitPercent } },
  {
    title: 'Memory',
    format: formatBytes,
    minTop: 1024,
    isBytes: true,
    series: {
      Items: itemBytes,
      Index: sum('index_bytes'),
      Dead: sum('dead_bytes'),
      Free: sum('free_bytes'),
    },
  },
  { title: 'Evictions', format: formatRate, minTop: 4, series: { Evicted: sum('evictions') } },
  { title: 'Connections', format: formatCompact, minTop: 4, series: { Open: sum('connections') } },
  {
    title: 'Replication lag',
    note: 'slowest node',
    format: formatMilliseconds,
    minTop: 100,
    series: { Lag: max('lag_ms') },
  },
];
