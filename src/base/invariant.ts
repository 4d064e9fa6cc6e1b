/**
 * Checks of conditions that only a bug in Orlop can make false.
 *
 * In production a violation is counted and logged, and the code continues: all replicas run the
 * same code, so stopping could turn one wrong response into an outage. In tests it throws, and is
 * first appended to a file, so that the test fails even if the error is caught or the node killed.
 *
 * The state belongs to the process and is not injected, so that any code can make a check.
 */
import { appendFileSync } from 'node:fs';
import { BroadcastChannel, getEnvironmentData, setEnvironmentData } from 'node:worker_threads';
import { systemClock } from './clock.js';
import type { Logger } from './logger.js';

/** Tests set this variable to the path of that file. Threads and child processes inherit it. */
export const VIOLATIONS_FILE_ENV = 'ORLOP_TEST_VIOLATIONS_FILE';

const CHANNEL = 'orlop:invariant-violations';
const COUNTER_KEY = 'orlop:invariant-violation-count';
/** Each thread logs each invariant at most once in this time. */
const LOG_INTERVAL_MS = 60_000;

const inherited = getEnvironmentData(COUNTER_KEY) as Uint32Array | undefined;
const counter = inherited ?? new Uint32Array(new SharedArrayBuffer(4));
setEnvironmentData(COUNTER_KEY, counter);

const nextLogMs = new Map<string, number>();

/**
 * `message` states what should hold. It must be a constant, so that no key or value is logged.
 * The function returns after a violation in production, so it narrows no types.
 */
export function invariant(condition: boolean, message: string): void {
  if (!condition) reportViolation(message);
}

function reportViolation(message: string): void {
  Atomics.add(counter, 0, 1);
  const file = process.env[VIOLATIONS_FILE_ENV];
  if (file) {
    const error = new Error(`invariant violated: ${message}`);
    appendFileSync(file, `${error.stack}\n\n`);
    throw error;
  }
  const nowMs = systemClock.monotonicMs();
  if (nowMs < (nextLogMs.get(message) ?? 0)) return;
  nextLogMs.set(message, nowMs + LOG_INTERVAL_MS);
  // Only the main thread has a logger.
  const channel = new BroadcastChannel(CHANNEL);
  channel.postMessage({ invariant: message, stack: new Error(message).stack });
  channel.close();
}

/** The number of violations on all threads since the process started. */
export function violationCount(): number {
  return Atomics.load(counter, 0);
}

/** Logs the violations of all threads until the returned function is called. */
export function logViolations(log: Pick<Logger, 'error'>): () => void {
  const channel = new BroadcastChannel(CHANNEL);
  channel.onmessage = (event) =>
    log.error((event as { data: object }).data, 'invariant violated; please report this bug');
  channel.unref();
  return () => channel.close();
}
