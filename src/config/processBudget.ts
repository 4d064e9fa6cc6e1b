/**
 * Divides the memory of the container, or else of the machine, among all parts of a node. The
 * defaults of the settings that take memory, and the limits of all queues, come from here.
 *
 *   limit = items + runtime + lanes + queues
 *
 * Items, runtime and lanes have fixed sizes. The queues share the rest, and each kind has its own
 * response to being full. docs/operating/sizing.md lists them.
 *
 * The lanes are planned for `max-value`. A larger value from a log, a peer or a backup touches
 * further pages of their buffers, which come from the part of the rest that has no share.
 */

import { InputError } from '../base/errors.js';
import {
  DEFAULT_MAX_VALUE_BYTES,
  largeStagingBytes,
  maxFrameBytes,
  WORKSPACE_BYTES,
} from '../base/frameLimit.js';
import { formatSize, GIB, MIB } from '../base/sizes.js';
import {
  type Config,
  feedBytes,
  laneBytes,
  largestValueOfFeed,
  type ProcessBudget,
} from './config.js';
import type { Machine } from './machine.js';

/** Node itself and the main thread's heap, with the buffers of gossip, repair and migration. */
const MAIN_THREAD_BYTES = 64 * MIB;
/** An I/O thread's heap and compiled code, and the part of its workspace that it has used. */
const IO_THREAD_BYTES = 24 * MIB;
/** The threads that write and compact the data log, with their heaps and file buffers. */
const DATA_LOG_BYTES = 32 * MIB;
/** The miniature caches that estimate the hit ratio curve. */
const CURVE_BYTES = 8 * MIB;
/** Below this limit, they may not fit beside a data log. */
const CURVE_MIN_LIMIT_BYTES = 300 * MIB;
/**
 * Under a flood, the main thread's young generation grows by 32 MiB, and each thread has dead
 * buffers that await a collection. The queues leave room for that, down to their least size.
 */
const FLOOD_BYTES = 64 * MIB;
/** Room for what a busy node's heaps and allocator keep by default: about 300 MiB in the soak. */
const GARBAGE_BYTES = 384 * MIB;
/** Leaves a quarter of an arena for items. */
const MAX_LANES_BYTES = 3 * GIB;

/** The shares of the queues. The other half is for `tableBytes` and for garbage. */
const SHARES = {
  connections: 0.2,
  waiting: 0.08,
  forwarding: 0.04,
  replication: 0.09,
  hints: 0.09,
};

export const MAX_TABLE_BYTES = 64 * MIB;

/** The settings that determine the budget. An absent one gets the default that fits. */
export interface BudgetSettings {
  readonly limitBytes?: number | undefined;
  readonly memoryBytes?: number | undefined;
  readonly maxValueBytes?: number | undefined;
  readonly threads?: number | undefined;
  readonly hasDataLog?: boolean;
  readonly hasHitRatioCurve?: boolean | undefined;
}

/** A budget, and the values of the settings that follow from it. */
export type MemoryPlan = Readonly<ReturnType<typeof planMemory>>;

const clamp = (value: number, min: number, max: number): number =>
  Math.max(min, Math.min(max, value));
const floorToMib = (bytes: number): number => Math.floor(bytes / MIB) * MIB;

/** A lane takes six times the largest value, so a small container needs a lower maximum. */
function defaultMaxValueBytes(limitBytes: number): number {
  return clamp(2 ** Math.floor(Math.log2(limitBytes / 128)), MIB, DEFAULT_MAX_VALUE_BYTES);
}

/** A thread's ring of keyspace events. The node's ring of changes is twice as large. */
export function eventRingBytes(limitBytes: number): number {
  return clamp(2 ** Math.floor(Math.log2(limitBytes / 256)), MIB, 4 * MIB);
}

/**
 * A value above `max-value` may pass through the inbox, the outbox and the feed of each lane. The
 * feeds do not outgrow those of a large node's default, since their positions have only 32 bits and
 * every restart of a ring skips its whole size.
 */
function maxStoredBytes(maxValueBytes: number, lanes: number, spareBytes: number): number {
  const affordable = (spareBytes / lanes + 2 * maxValueBytes) / 3;
  const largest = largestValueOfFeed(Math.max(maxValueBytes, DEFAULT_MAX_VALUE_BYTES));
  return Math.max(maxValueBytes, floorToMib(Math.min(affordable, largest)));
}

