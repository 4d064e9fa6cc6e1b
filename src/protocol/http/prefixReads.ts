/** Answers "why is my hit ratio low?" from `GET /v1/diagnostics/prefixes`. */
import { sumOf } from '../../base/sum.js';
import type { Diagnostics } from './diagnostics.js';
import { HIDDEN_KEYS_NOTE, NO_RESPONSE_NOTE } from './omissions.js';
import { type MissCause, type PrefixRow, PrefixTable } from './prefixTable.js';

export type { MissCause };

export const MISS_CAUSES: Readonly<Record<MissCause, string>> = {
  never_stored: 'never stored',
  expired: 'expired',
  evicted: 'evicted',
  deleted: 'deleted',
};

const ADVICE: Readonly<Record<MissCause, string>> = {
  never_stored:
    'were never stored: they are read for the first time, or nothing writes them. ' +
    'More memory would not help',
  expired: 'had expired: a longer TTL would help',
  evicted: 'had been evicted: more memory or a higher quota would help',
  deleted: 'had been deleted or cleared',
};

export const CAUSES = Object.keys(MISS_CAUSES) as MissCause[];
/** Fewer sampled misses say too little about their causes. */
const MIN_SAMPLED_MISSES = 5;

/** Ratios and shares are from 0 to 1. */
export interface PrefixOutcome extends Omit<PrefixRow, 'causes'> {
  readonly hit_ratio: number;
  /** Of the misses of all listed prefixes. */
  readonly miss_share: number;
  /** The shares of its misses; null if too few were sampled. */
  readonly causes: Readonly<Record<MissCause, number>> | null;
}

export interface PrefixReport {
  readonly summary: string;
  readonly window_ms: number;
  /** Those with the most misses first. */
  readonly prefixes: readonly PrefixOutcome[];
}

const shareOf = (part: number, whole: number): number => Number((part / (whole || 1)).toFixed(3));
export const percent = (share: number): string => `${Math.round(100 * share)}%`;

function outcomeOf(row: PrefixRow, allMisses: number): PrefixOutcome {
  const sampled = sumOf(CAUSES, (cause) => row.causes[cause]);
  const shares = { ...row.causes };
  for (const cause of CAUSES) shares[cause] = shareOf(shares[cause], sampled);
  return {
    ...row,
    hit_ratio: shareOf(row.reads - row.misses, row.reads),
    miss_share: shareOf(row.misses, allMisses),
    causes: sampled < MIN_SAMPLED_MISSES ? null : shares,
  };
}

function explain({ prefix, database, misses, miss_share, hit_ratio, causes }: PrefixOutcome) {
  if (misses === 0) return 'No sampled read has missed.';
  const keys = prefix === '' ? 'Keys without a common prefix' : `Keys that start with "${prefix}"`;
  const place = database === 0 ? '' : ` in database ${database}`;
  const blame = `cause ${percent(miss_share)} of the misses, at a hit ratio of`;
  const sentence = `${keys}${place} ${blame} ${percent(hit_ratio)}.`;
  if (causes === null) return `${sentence} Too few of them were sampled yet to tell why.`;
  const cause = CAUSES.reduce((a, b) => (causes[b] > causes[a] ? b : a));
  return `${sentence} In ${percent(causes[cause])} of those misses, the keys ${ADVICE[cause]}.`;
}

function summaryOf(nodes: readonly Diagnostics['prefixes'][], worst?: PrefixOutcome): string {
  if (nodes.length === 0) return NO_RESPONSE_NOTE;
  if (!nodes.some(({ enabled }) => enabled))
    return 'Reads are not sampled, because --hit-ratio-curve is off.';
  const isPartial = nodes.some(({ hidden }) => hidden);
  if (worst === undefined)
    return isPartial ? HIDDEN_KEYS_NOTE : 'No key was read in the last 15 minutes.';
  return isPartial ? `${explain(worst)} ${HIDDEN_KEYS_NOTE}` : explain(worst);
}

export function combinePrefixReads(nodes: readonly Diagnostics['prefixes'][]): PrefixReport {
  const table = new PrefixTable();
  for (const { prefixes } of nodes) table.add(prefixes);
  const rows = table.rows().filter(({ reads }) => reads > 0);
  const allMisses = sumOf(rows, ({ misses }) => misses);
  const prefixes = rows
    .sort((a, b) => b.misses - a.misses || b.reads - a.reads)
    .map((row) => outcomeOf(row, allMisses));
  const window_ms = Math.max(0, ...nodes.map((node) => node.window_ms));
  return { summary: summaryOf(nodes, prefixes[0]), window_ms, prefixes };
}
