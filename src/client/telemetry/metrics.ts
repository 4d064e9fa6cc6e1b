/**
 * Exports the counts of a client and its namespaces. The application passes its own OpenTelemetry
 * meter or prom-client module, so the client depends on neither. Both read the counts when they
 * collect, so a call pays nothing for them.
 */
import type { NamespaceStats } from '../../loading/counters.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { Client } from '../client.js';

type Labels = Record<string, string>;
type StatsSource = Pick<Client, 'statsByNamespace'>;

interface Metric {
  readonly name: string;
  readonly unit: string;
  readonly prometheusName: string;
  readonly description: string;
  /** The values for one namespace, by the label `result`, which is left out if it is ''. */
  readonly valuesOf: (stats: NamespaceStats) => Record<string, number>;
}

/** In Kubernetes, Prometheus gives every series a label `namespace` of its own. */
const NAMESPACE_LABEL = 'cache_namespace';

const METRICS: readonly Metric[] = [
  {
    name: 'orlop.client.reads',
    unit: '{key}',
    prometheusName: 'orlop_client_reads_total',
    description: 'Keys that were read, by what was found.',
    valuesOf: ({ hits, misses, stale }) => ({ hit: hits, miss: misses, stale }),
  },
  {
    name: 'orlop.client.loads',
    unit: '{call}',
    prometheusName: 'orlop_client_loads_total',
    description: 'Calls of a loader that have ended.',
    valuesOf: ({ loads, loadErrors }) => ({ ok: loads - loadErrors, error: loadErrors }),
  },
  {
    name: 'orlop.client.load.time',
    unit: 's',
    prometheusName: 'orlop_client_load_seconds_total',
    description: 'The time that the calls of loaders took.',
    valuesOf: ({ loadMs }) => ({ '': loadMs / 1000 }),
  },
  {
    name: 'orlop.client.errors',
    unit: '{request}',
    prometheusName: 'orlop_client_errors_total',
    description: 'Requests to the cache that failed.',
    valuesOf: ({ errors }) => ({ '': errors }),
  },
];

function collect(
  client: StatsSource,
  metric: Metric,
  report: (value: number, labels: Labels) => void,
): void {
  for (const [name, stats] of client.statsByNamespace) {
    const labels = { [NAMESPACE_LABEL]: name };
    for (const [result, value] of Object.entries(metric.valuesOf(stats)))
      report(value, result === '' ? labels : { ...labels, result });
  }
}

function checkArguments(client: StatsSource, method: unknown, expected: string): void {
  if (!(client?.statsByNamespace instanceof Map) || typeof method !== 'function')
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
}
