/**
 * Exports the counts and the latency of a client. The application passes its own OpenTelemetry
 * meter or prom-client module, so the client depends on neither. Both read the counts when they
 * collect, so a call pays only for the histogram, and only once that is exported.
 */
import type { NamespaceStats } from '../../loading/counters.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { Client } from '../client.js';
import { MEASUREMENTS } from './measurements.js';

type Labels = Record<string, string>;
type StatsSource = Pick<Client, 'statsByNamespace' | typeof MEASUREMENTS>;

interface Metric {
  readonly name: string;
  readonly unit: string;
  readonly prometheusName: string;
  readonly description: string;
  /** Each set of labels, with its values by the label `result`. That is left out if it is ''. */
  readonly read: (client: StatsSource) => (readonly [Labels, Record<string, number>])[];
}

/** In Kubernetes, Prometheus gives every series a label `namespace` of its own. */
const NAMESPACE_LABEL = 'cache_namespace';

const LATENCY = {
  name: 'orlop.client.request.duration',
  prometheusName: 'orlop_client_request_duration_seconds',
  description: 'The time from a call to its result or failure, without hits of the near cache.',
  buckets: [0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10],
};

function byNamespace(valuesOf: (stats: NamespaceStats) => Record<string, number>): Metric['read'] {
  return ({ statsByNamespace }) =>
    Array.from(statsByNamespace, ([name, stats]) => [{ [NAMESPACE_LABEL]: name }, valuesOf(stats)]);
}

const METRICS: readonly Metric[] = [
  {
    name: 'orlop.client.reads',
    unit: '{key}',
    prometheusName: 'orlop_client_reads_total',
    description: 'Keys that were read, by what was found.',
    read: byNamespace(({ hits, misses, stale }) => ({ hit: hits, miss: misses, stale })),
  },
  {
    name: 'orlop.client.loads',
    unit: '{call}',
    prometheusName: 'orlop_client_loads_total',
    description: 'Calls of a loader that have ended.',
    read: byNamespace(({ loads, loadErrors }) => ({ ok: loads - loadErrors, error: loadErrors })),
  },
  {
    name: 'orlop.client.load.time',
    unit: 's',
    prometheusName: 'orlop_client_load_seconds_total',
    description: 'The time that the calls of loaders took.',
    read: byNamespace(({ loadMs }) => ({ '': loadMs / 1000 })),
  },
  {
    name: 'orlop.client.errors',
    unit: '{request}',
    prometheusName: 'orlop_client_errors_total',
    description: 'Requests to the cache that failed.',
    read: byNamespace(({ errors }) => ({ '': errors })),
  },
  {
    name: 'orlop.client.near_cache.reads',
    unit: '{key}',
    prometheusName: 'orlop_client_near_cache_reads_total',
    description: 'Reads that a near cache could hold, by whether it has answered them.',
    read: (client) => [[{}, client[MEASUREMENTS].nearCaches.reads]],
  },
];

function collect(
  client: StatsSource,
  metric: Metric,
  report: (value: number, labels: Labels) => void,
): void {
  for (const [labels, values] of metric.read(client)) {
    for (const [result, value] of Object.entries(values))
      report(value, result === '' ? labels : { ...labels, result });
  }
}

function checkArguments(client: StatsSource, method: unknown, expected: string): void {
  if (client?.[MEASUREMENTS] === undefined || typeof method !== 'function')
    throw new InvalidArgumentError(`pass the result of connect(), and ${expected}`);
}

/** The part of OpenTelemetry's `Meter` that is used. */
export interface MeterLike {
  createObservableCounter(
    name: string,
    options: { description: string; unit: string },
  ): {
    addCallback(callback: (result: { observe(value: number, labels: Labels): void }) => void): void;
  };
  createHistogram(
    name: string,
    options: { description: string; unit: string; advice: { explicitBucketBoundaries: number[] } },
  ): { record(value: number, labels: Labels): void };
}

/** Reports the counts of `client` and all of its namespaces, also later ones, to `meter`. */
export function exportToOpenTelemetry(client: StatsSource, meter: MeterLike): void {
  checkArguments(client, meter?.createObservableCounter, "a meter: metrics.getMeter('orlop')");
  for (const metric of METRICS) {
    const { name, description, unit } = metric;
    meter
      .createObservableCounter(name, { description, unit })
      .addCallback((result) =>
        collect(client, metric, (value, labels) => result.observe(value, labels)),
      );
  }
  const { name, description, buckets } = LATENCY;
  const advice = { explicitBucketBoundaries: buckets };
  const histogram = meter.createHistogram(name, { description, unit: 's', advice });
  client[MEASUREMENTS].latencyObservers.push((seconds, command) =>
    histogram.record(seconds, { command }),
  );
}

interface PromCounter {
  reset(): void;
  inc(labels: Labels, value: number): void;
}

/** The part of the module `prom-client` that is used. */
export interface PromClientLike<Registry> {
  readonly register: Registry;
  readonly Counter: new (options: {
    name: string;
    help: string;
    labelNames: string[];
    registers: Registry[];
    collect(): void;
  }) => PromCounter;
  readonly Histogram: new (options: {
    name: string;
    help: string;
    labelNames: string[];
    registers: Registry[];
    buckets: number[];
  }) => { observe(labels: Labels, value: number): void };
}

/**
 * Adds the counts of `client` and all of its namespaces, also later ones, to a registry of
 * prom-client. A registry takes one client.
 */
export function exportToPrometheus<Registry>(
  client: StatsSource,
  promClient: PromClientLike<Registry>,
  registry: Registry = promClient?.register,
): void {
  checkArguments(client, promClient?.Counter, 'the module prom-client');
  for (const metric of METRICS) {
    const counter: PromCounter = new promClient.Counter({
      name: metric.prometheusName,
      help: metric.description,
      labelNames: [NAMESPACE_LABEL, 'result'],
      registers: [registry],
      collect: () => {
        counter.reset();
        collect(client, metric, (value, labels) => counter.inc(labels, value));
      },
    });
  }
  const histogram = new promClient.Histogram({
    name: LATENCY.prometheusName,
    help: LATENCY.description,
    labelNames: ['command'],
    registers: [registry],
    buckets: LATENCY.buckets,
  });
  client[MEASUREMENTS].latencyObservers.push((seconds, command) =>
    histogram.observe({ command }, seconds),
  );
}
