/** `orlop stats`: prints a node's statistics. */
import { Option } from 'commander';
import { formatSize } from '../../base/sizes.js';
import type { StatsDocument } from '../../metrics/stats.js';
import type { HitRatioCurve } from '../../protocol/http/hitRatioCurve.js';
import { addConnectionFlags, type ConnectionFlags } from '../connectionFlags.js';
import { type CliCommand, print, reportOmissions, type Shell, silentNodes } from '../context.js';
import { jsonText } from '../formatValue.js';
import { fetchFromNode } from '../nodeHttp.js';
import { showPrefixReads } from '../prefixReads.js';
import { formatSummary } from '../statsSummary.js';
import { formatTable } from '../table.js';

const EXAMPLES = `
Examples:
  orlop stats                                 a summary on one screen
  orlop stats --all                           every figure, and every command
  orlop stats --cluster                       would more memory help the cluster?
  orlop stats --prefixes                      why is the hit ratio low?
  orlop stats --json | jq .
  watch -n1 orlop stats                       see also /metrics for Prometheus`;

const BAR_COLUMNS = 40;

interface StatsFlags extends ConnectionFlags {
  readonly all?: boolean;
  readonly cluster?: boolean;
  readonly prefixes?: boolean;
}

const COMMAND_COLUMNS = [
  'protocol',
  'command',
  'access',
  'calls',
  'hit',
  'miss',
  'error',
  'refused',
  'p50_us',
  'p99_us',
] as const;

type Row = readonly [string, string];

function formatStat(name: string, value: unknown): string {
  if (typeof value !== 'number' || !/bytes($|\.)/i.test(name)) return String(value ?? '');
  return value < 1024 ? String(value) : `${value} (${formatSize(value)})`;
}

/** Flattens the document to one row per leaf. */
function flatten(value: unknown, path: readonly string[]): Row[] {
  if (typeof value === 'object' && value !== null) {
    return Object.entries(value).flatMap(([name, part]) => flatten(part, [...path, name]));
  }
  const name = path.join('.');
  return [[name, formatStat(name, value)]];
}

function commandTable(commands: StatsDocument['commands']): string {
  // A command that is not timed, such as a wait for a lock, has percentiles of 0.
  const rows = commands.map((row) =>
    COMMAND_COLUMNS.map((name) => (name.endsWith('_us') && row[name] === 0 ? '-' : `${row[name]}`)),
  );
  return formatTable([COMMAND_COLUMNS.map((name) => name.toUpperCase()), ...rows]);
}

/** The curve's summary, and a bar for each memory size. */
function formatCurve(subject: string, { summary, points }: HitRatioCurve): string {
  const rows = points.map(({ memory_factor, memory_bytes, hit_ratio }) => [
    `${memory_factor}x`,
    formatSize(memory_bytes),
    `${(100 * hit_ratio).toFixed(1)}%`,
    '#'.repeat(Math.round(hit_ratio * BAR_COLUMNS)),
  ]);
  const table = rows.length === 0 ? '' : `\n${formatTable(rows)}`;
  return `\nWould more memory help ${subject}? ${summary}${table}`;
}

function formatAll({ hit_ratio_curve, cluster, commands, ...figures }: StatsDocument): string {
  return [
    formatTable(flatten(figures, [])),
    ...(commands.length === 0 ? [] : [`\n${commandTable(commands)}`]),
    formatCurve('this node', hit_ratio_curve),
  ].join('\n');
}

async function stats(shell: Shell<StatsFlags>): Promise<void> {
  const { flags } = shell;
  if (flags.prefixes) return showPrefixReads(shell);
  const path = flags.cluster ? '/v1/stats?scope=cluster' : '/v1/stats';
  const document = await fetchFromNode<StatsDocument>(path, shell);
  reportOmissions(shell, silentNodes(document.cluster?.unreachable ?? []));
  if (flags.json) return print(shell, jsonText(document));
  print(shell, flags.all ? formatAll(document) : formatSummary(document));
  const { cluster } = document;
  if (cluster === undefined) return;
  const { hit_ratio_curve, unreachable } = cluster;
  const without = unreachable.length === 0 ? '' : `, without ${unreachable.join(', ')}`;
  print(shell, formatCurve(`the cluster${without}`, hit_ratio_curve));
}

export function define(command: CliCommand): void {
  const prefixes = new Option(
    '--prefixes',
    'the reads of all nodes by key prefix, and why they miss',
  );
  addConnectionFlags(command)
    .description('Prints the node’s statistics: requests, hits, memory, connections.')
    .option('--all', 'print every figure instead of a summary')
    .option('--cluster', 'also estimate the hit ratio of the cluster at other memory sizes')
    .addOption(prefixes.conflicts('all'))
    .addHelpText('after', EXAMPLES)
    .handle(stats);
}
