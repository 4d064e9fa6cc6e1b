/**
 * The retry loop of the Kubernetes, Consul and multicast providers. A provider consists of tasks
 * that are repeated until the node stops. A task that fails is retried with exponential backoff,
 * and the last list of seeds stays in use meanwhile.
 */

import { backoffMs } from '../../base/backoff.js';
import { rootMessageOf } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer, Timers } from '../../base/timers.js';
import type { SeedSource } from './discovery.js';
import { pauseAfter } from './httpStatusError.js';

/** A few seeds are enough, because gossip spreads the rest. Other sources need room too. */
export const PROVIDER_SEEDS_MAX = 48;
const BACKOFF_MIN_MS = 500;
/**
 * Below `REFRESH_INTERVAL_MS`, which a bootstrap waits for: when a provider returns, the nodes of a
 * running cluster must be listed again before new nodes conclude that there is none.
 */
const BACKOFF_MAX_MS = 4_000;
const LOG_INTERVAL_MS = 60_000;
/** Changes within this time cause one notification. */
const NOTIFY_DELAY_MS = 20;

export interface ProviderDeps {
  readonly runtime: Runtime;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

type LogFields = Readonly<Record<string, string | number>>;

export interface TaskContext {
  /** Aborted when the node stops. */
  readonly signal: AbortSignal;
  /** Replaces the list of seeds, given as `HOST:GOSSIP_PORT`. */
  readonly publish: (addresses: readonly string[]) => void;
}

export interface ProviderTask {
  /** The subject of log lines, such as `Consul registration`. */
  readonly name: string;
  /** The least time from the start of a successful run to the start of the next. */
  readonly intervalMs: number;
  /** Other nodes find this one through it, so `BACKOFF_MAX_MS` overrides a `Retry-After`. */
  readonly listsThisNode?: boolean;
  /** The message of a rejection is logged, so it must not quote a request or a response. */
  run(context: TaskContext): Promise<void>;
}

/** Returns a function that logs the first warning, then at most one per minute. */
export function throttledWarning({ log, runtime }: ProviderDeps) {
  let dueMs = Number.NEGATIVE_INFINITY;
  return (fields: LogFields, message: string): boolean => {
    const nowMs = runtime.clock.monotonicMs();
    if (nowMs < dueMs) return false;
    dueMs = nowMs + LOG_INTERVAL_MS;
    log.warn(fields, message);
    return true;
  };
}

/** Logs failures like `throttledWarning`, and a recovery only after a failure that was logged. */
export function failureLog(deps: ProviderDeps) {
  const warn = throttledWarning(deps);
  let hasWarned = false;
  return {
    failed(fields: LogFields, message: string): void {
      if (warn(fields, message)) hasWarned = true;
    },
    succeeded(fields: LogFields, message: string): void {
      if (hasWarned) deps.log.info(fields, message);
      hasWarned = false;
    },
  };
}

/** Resolves after `delayMs`, or at once when `signal` is aborted. */
function pause(timers: Timers, delayMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const finish = (): void => {
      timer.cancel();
      signal.removeEventListener('abort', finish);
      resolve();
    };
    const timer = timers.after(delayMs, finish);
    signal.addEventListener('abort', finish);
    if (signal.aborted) finish();
  });
}

async function repeat(task: ProviderTask, context: TaskContext, deps: ProviderDeps): Promise<void> {
  const { clock, timers, random } = deps.runtime;
  const log = failureLog(deps);
  let failures = 0;
  while (!context.signal.aborted) {
    const startMs = clock.monotonicMs();
    let delayMs: number;
    try {
      await task.run(context);
      log.succeeded({ failures }, `${task.name} recovered`);
      failures = 0;
      delayMs = Math.max(0, startMs + task.intervalMs - clock.monotonicMs());
    } catch (error) {
      if (context.signal.aborted) return;
      const limitMs = backoffMs(failures++, BACKOFF_MIN_MS, BACKOFF_MAX_MS);
      delayMs = (limitMs * (1 + random.fraction())) / 2;
      if (!task.listsThisNode) delayMs = pauseAfter(error, delayMs);
      const fields = { reason: rootMessageOf(error), failures };
      log.failed(fields, `${task.name} failed; retrying, with the last known seeds`);
    }
    await pause(timers, delayMs, context.signal);
  }
}

/** A source that repeats `tasks`. `cleanUp` runs when it stops, and must not reject. */
export function providerSource(
  deps: ProviderDeps,
  tasks: readonly ProviderTask[],
  cleanUp?: () => Promise<void> | void,
): Required<SeedSource> {
  const stopping = new AbortController();
  const { signal } = stopping;
  let seeds: readonly string[] = [];
  let notification: Timer | undefined;
  return {
    addresses: () => seeds,
    start: (onChange) => {
      const publish = (addresses: readonly string[]): void => {
        // Sorted, so that all nodes keep the same part of a long list.
        const next = [...new Set(addresses)].sort().slice(0, PROVIDER_SEEDS_MAX);
        if (signal.aborted || next.join() === seeds.join()) return;
        seeds = next;
        notification ??= deps.runtime.timers.after(NOTIFY_DELAY_MS, () => {
          notification = undefined;
          onChange();
        });
      };
      for (const task of tasks) void repeat(task, { signal, publish }, deps);
    },
    stop: async () => {
      stopping.abort();
      notification?.cancel();
      await cleanUp?.();
    },
  };
}
