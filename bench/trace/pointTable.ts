/** Formats the results for one trace and capacity as a table. */
import { table } from '../lib/report.js';
import type { Point, TraceRow } from './point.js';
import { deviationOf, deviationText } from './summary.js';

const count = (misses: number): string => String(Math.round(misses));

const threadText = (threads: number): string =>
  `${threads} ${threads === 1 ? 'thread' : 'threads'}`;

function replayCells(row: TraceRow): string[] {
  const ratio = (row.misses / row.requests).toFixed(4);
  return [count(row.misses), ratio, deviationText(deviationOf(row))];
}

/** One line per policy and per baseline. */
export function pointTable({ stream, capacity, baselines, rows }: Point): string {
  const requests = stream.keys.length;
  const threads = [...new Set(rows.map((row) => row.threads))];
  const policies = [...new Set(rows.map((row) => row.policy))];
  const reference = (misses: number): string[] => [count(misses), (misses / requests).toFixed(4)];
  const blanks = threads.flatMap(() => ['', '', '']);
  const measured = policies.map((policy) => {
    const policyRows = rows.filter((row) => row.policy === policy);
    const cells = policyRows.flatMap((row) => replayCells(row));
    return [policy, ...reference(policyRows[0]?.referenceMisses ?? Number.NaN), ...cells];
  });
  const lines = [
    ['optimum', ...reference(baselines.opt), ...blanks],
    ...measured,
    ['s3fifo, two hits', ...reference(baselines.s3fifoAtTwo), ...blanks],
    ['lfu without aging', ...reference(baselines.pureLfu), ...blanks],
  ];
  const head = threads.flatMap((threadCount) => [
    threadText(threadCount),
    'miss ratio',
    'deviation',
  ]);
  const drawn = table(['misses', 'exact', 'miss ratio', ...head], lines);
  const share = ((capacity / stream.keyCount) * 100).toFixed(1);
  const title = `${stream.name}: ${requests} requests of ${stream.keyCount} keys`;
  return `${title}, capacity ${capacity} (${share} %)\n${drawn}`;
}
