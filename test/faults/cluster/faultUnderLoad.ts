/**
 * Injects a fault under load and checks availability as seen by a client with a 1 s timeout.
 *
 * No write that was acknowledged at `quorum` may be lost or read in an older version, and no read
 * may return a value that was never written or was rejected. Fewer than 0.1 % of the requests may
 * fail, unless a busy machine stalls a process, and all owners must converge within 30 s.
 */
import { setTimeout as wait } from 'node:timers/promises';
import type { Random } from '../../../src/base/random.js';
import type { Client } from '../../../src/client/index.js';
import type { Operation } from '../../support/linearizability.js';
import type { Histories } from './history.js';
import { Load, TIMEOUT_MS } from './load.js';
import { type Nodes, until } from './nodes.js';
import { ACKED_MIN, type Results } from './results.js';
import { StallMonitor } from './stalls.js';

const CALLERS = 16;
/** The fraction of calls that may fail over the whole run. */
const MAX_ERROR_RATE = 0.001;
/** Throughput must recover within this many seconds of the fault. */
const MAX_RECOVERY_SECONDS = 10;
/** The fraction of the baseline throughput that counts as recovered. */
const RECOVERED_FRACTION = 0.9;
/**
 * Relaxed limits for a busy machine. The error budget assumes at least `callsPerSecond`, because
 * the number of calls stuck on a paused node does not shrink with the throughput.
 */
const BUSY_LIMITS = { maxErrorRate: 0.005, callsPerSecond: 3_000 };
/** So many calls in a row must succeed at each level once a stall has passed. */
const STREAK = 200;
const SMOOTH_SECONDS = 3;
const FAILURES_SHOWN = 10;

export interface ScenarioContext {
  readonly name: string;
  readonly nodes: Nodes;
  readonly histories: Histories;
  readonly results: Results;
  readonly random: Random;
  /** Duration of the load. */
  readonly seconds: number;
  /** True if the machine is otherwise idle, so that timings are meaningful. */
  readonly idleMachine: boolean;
  /** Makes the load so many times lighter, by longer pauses between calls. Default: 1. */
  readonly pauseFactor?: number | undefined;
  /** Receives the operations on strong keys, before they are checked. */
  readonly onHistory?: ((history: readonly Operation[]) => void) | undefined;
}

export interface FaultPlan {
  /** Injected a quarter of the way through the run. */
  readonly fault: () => unknown;
  /** The load continues until this completes, even past the planned duration. */
  readonly heal?: () => unknown;
  /** The fraction of calls that may fail. Default: 0.1 %. */
  readonly maxErrorRate?: number;
  /** Whether throughput must return to the baseline. */
  readonly mustRecover?: boolean;
}

/** Runs load at `one` and `quorum` around a fault and checks it. Returns the client used. */
export async function runWithFault(context: ScenarioContext, plan: FaultPlan): Promise<Client> {
  const { nodes, results, seconds } = context;
  const client = await nodes.client({ timeoutMs: TIMEOUT_MS });
  const deps = { ...context, client, callers: CALLERS };
  const loads = (['one', 'quorum'] as const).map((level) => new Load({ ...deps, level }));
  const [first] = loads as [Load];
  const stalls = new StallMonitor(nodes);
  await wait(250 * seconds);
  const faultSecond = first.elapsedMs / 1000;
  await plan.fault();
  await wait(375 * seconds);
  await plan.heal?.();
  await wait(Math.max(0, 1000 * seconds - first.elapsedMs));
  const hasStalled = stalls.stop() && !context.idleMachine;
  const isServed = (): boolean => !hasStalled || loads.every(({ streak }) => streak >= STREAK);
  await until('calls succeed', () => isServed() && results.acked >= ACKED_MIN).finally(() =>
    Promise.all(loads.map((load) => load.stop())),
  );
  if (hasStalled) return client;
  const errorRate = plan.maxErrorRate ?? MAX_ERROR_RATE;
  const nominalCalls = (BUSY_LIMITS.callsPerSecond * first.elapsedMs) / 1000;
  if (context.idleMachine) checkErrorRate(context.results, loads, errorRate);
  else
    checkErrorRate(
      context.results,
      loads,
      Math.max(errorRate, BUSY_LIMITS.maxErrorRate),
      nominalCalls,
    );
  if (plan.mustRecover === true) checkThroughput(context, loads, faultSecond);
  return client;
}

function checkErrorRate(
  results: Results,
  loads: readonly Load[],
  errorRate: number,
  minCalls = 0,
): void {
  const failures = loads.flatMap((load) => load.failures);
  const calls = loads.reduce((sum, load) => sum + load.calls, 0);
  results.failed += failures.length;
  results.calls += calls;
  if (failures.length <= errorRate * Math.max(calls, minCalls)) return;
  results.problems.push(`${failures.length} of ${calls} calls failed`);
  for (const { operation, atMs, reason } of failures.slice(0, FAILURES_SHOWN)) {
    results.problems.push(`${operation} after ${atMs} ms: ${reason}`);
  }
}

/**
 * Measures how long throughput took to return to the baseline. On a busy machine that depends on
 * other processes, so there it is enough that calls succeed again.
 */
function checkThroughput(
  { results, idleMachine }: ScenarioContext,
  loads: readonly Load[],
  faultSecond: number,
): void {
  const rate = (from: number, seconds: number): number => {
    let sum = 0;
    for (let at = from; at < from + seconds; at++) {
      for (const { perSecond } of loads) sum += perSecond[at] ?? 0;
    }
    return sum / seconds;
  };
  const fault = Math.floor(faultSecond);
  const before = rate(1, fault - 1);
  const last = Math.floor(Math.min(...loads.map(({ elapsedMs }) => elapsedMs)) / 1000);
  let recoveredAt = fault;
  while (
    recoveredAt + SMOOTH_SECONDS < last &&
    rate(recoveredAt, SMOOTH_SECONDS) < RECOVERED_FRACTION * before
  )
    recoveredAt++;
  const after = rate(recoveredAt, SMOOTH_SECONDS);
  results.measurements.callsPerSecondBefore = Math.round(before);
  results.measurements.callsPerSecondAfter = Math.round(after);
  results.measurements.recoverySeconds = recoveredAt - fault;
  const isInTime = recoveredAt - fault <= MAX_RECOVERY_SECONDS;
  if (idleMachine ? after >= RECOVERED_FRACTION * before && isInTime : after > 0) return;
  results.problems.push(
    `throughput is ${after.toFixed(0)} calls/s ${recoveredAt - fault} s after the fault; the ` +
      `baseline was ${before.toFixed(0)}`,
  );
}
