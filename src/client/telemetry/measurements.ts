/** What a client measures for its exporters, besides the counts of its namespaces. */

/** Registered, because a bundler may give an exporter and the client separate copies of this. */
export const MEASUREMENTS: unique symbol = Symbol.for('orlop.measurements');

/** `command` is a native command in lower case, such as `get`, `strong_set` or `batch_get`. */
export type LatencyObserver = (seconds: number, command: string) => void;

export interface Measurements {
  /** While it is empty, no call is timed. */
  readonly latencyObservers: LatencyObserver[];
  /** The reads of all near caches of the client. */
  readonly nearCaches: { readonly reads: { readonly hit: number; readonly miss: number } };
}
