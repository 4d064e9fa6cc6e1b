/** The default output of `orlop stats`, which fits a terminal of 24 lines and 80 columns. */
import { Help } from 'commander';
import { formatDuration } from '../base/durations.js';
import { formatSize } from '../base/sizes.js';
import type { StatsDocument } from '../metrics/stats.js';
import { formatTable } from './table.js';

const COLUMNS = 80;
const BUSIEST_COMMANDS = 3;

type Row = readonly [label: string, text: string];

/** Such as `1.23M`, so that the lines stay short on a node that has run for years. */
const formatCount = new Intl.NumberFormat('en', {
  notation: 'compact',
  maximumSignificantDigits: 3,
}).format;

const formatShare = (part: number, whole: number): string =>
  whole === 0 ? '-' : `${((100 * part) / whole).toFixed(1)}%`;

const formatUsage = (usedBytes: number, limitBytes: number): string =>
  `${formatSize(usedBytes)} of ${formatSize(limitBytes)} (${formatShare(usedBytes, limitBytes)})`;

/** A percentile is 0 if no request was timed. */
const formatLatency = (us: number): string => (us === 0 ? '-' : formatDuration(us / 1000));

/** Such as `3 failed, 0 refused`. */
function formatCounts(counts: Readonly<Record<string, number>>): string {
  return Object.entries(counts)
    .map(([name, count]) => `${formatCount(count)} ${name}`)
    .join(', ');
}

function title({ server, settings }: StatsDocument): string {
  const { threads, listener } = settings;
  const served = threads === 0 ? 'main thread' : `${threads} I/O thread${threads > 1 ? 's' : ''}`;
  const uptime = formatDuration(server.uptime_ms);
  return `orlop ${server.version}, up ${uptime}, ${served}, ${listener} listener`;
}

function loadRows({ recent, requests, reads, connections }: StatsDocument): Row[] {
  const { total, errors: failed, refused } = requests;
  const { hits, misses } = reads;
  const rows: Row[] = [
    ['requests', formatCounts({ 'since the start': total, failed, refused })],
    [
      'hit ratio',
      `${formatShare(hits, hits + misses)}: ${formatCounts({ found: hits, missed: misses })}`,
    ],
    ['connections', formatCounts({ open: connections.open, rejected: connections.rejected })],
  ];
  if (recent === undefined) return rows;
  const rate = `${formatCount(recent.requests_per_second)} requests/s`;
  const latency = `p50 ${formatLatency(recent.p50_us)}, p99 ${formatLatency(recent.p99_us)}`;
  return [['now', `${rate}, ${latency}, CPU ${recent.cpu_percent}%`], ...rows];
}

function memoryRows({ memory, keys, items, databases }: StatsDocument): Row[] {
  const evicted = Object.values(items.evicted).reduce((sum, count) => sum + count, 0);
  const resident = `the process holds ${formatSize(memory.resident_bytes)}`;
  const rows: Row[] = [
    ['memory', `${formatUsage(memory.used_bytes, memory.store_bytes)}; ${resident}`],
    ['keys', formatCounts({ stored: keys.count, evicted, expired: items.expired })],
  ];
  const [fullest] = databases
    .filter(({ quota_bytes }) => quota_bytes > 0)
    .sort((a, b) => b.bytes / b.quota_bytes - a.bytes / a.quota_bytes);
  if (fullest === undefined) return rows;
  const usage = formatUsage(fullest.bytes, fullest.quota_bytes);
  return [...rows, ['fullest quota', `database ${fullest.database}, ${usage}`]];
}

function diskRows({ log, disk, tier }: StatsDocument): Row[] {
  if (log === undefined) return [['data log', 'off']];
  const free = disk === undefined ? '' : `; ${formatSize(disk.free_bytes)} free on its disk`;
  const row: Row = [
    'data log',
    `${log.state}, ${formatSize(log.log_bytes)}, fsync ${log.fsync}${free}`,
  ];
  if (tier === undefined) return [row];
  const counts = formatCounts({ values: tier.items, hits: tier.hits });
  return [row, ['disk tier', `${formatSize(tier.bytes)}, ${counts}`]];
}

/** Leaves out the commands that access no key, such as pings. */
function busiestCommands({ commands }: StatsDocument): string {
  const rows = commands
    .filter(({ access }) => access !== 'none')
    .sort((a, b) => b.calls - a.calls)
    .slice(0, BUSIEST_COMMANDS)
    .map(({ command, protocol, calls, error, refused, p99_us }) => [
      command,
      protocol,
      ...[calls, error, refused].map(formatCount),
      formatLatency(p99_us),
    ]);
  const head = ['busiest', 'protocol', 'calls', 'failed', 'refused', 'p99'];
  return rows.length === 0 ? '' : formatTable([head, ...rows]);
}

export function formatSummary(stats: StatsDocument): string {
  const { incomplete, hit_ratio_curve: curve } = stats;
  const wrap = (text: string): string => new Help().boxWrap(text, COLUMNS);
  const sections = [
    wrap(title(stats) + (incomplete === undefined ? '' : `\n! ${incomplete}`)),
    formatTable([...loadRows(stats), ...memoryRows(stats), ...diskRows(stats)]),
    busiestCommands(stats),
    wrap(`Would more memory help this node? ${curve.summary}\nAdd --all for every figure.`),
  ];
  return sections.filter((text) => text !== '').join('\n\n');
}
