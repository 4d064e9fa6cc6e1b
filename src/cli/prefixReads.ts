/** `orlop stats --prefixes`: the reads of a cluster by key prefix, and why they miss. */
import type { ByNode, Diagnostics } from '../protocol/http/diagnostics.js';
import { ROUTE_BY_ID } from '../protocol/http/httpRoutes.js';
import {
  CAUSES,
  combinePrefixReads,
  MISS_CAUSES,
  type PrefixOutcome,
  percent,
} from '../protocol/http/prefixReads.js';
import type { ClientShell } from './connectionFlags.js';
import { printResult, reportOmissions, silentNodes } from './context.js';
import { printable } from './formatValue.js';
import { fetchFromAnyNode } from './nodeHttp.js';
import { formatTable } from './table.js';

const TITLES = [
  'prefix',
  'database',
  'reads',
  'hit ratio',
  'misses',
  ...Object.values(MISS_CAUSES),
];

function rowOf({ prefix, database, reads, hit_ratio, misses, causes }: PrefixOutcome): string[] {
  const shares = CAUSES.map((cause) => (causes === null ? '-' : percent(causes[cause])));
  const cells = [prefix || '(other)', database, reads, percent(hit_ratio), misses, ...shares];
  return cells.map(printable);
}

export async function showPrefixReads(shell: ClientShell): Promise<void> {
  const { path } = ROUTE_BY_ID.getPrefixReads;
  const { nodes, unreachable } = await fetchFromAnyNode<ByNode<Diagnostics['prefixes']>>(
    path,
    shell,
  );
  const report = combinePrefixReads(nodes);
  const rows = [TITLES.map((title) => title.toUpperCase()), ...report.prefixes.map(rowOf)];
  const table = rows.length === 1 ? '' : `${formatTable(rows)}\n\n`;
  printResult(shell, { ...report, unreachable }, table + printable(report.summary));
  const gaps = nodes.flatMap(({ node, enabled, hidden }) => [
    ...(enabled ? [] : [`${node} has --hit-ratio-curve off`]),
    ...(hidden ? [`${node} has prefixes that your role may not read`] : []),
  ]);
  reportOmissions(shell, [...gaps, ...silentNodes(unreachable)]);
}
