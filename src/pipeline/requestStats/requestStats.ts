/** Sums the request tables of a node's threads. */
import { mergeHistograms } from '../../base/latencyHistogram.js';
import { sumOf } from '../../base/sum.js';
import type { SharedState } from '../sharedState.js';
import {
  type DatabaseCounts,
  OUTCOMES,
  type OutcomeName,
  type SeriesStats,
  seriesKey,
} from './requestTable.js';

function groupsOf<T, Key extends string | number>(items: T[], keyOf: (item: T) => Key): T[][] {
  const groups = new Map<Key, T[]>();
  for (const item of items) groups.set(keyOf(item), [...(groups.get(keyOf(item)) ?? []), item]);
  return [...groups].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, group]) => group);
}

/** The requests by outcome. */
export function outcomesOf(counts: readonly DatabaseCounts[]): Record<OutcomeName, number> {
  const sums = OUTCOMES.map((name) => [name, sumOf(counts, ({ outcomes }) => outcomes[name])]);
  return Object.fromEntries(sums);
}

/** The number of requests, whatever their outcome. */
export function requestsOf(counts: readonly DatabaseCounts[]): number {
  return sumOf(counts, ({ outcomes }) => sumOf(OUTCOMES, (name) => outcomes[name]));
}

function mergeSeries(threads: SeriesStats[]): SeriesStats {
  if (threads.length === 1) return threads[0] as SeriesStats;
  const all = threads.flatMap(({ databases }) => databases);
  return {
    ...(threads[0] as SeriesStats),
    databases: groupsOf(all, ({ database }) => database).map((counts) => ({
      database: (counts[0] as DatabaseCounts).database,
      outcomes: outcomesOf(counts),
      hits: sumOf(counts, ({ hits }) => hits),
      misses: sumOf(counts, ({ misses }) => misses),
    })),
    latency: mergeHistograms(threads.map(({ latency }) => latency)),
  };
}

/** The commands that have had requests, sorted by protocol and name. */
export function readRequests(shared: SharedState): SeriesStats[] {
  const all = Array.from({ length: shared.lanes }, (_, lane) => shared.requests(lane).read());
  return groupsOf(all.flat(), seriesKey)
    .map(mergeSeries)
    .filter(({ databases }) => databases.length > 0);
}

const highestHits = new WeakMap<SharedState, Map<string, number>>();

/**
 * A hit of a tagged entry may become a miss a moment later. Prometheus would take a counter that
 * falls for a restart, so each count of hits stays at its highest value until it has caught up.
 */
export function withMonotonicHits(all: readonly SeriesStats[], node: SharedState): SeriesStats[] {
  const highest = highestHits.get(node) ?? new Map<string, number>();
  highestHits.set(node, highest);
  return all.map((series) => ({
    ...series,
    databases: series.databases.map(({ outcomes, hits, ...rest }) => {
      const key = `${seriesKey(series)} ${rest.database}`;
      const hit = Math.max(outcomes.hit, highest.get(key) ?? 0);
      highest.set(key, hit);
      return { ...rest, outcomes: { ...outcomes, hit }, hits: hits + hit - outcomes.hit };
    }),
  }));
}

/** Sums over commands, protocols and databases since the node started. */
export function totalsOf(series: readonly SeriesStats[]) {
  const countsOf = (list: readonly SeriesStats[]) => list.flatMap(({ databases }) => databases);
  const reads = series.filter(({ access }) => access === 'read');
  const writes = series.filter(({ access }) => access === 'write');
  const counts = countsOf(series);
  const { error, refused } = outcomesOf(counts);
  return {
    requests: requestsOf(counts),
    reads: requestsOf(countsOf(reads)),
    writes: requestsOf(countsOf(writes)),
    /** Keys that reads have found. A request that reads several keys adds each of them. */
    hits: sumOf(counts, ({ hits }) => hits),
    misses: sumOf(counts, ({ misses }) => misses),
    errors: error,
    refused,
    /** Of the reads and writes only, so that keepalives do not hide their latency. */
    latency: mergeHistograms([...reads, ...writes].map(({ latency }) => latency)),
  };
}
