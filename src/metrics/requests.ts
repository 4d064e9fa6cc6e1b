/** The requests of clients, for `/v1/stats` and `/metrics`. */
import { type LatencyHistogram, quantileUs } from '../base/latencyHistogram.js';
import { outcomesOf, requestsOf, totalsOf } from '../pipeline/requestStats/requestStats.js';
import { NO_DATABASE, type SeriesStats } from '../pipeline/requestStats/requestTable.js';
import { type Family, latencySamples, type Sample, scalar } from './family.js';

const DURATION = 'orlop_request_duration_seconds';

function latencyFields({ buckets, sumUs }: LatencyHistogram) {
  return {
    total_us: Math.round(sumUs),
    p50_us: quantileUs(buckets, 0.5) || 0,
    p99_us: quantileUs(buckets, 0.99) || 0,
    p999_us: quantileUs(buckets, 0.999) || 0,
  };
}

function commandSection({ protocol, command, access, databases, latency }: SeriesStats) {
  const counts = { calls: requestsOf(databases), ...outcomesOf(databases) };
  return { protocol, command, access, ...counts, ...latencyFields(latency) };
}

export function requestSections(series: readonly SeriesStats[]) {
  const { requests, reads, writes, hits, misses, errors, refused, latency } = totalsOf(series);
  return {
    requests: { total: requests, reads, writes, errors, refused, ...latencyFields(latency) },
    reads: { hits, misses, hit_ratio: hits && Number((hits / (hits + misses)).toFixed(4)) },
    commands: series.map(commandSection),
  };
}

function countSamples({ protocol, command, access, databases }: SeriesStats): Sample[] {
  return databases.flatMap(({ database: index, outcomes }) => {
    const database = index === NO_DATABASE ? 'none' : `${index}`;
    return Object.entries(outcomes)
      .filter(([, value]) => value > 0)
      .map(([outcome, value]) => ({
        value,
        labels: { protocol, command, access, database, outcome },
      }));
  });
}

/** A series appears with its first request. No label takes its value from a client. */
export function requestFamilies(series: readonly SeriesStats[]): Family[] {
  const { hits, misses } = totalsOf(series);
  return [
    {
      name: 'orlop_requests_total',
      help: 'Requests of clients, each counted on the node where it arrived',
      type: 'counter',
      samples: series.flatMap(countSamples),
    },
    scalar('orlop_hits_total', "Keys that clients' reads have found", hits),
    scalar('orlop_misses_total', "Keys that clients' reads have not found", misses),
    {
      name: DURATION,
      help: 'Time from the arrival of a request to its response',
      type: 'histogram',
      samples: series.flatMap(({ protocol, command, access, latency }) =>
        latencySamples(DURATION, { protocol, command, access }, latency),
      ),
    },
  ];
}
