/** The figures of the overview, and how each combines the samples of several nodes. */
import type { HistorySample } from '../../protocol/http/diagnostics.js';

export type Measure = (samples: readonly HistorySample[]) => number | null;
type Field = keyof HistorySample;

export function sum(...fields: Field[]): Measure {
  return (samples) => {
    const values = samples.flatMap((sample) => fields.flatMap((field) => sample[field] ?? []));
    return values.length === 0 ? null : values.reduce((a, b) => a + b);
  };
}

/** The highest value that `measure` has for a single node. */
export function highest(measure: Measure): Measure {
  return (samples) => {
    const values = samples.flatMap((sample) => measure([sample]) ?? []);
    return values.length === 0 ? null : Math.max(...values);
  };
}

export const max = (field: Field): Measure => highest(sum(field));

export function percent(part: Measure, whole: Measure): Measure {
  return (samples) => {
    const total = whole(samples);
    return total ? (100 * (part(samples) ?? 0)) / total : null;
  };
}

export const hitPercent = percent(sum('hits'), sum('hits', 'misses'));
export const memoryPercent = percent(sum('used_bytes'), sum('store_bytes'));

/** Of the fullest disk. Nodes may share one, so sizes are not added. */
export const diskPercent = highest((samples) => {
  const free = percent(sum('disk_free_bytes'), sum('disk_size_bytes'))(samples);
  return free === null ? null : 100 - free;
});
