/** `orlop stats`: prints a node's statistics. */
import type { Command } from 'commander';
import { formatSize } from '../../base/sizes.js';
import type { StatsDocument } from '../../metrics/stats.js';
import { addConnectionFlags, type ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell } from '../context.js';
import { jsonText } from '../formatValue.js';
import { fetchFromNode } from '../nodeHttp.js';
import { formatTable } from '../table.js';

const EXAMPLES = `
Examples:
  orlop stats
  orlop stats --json | jq .
  watch -n1 orlop stats                       see also /metrics for Prometheus`;

const COMMAND_COLUMNS = [
  'protocol',
  'command',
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
  if (typeof value !== 'number' || !/bytes$/i.test(name)) return String(value ?? '');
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
  const rows = commands.map((row) => COMMAND_COLUMNS.map((name) => String(row[name])));
  return formatTable([COMMAND_COLUMNS.map((name) => name.toUpperCase()), ...rows]);
}

async function stats(flags: ConnectionFlags, shell: Shell): Promise<void> {
  const document = await fetchFromNode('/v1/stats', flags, shell);
  if (flags.json) return print(shell, jsonText(document));
  const { commands, ...rest } = document as StatsDocument;
  print(shell, formatTable(flatten(rest, [])));
  if (commands.length > 0) print(shell, `\n${commandTable(commands)}`);
}

export function define(command: Command, shell: Shell): void {
  addConnectionFlags(command)
    .description('Prints the node’s statistics: requests, hits, memory, connections.')
    .addHelpText('after', EXAMPLES)
    .action((flags: ConnectionFlags) => stats(flags, shell));
}