/** Plans the memory of a node. Settings that do not fit are kept: see `budgetWarning`. */
export function planMemory(machine: Machine, settings: BudgetSettings = {}) {
  const {
    limitBytes = machine.memoryBytes,
    memoryBytes = Math.min(GIB, floorToMib(limitBytes / 4)),
    maxValueBytes = defaultMaxValueBytes(limitBytes),
    hasHitRatioCurve = limitBytes >= CURVE_MIN_LIMIT_BYTES,
  } = settings;
  const lane = laneBytes(maxValueBytes);
  // The lane of the log's jobs publishes no writes.
  const dataLogBytes = settings.hasDataLog ? DATA_LOG_BYTES + lane - feedBytes(maxValueBytes) : 0;
  const minQueueBytes = Math.min(limitBytes / 8, GIB / 2);
  const ringBytes = eventRingBytes(limitBytes);
  const mainBytes = MAIN_THREAD_BYTES + 3 * ringBytes + (hasHitRatioCurve ? CURVE_BYTES : 0);
  const baseBytes = memoryBytes + mainBytes + lane + dataLogBytes;
  const threadBytes = IO_THREAD_BYTES + ringBytes + lane;
  const fitting = Math.min(
    (limitBytes - baseBytes - 1.5 * minQueueBytes) / threadBytes,
    (MAX_LANES_BYTES - largeStagingBytes(maxValueBytes)) / (lane + WORKSPACE_BYTES) - 2,
  );
  const threads =
    settings.threads ?? clamp(Math.floor(Math.min(machine.cores - 1, fitting)), 1, 63);
  const fixedBytes = baseBytes + threads * threadBytes;
  const queueBytes = Math.max(minQueueBytes, limitBytes - fixedBytes - FLOOD_BYTES);
  const share = (name: keyof typeof SHARES): number => Math.floor(queueBytes * SHARES[name]);
  const perThread = share('connections') / Math.max(1, threads);
  const lanes = 1 + threads + Number(settings.hasDataLog ?? false);
  const spareBytes = Math.min(queueBytes / 2, limitBytes - fixedBytes - minQueueBytes);
  const twoValues = Math.max(2 * maxValueBytes, maxFrameBytes(maxValueBytes));
  return {
    memoryBytes,
    maxValueBytes,
    threads,
    hasHitRatioCurve,
    // The bundled client keeps up to 8 MiB in flight.
    maxPipelinedBytes: Math.max(twoValues, clamp(floorToMib(perThread), 12 * MIB, 32 * MIB)),
    maxBackpressureBytes: Math.max(twoValues, clamp(floorToMib(perThread / 4), 2 * MIB, 32 * MIB)),
    // Taken from the half of the queues' memory that has no share.
    strongMemoryBytes: clamp(floorToMib(limitBytes / 32), 4 * MIB, 64 * MIB),
    budget: {
      limitBytes,
      requiredBytes: Math.ceil(fixedBytes + minQueueBytes),
      maxStoredBytes: maxStoredBytes(maxValueBytes, lanes, spareBytes),
      connectionBytes: share('connections'),
      waitingBytes: share('waiting'),
      forwardingBytes: share('forwarding'),
      replicationBytes: share('replication'),
      hintBytes: share('hints'),
    } satisfies ProcessBudget,
  };
}

/**
 * Throws `InputError` if `next` has more memory than the limit allows. The configured size only
 * gets a warning, so a node may always return to it.
 */
export function checkGrowth(next: Config, allowedBytes: number): void {
  const { limitBytes, requiredBytes } = next.budget;
  if (requiredBytes <= limitBytes || next.memoryBytes <= allowedBytes) return;
  const maxBytes = Math.max(
    allowedBytes,
    floorToMib(next.memoryBytes + limitBytes - requiredBytes),
  );
  throw new InputError(
    `memory ${formatSize(next.memoryBytes)} does not fit in the memory limit of ` +
      `${formatSize(floorToMib(limitBytes))}: at most ${Math.floor(maxBytes / MIB)}mb does`,
  );
}

/** The heap for the objects of one request, and the part of the large staging area that it may use.
 * A thread runs one costly request at a time. */
export function requestHeapBytes({ limitBytes }: ProcessBudget): number {
  return clamp(floorToMib(limitBytes / 16), 8 * MIB, 256 * MIB);
}

/**
 * A thread's limit on each table that grows with its clients: tracked keys, subscriptions, watches
 * and scripts. Blocked commands count towards the shares of connections and waiting requests.
 */
export function tableBytes({ connectionBytes }: ProcessBudget, threads: number): number {
  const queueBytes = connectionBytes / SHARES.connections;
  return clamp(floorToMib(queueBytes / 16 / Math.max(1, threads)), 2 * MIB, MAX_TABLE_BYTES);
}

/** Whether so little memory is spare that garbage should be freed early, at a cost in CPU time. */
export function isMemoryShort({ limitBytes, requiredBytes }: ProcessBudget): boolean {
  return limitBytes - requiredBytes < GARBAGE_BYTES;
}

/**
 * Says why the settings may exceed the limit, or returns undefined if they fit. It is no error,
 * because memory is only taken when it is used.
 */
export function budgetWarning(config: Config): string | undefined {
  const { limitBytes, requiredBytes } = config.budget;
  const limit = `the memory limit is ${formatSize(floorToMib(limitBytes))}`;
  if (requiredBytes > limitBytes) {
    const required = formatSize(floorToMib(requiredBytes) + MIB);
    return (
      `the node may need ${required} under load, but ${limit}: ` +
      'lower memory, max-value or threads, or raise the limit'
    );
  }
  const connectionBytes = config.maxPipelinedBytes + config.maxBackpressureBytes;
  if (connectionBytes <= limitBytes - requiredBytes + limitBytes / 8) return undefined;
  return (
    `one connection may buffer ${formatSize(connectionBytes)}, which does not fit because ` +
    `${limit}: lower max-pipelined or max-backpressure`
  );
}
