import type { Log } from '../base/logger.js';
import type { Config } from '../config/config.js';
import { thisMachine } from '../config/machine.js';
import type { Limits } from '../pipeline/limits.js';

/** Warns where a node was promised more than there is: it would show only much later. */
export function warnOfScarcity(config: Config, { maxConnections }: Limits, log: Log): void {
  const { memoryBytes } = config;
  const machineBytes = thisMachine().memoryBytes;
  if (memoryBytes > machineBytes) {
    log.warn({ memoryBytes, machineBytes }, 'memory is more than this machine has');
  }
  if (maxConnections < config.maxConnections) {
    const wanted = config.maxConnections;
    log.warn({ maxConnections, wanted }, 'open files limit the connections: raise ulimit -n');
  }
}
