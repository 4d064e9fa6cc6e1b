/** Renders metric families in the Prometheus text exposition format. */
import type { Metric } from 'prom-client';
import type { Family } from './family.js';
import { nodeFamilies } from './nodeFamilies.js';
import { type MetricSources, takeMonotonicSnapshot } from './snapshot.js';

/** The response to a scrape. */
export interface MetricsPage {
  readonly contentType: string;
  readonly body: string;
}

/**
 * Adapts a family to the prom-client registry. Our counters and histograms are maintained elsewhere
 * and only read here, so this implements just the part of `Metric` that the registry reads.
 */
function metricOf({ name, help, type, samples: values }: Family): Metric {
  const metric = { name, get: async () => ({ name, help, type, values, aggregator: 'sum' }) };
  return metric as unknown as Metric;
}

/** Collects this node's metrics for one scrape. */
export function collectNodeMetrics(sources: MetricSources): Family[] {
  return nodeFamilies(sources, takeMonotonicSnapshot(sources));
}

/** Renders the body of `/metrics`. */
export async function renderMetrics(families: readonly Family[]): Promise<MetricsPage> {
  // Imported on the first scrape to keep it off the startup path.
  const { Registry } = await import('prom-client');
  const registry = new Registry();
  for (const family of families) registry.registerMetric(metricOf(family));
  return { contentType: registry.contentType, body: await registry.metrics() };
}
