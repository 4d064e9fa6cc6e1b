/** Ends a benchmark: writes its page and its `.hgrm` files, and formats one screen of results. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { formatTable } from '../table.js';
import { distribution, percentilesOf, percentileUs } from './latencies.js';
import { renderPage } from './page.js';
import {
  COLUMNS,
  cellsOf,
  LatencyAxis,
  labelOf,
  latencyText,
  notesOf,
  type Report,
  type Result,
  withLatencies,
} from './result.js';

const SCREEN_COLUMNS = 80;
/** The histograms share this many lines, but each gets at least one. */
const HISTOGRAM_LINES = 8;
const BLOCKS = ' ▁▂▃▄▅▆▇█';
const EIGHTHS = BLOCKS.length - 1;

/** One histogram for each result, above a common axis. A bucket with any request is visible. */
function drawHistograms(results: readonly Result[]): string[] {
  const axis = new LatencyAxis(results);
  const indent = Math.max(...results.map(({ name }) => name.length)) + 2;
  const labels = axis.ticksUs.map(latencyText);
  const decades = labels.length - 1;
  const room = SCREEN_COLUMNS - indent - (labels.at(-1)?.length ?? 0);
  const perDecade = Math.floor(room / decades);
  const height = Math.ceil(HISTOGRAM_LINES / results.length);
  const lines = results.flatMap(({ name, latencies }) => {
    const heights = axis.heights(latencies, decades * perDecade);
    return Array.from({ length: height }, (_, line) => {
      const below = (height - 1 - line) * EIGHTHS;
      const blocks = heights.map((share) => {
        const eighths = Math.ceil(share * height * EIGHTHS) - below;
        return BLOCKS[Math.max(0, Math.min(EIGHTHS, eighths))];
      });
      return (below === 0 ? name : '').padEnd(indent) + blocks.join('');
    });
  });
  const rule = `${'┬'.padEnd(perDecade, '─').repeat(decades)}┬`;
  const scale = labels.map((label) => label.padEnd(perDecade)).join('');
  const axisLines = [rule, scale].map((line) => ' '.repeat(indent) + line);
  return [...lines, ...axisLines].map((line) => line.trimEnd());
}

function jsonOf({ latencies, misses = 0, errors = [], ...result }: Result): object {
  const hasLatencies = latencies.totalCount > 0;
  return {
    ...result,
    requestsPerSecond: Math.round(result.requestsPerSecond),
    requests: latencies.totalCount,
    ...(hasLatencies && { ...percentilesOf(latencies), maxUs: percentileUs(latencies, 100) }),
    misses,
    errors,
  };
}

/** Writes the files into `directory`, and returns the report as a screen of text and as JSON. */
export function writeReport(report: Report, directory: string): { text: string; json: object } {
  const { about, results } = report;
  const measured = withLatencies(results);
  const write = (file: string, text: string): string => {
    writeFileSync(resolve(directory, file), text);
    return resolve(directory, file);
  };
  mkdirSync(directory, { recursive: true });
  const page = write('report.html', renderPage(report));
  const histograms = measured.map(({ name, latencies }) =>
    write(`${name.toLowerCase().replaceAll(/\W+/g, '-')}.hgrm`, distribution(latencies)),
  );
  const rows = [['', ...COLUMNS], ...results.map((one) => [labelOf(one), ...cellsOf(one)])];
  const sections = [
    about,
    [formatTable(rows, ['left', ...COLUMNS.map(() => 'right' as const)])],
    measured.length === 0 ? [] : ['Latency histograms', ...drawHistograms(measured)],
    notesOf(results),
    [`Charts:     ${page}`, `Histograms: ${join(resolve(directory), '*.hgrm')}`],
  ];
  const text = sections.flatMap((lines) => lines.join('\n') || []).join('\n\n');
  return { text, json: { about, results: results.map(jsonOf), page, histograms } };
}
