/** Formats the results for one trace and capacity as a table. */
import { table } from '../lib/report.js';
import type { Point, TraceRow } from './point.js';
import { deviationMax, deviationOf, deviationText, matchesReference } from './verdicts.js';

const count = (misses: number): string => String(Math.round(misses));

const threadText = (threads: number): string =>
  `${threads} ${threads === 1 ? 'thread' : 'threads'}`;

function replayCells(row: TraceRow, expires: boolean): string[] {
  const mark = matchesReference(row, expires) ? '' : ' *';
  const ratio = (row.misses / row.requests).toFixed(4);
  return [count(row.misses), ratio, `${deviationText(deviationOf(row))}${mark}`];
}

/** One line per policy and per baseline. */
export function pointTable({ stream, capacity, baselines, rows }: Point): string {
  const requests = stream.keys.length;
  const expires = stream.expiries !== undefined;
  const threads = [...new Set(rows.map((row) => row.threads))];
  const policies = [...new Set(rows.map((row) => row.policy))];
  const reference = (misses: number): string[] => [count(misses), (misses / requests).toFixed(4)];
  const blanks = threads.flatMap(() => ['', '', '']);
  const measured = policies.map((policy) => {
    const policyRows = rows.filter((row) => row.policy === policy);
    const cells = policyRows.flatMap((row) => replayCells(row, expires));
    return [policy, ...reference(policyRows[0]?.referenceMisses ?? Number.NaN), ...cells];
  });
  const lines = [
    ['optimum', ...reference(baselines.opt), ...blanks],
    ...measured,
    ['s3fifo, two hits', ...reference(baselines.s3fifoAtTwo), ...blanks],
    ['lfu without aging', ...reference(baselines.pureLfu), ...blanks],
  ];
  const head = threads.flatMap((threadCount) => [threadText(threadCount), 'ratio', 'deviation']);
  const drawn = table(['misses', 'exact', 'ratio', ...head], lines);
  const share = ((capacity / stream.keyCount) * 100).toFixed(1);
  const title = `${stream.name}: ${requests} requests of ${stream.keyCount} keys`;
  const bound = `* beyond ${deviationMax(capacity) * 100} %`;
  const isBeyond = rows.some((row) => !matchesReference(row, expires));
  return `${title}, capacity ${capacity} (${share} %)\n${drawn}${isBeyond ? `\n${bound}` : ''}`;
}
