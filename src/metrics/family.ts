/** The Prometheus data model (metric families and samples), with helpers to build it. */
import { LATENCY_BOUNDS_US, type LatencyHistogram } from '../base/latencyHistogram.js';

/**
 * One labelled value. `metricName` is set for the `_bucket`, `_sum` and `_count` of a histogram.
 */
export interface Sample {
  readonly value: number;
  readonly labels: Readonly<Record<string, string | number>>;
  readonly metricName?: string;
}

/** A metric with its current samples. Sent between nodes as JSON. */
export interface Family {
  readonly name: string;
  readonly help: string;
  readonly type: 'counter' | 'gauge' | 'histogram';
  readonly samples: readonly Sample[];
}

type LabelledValues = readonly (readonly [label: string | number, value: number])[];

/** By the convention of Prometheus, only the name of a counter ends with `_total`. */
const typeOf = (name: string): Family['type'] => (name.endsWith('_total') ? 'counter' : 'gauge');

/** A counter or gauge with a single unlabelled sample. */
export function scalar(name: string, help: string, value: number): Family {
  return { name, help, type: typeOf(name), samples: [{ value, labels: {} }] };
}

/** A counter or gauge with one sample for each value of `label`. */
export function labelled(
  name: string,
  help: string,
  label: string,
  values: LabelledValues,
): Family {
  const samples = values.map(([labelValue, value]) => ({ value, labels: { [label]: labelValue } }));
  return { name, help, type: typeOf(name), samples };
}

/** Returns a function that makes families with one sample for each of `items`. */
export function perItem<Item>(
  label: string,
  items: readonly Item[],
  nameOf: (item: Item) => string | number,
) {
  return (name: string, help: string, read: (item: Item) => number): Family => {
    const values = items.map((item) => [nameOf(item), read(item)] as const);
    return labelled(name, help, label, values);
  };
}

/** Puts the counters and gauges of one subsystem under its prefix. */
export function prefixed(prefix: string, families: readonly Family[]): Family[] {
  return families.map((family) => ({ ...family, name: prefix + family.name }));
}

/** The observations of a histogram. */
export interface HistogramData {
  /** Upper bounds in seconds, without the final +Inf bucket. */
  readonly bounds: readonly number[];
  /** Observations per bucket, not cumulative. */
  readonly counts: readonly number[];
  /** Sum of all observations, in seconds. */
  readonly sum: number;
}

/** The samples of a histogram for one set of labels. */
export function histogram(name: string, labels: Sample['labels'], data: HistogramData): Sample[] {
  let count = 0;
  const buckets = [...data.bounds, '+Inf'].map((le, at) => {
    count += data.counts[at] ?? 0;
    return { value: count, labels: { ...labels, le }, metricName: `${name}_bucket` };
  });
  return [
    ...buckets,
    { value: data.sum, labels, metricName: `${name}_sum` },
    { value: count, labels, metricName: `${name}_count` },
  ];
}

/** A part of `LATENCY_BOUNDS_US`, because each bucket is a time series. */
const EXPORTED_BOUNDS_US = [
  25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 100_000, 250_000, 1_000_000, 10_000_000,
];

/** The samples of a latency histogram, in seconds. */
export function latencySamples(
  name: string,
  labels: Sample['labels'],
  { buckets, sumUs }: LatencyHistogram,
): Sample[] {
  const ends = [...EXPORTED_BOUNDS_US.map((us) => LATENCY_BOUNDS_US.indexOf(us) + 1), undefined];
  return histogram(name, labels, {
    bounds: EXPORTED_BOUNDS_US.map((us) => us / 1e6),
    counts: ends.map((end, at) => buckets.slice(ends[at - 1], end).reduce((a, b) => a + b, 0)),
    sum: sumUs / 1e6,
  });
}
