/** The client's platform in Node.js, but for its sockets, which depend on its options. */
import { performance } from 'node:perf_hooks';
import { clockOf } from '../../base/clock.js';
import { systemRandom } from '../../base/random.js';
import { zlibGzip } from '../../base/zlibGzip.js';
import { nodeBatchScope } from '../../loading/nodeBatchScope.js';
import { ChannelTracer } from '../telemetry/channelTracer.js';
import { nodeTimers } from './nodeTimers.js';

export const nodeRuntime = {
  // Fake timers replace the global `performance`, but not this one.
  clock: clockOf(performance),
  timers: nodeTimers,
  random: systemRandom,
  gzip: zlibGzip,
  batchScope: nodeBatchScope,
  createTracer: (url: string) => new ChannelTracer(url),
};
