import type { Clock } from '../../src/base/clock.js';
import type { MetricSources } from '../../src/metrics/snapshot.js';
import { SharedState } from '../../src/pipeline/sharedState.js';
import type { Store } from '../../src/store/store.js';

/** Those of a standalone node without a data log, which started five seconds ago. */
export function metricSourcesOf(store: Store, clock: Clock): MetricSources {
  const info = {
    version: '1.2.3',
    listener: 'native',
    threads: 1,
    policy: 's3fifo',
    memoryBytes: store.stats().memory.storeBytes,
    maxValueBytes: store.geometry.maxValueBytes,
    startedMs: clock.nowMs() - 5000,
  };
  return { store, shared: SharedState.create(2), info, clock, log: undefined };
}
