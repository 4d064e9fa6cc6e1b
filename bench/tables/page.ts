/**
 * Generated tables in Markdown pages. Each sits between two markers that name it:
 *
 *     <!-- table: peers -->
 *     …
 *     <!-- end: peers -->
 */
import type { Published } from './published.js';

/** The pages that contain generated tables. */
export const PAGES = ['README.md', 'docs/reference/benchmarks.md'] as const;

const TABLE = /(<!-- table: ([\w-]+) -->\n)[\s\S]*?(<!-- end: \2 -->)/g;

/** Returns `page` with every table regenerated. Propagates errors from `draw`. */
export function withTables(page: string, draw: (name: string) => string): string {
  return page.replaceAll(
    TABLE,
    (_, begin: string, name: string, end: string) => `${begin}${draw(name)}\n${end}`,
  );
}

/** The names of the tables in a page. */
export function tablesOf(page: string): string[] {
  return [...page.matchAll(TABLE)].map(([, , name = '']) => name);
}

const NUMERIC = /^[–−+\d.,]*( ?([kM]\/s|[µmn]?s|%|×|MB\/s))?$/u;

/** Formats a Markdown table. Numeric columns are right-aligned. */
export function markdownTable(
  head: readonly string[],
  lines: readonly (readonly string[])[],
): string {
  const isNumeric = (column: number): boolean =>
    column > 0 && lines.every((line) => NUMERIC.test(line[column] ?? ''));
  const rule = head.map((_, column) => (isNumeric(column) ? '---:' : '---'));
  return [head, rule, ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

function runText({ about }: Published): string {
  const install = about.isInstalled ? ', the npm package' : '';
  const day = about.takenAt.slice(0, 10);
  return `${about.cores} × ${about.cpu}, Node ${about.node.slice(1)}${install}, ${day}`;
}

/** The line below a table: its legend, and where and when its results were measured. */
export function caption(legend: string, results: readonly Published[]): string {
  return `<sub>${legend}. ${[...new Set(results.map(runText))].join('; ')}.</sub>`;
}
