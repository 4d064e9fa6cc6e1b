/** The series of each chart. */
import {
  formatBytes,
  formatCompact,
  formatMicroseconds,
  formatMilliseconds,
  formatPercent,
  formatRate,
} from '../format.js';
import { hitPercent, type Measure, max, sum } from './measures.js';

export interface ChartSpec {
  readonly title: string;
  /** Shown if the chart combines nodes. */
  readonly note?: string;
  readonly format: (value: number | null | undefined) => string;
  readonly series: Readonly<Record<string, Measure>>;
  /** The axis reaches at least this value, so that an idle chart has sensible ticks. */
  readonly minTop: number;
  readonly isBytes?: boolean;
  /** The series are the parts of a whole, and the last one is the unused rest. */
  readonly isStacked?: boolean;
  /** The chart is left out unless a node has a data directory. */
  readonly needsDisk?: boolean;
}

export const CHARTS: readonly ChartSpec[] = [
  {
    title: 'Requests',
    format: formatRate,
    minTop: 4,
    series: { Reads: sum('reads'), Writes: sum('writes'), Replicated: sum('replicated') },
  },
  {
    title: 'Latency over a minute',
    note: 'slowest node',
    format: formatMicroseconds,
    minTop: 100,
    series: { p50: max('p50_us'), p99: max('p99_us'), 'p99.9': max('p999_us') },
  },
  {
    title: 'Memory',
    format: formatBytes,
    minTop: 1024,
    isBytes: true,
    isStacked: true,
    series: {
      Items: sum('items_bytes', 'stubs_bytes'),
      'Large values': sum('large_bytes'),
      Trees: sum('trees_bytes'),
      'Index, overhead': sum('table_bytes', 'ghost_bytes', 'overhead_bytes'),
      'Garbage, slack': sum('garbage_bytes', 'slack_bytes'),
      Free: sum('free_bytes'),
    },
  },
  {
    title: 'Errors and refusals',
    format: formatRate,
    minTop: 4,
    series: {
      Errors: sum('errors'),
      'Refused requests': sum('refused'),
      'Refused connections': sum('rejected_connections'),
    },
  },
  { title: 'Hit ratio', format: formatPercent, minTop: 100, series: { Hits: hitPercent } },
  { title: 'Evictions', format: formatRate, minTop: 4, series: { Evicted: sum('evictions') } },
  {
    title: 'CPU',
    note: 'busiest node',
    format: formatPercent,
    minTop: 100,
    series: { 'Of one core': max('cpu_percent') },
  },
  {
    title: 'Connections',
    format: formatCompact,
    minTop: 4,
    series: { Clients: sum('clients'), 'From other nodes': sum('peer_links') },
  },
  {
    title: 'Replication lag',
    note: 'slowest node',
    format: formatMilliseconds,
    minTop: 100,
    series: { 'To connected peers': max('lag_ms') },
  },
  {
    title: 'Disk',
    format: formatBytes,
    minTop: 1024,
    isBytes: true,
    needsDisk: true,
    series: { 'Data log': sum('log_bytes') },
  },
];
