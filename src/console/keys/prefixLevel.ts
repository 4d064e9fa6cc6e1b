/** One level of the tree of prefixes, added up from the pages of a scan. */
import type { KeyTotals, PrefixPage } from '../../protocol/http/diagnostics.js';

/** Bounds the rows of a level, and the memory of a scan of many different prefixes. */
const MAX_PREFIXES = 200;
export const MAX_EXAMPLES = 20;

export type Level = Omit<PrefixPage, 'cursor' | 'progress' | 'restarted'>;

const NONE: KeyTotals = { count: 0, memory_bytes: 0 };
export const EMPTY_LEVEL: Level = {
  prefixes: [],
  other: NONE,
  leaves: NONE,
  examples: [],
  counted: 0,
};

function sum(a: KeyTotals, b: KeyTotals): KeyTotals {
  return { count: a.count + b.count, memory_bytes: a.memory_bytes + b.memory_bytes };
}

export const totalsOf = ({ prefixes, other, leaves }: Level): KeyTotals =>
  [...prefixes, other].reduce(sum, leaves);

export function addPage(level: Level, page: Level): Level {
  const byPrefix = new Map(level.prefixes.map((entry) => [entry.prefix, entry]));
  for (const { prefix, ...totals } of page.prefixes)
    byPrefix.set(prefix, { prefix, ...sum(byPrefix.get(prefix) ?? NONE, totals) });
  const ranked = [...byPrefix.values()].sort((a, b) => b.memory_bytes - a.memory_bytes);
  return {
    prefixes: ranked.slice(0, MAX_PREFIXES),
    other: [...ranked.slice(MAX_PREFIXES), page.other].reduce(sum, level.other),
    leaves: sum(level.leaves, page.leaves),
    examples: [...level.examples, ...page.examples].slice(0, MAX_EXAMPLES),
    counted: level.counted + page.counted,
  };
}
