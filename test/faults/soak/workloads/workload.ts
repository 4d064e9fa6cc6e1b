/** The interface of a workload, and the steps that several of them share. */
import type { Random } from '../../../../src/base/random.js';
import { OrlopError } from '../../../../src/client/index.js';
import type { Call, Outcome } from '../../../e2e/conformance/adapter.js';
import type { Results } from '../../cluster/results.js';
import type { Callers } from '../../cluster/strong/callers.js';
import type { Progress } from '../../cluster/strong/progress.js';
import type { SoakCluster } from '../cluster.js';
import type { RegisterHistory, Write } from '../oracles/register.js';
import type { CallOptions, Protocols } from '../protocols.js';
import type { Report } from '../report.js';

export interface Context {
  readonly cluster: SoakCluster;
  readonly protocols: Protocols;
  readonly random: Random;
  readonly progress: Progress;
  readonly report: Report;
  /** Of the workloads and checks that the cluster suite has too. */
  readonly results: Results;
}

export interface Workload {
  /** The names in `Progress` that must advance while one node has failed. */
  readonly available?: readonly string[];
  /** Those that must also advance once the cluster has settled. */
  readonly recovered?: readonly string[];
  /** Adds the callers of a round. */
  start(callers: Callers, round: number): Promise<void> | void;
  /** Checks the round. The cluster has settled, and the callers have stopped. */
  check?(): Promise<void> | void;
}

/** Removes the keys of past rounds, long after they were checked. */
export const ROUND_TTL_MS = 30 * 60_000;

/** The errors that a fault may cause. Any other is a violation. See also `NoMasterOracle`. */
const EXPECTED_CODES = [
  ...['UNAVAILABLE', 'OUTCOME_UNKNOWN', 'TIMEOUT', 'DISCONNECTED', 'SHUTTING_DOWN', 'BUSY'],
  ...['NO_MASTER', 'LOCK_TIMEOUT'],
];

export type Attempt<T> = { outcome: 'ok'; value: T } | { outcome: 'failed' | 'unknown' };

export function pick<T>(random: Random, choices: readonly T[]): T {
  return choices[random.below(choices.length)] as T;
}

/** Adds to a list of bounded size. Returns the random member that made room, if any. */
export function addToSample<T>(random: Random, sample: T[], limit: number, item: T): T | undefined {
  const [dropped] = sample.length < limit ? [] : sample.splice(random.below(limit), 1);
  sample.push(item);
  return dropped;
}

let values = 0;

export function uniqueValue(): string {
  return `v${values++}`;
}

export function setCall(key: string, value: string, ttlMs?: number): Call {
  const data = Buffer.from(value);
  return { kind: 'set', key, value: { encoding: 'text', data }, ...(ttlMs && { ttlMs }) };
}

export function textOf({ value }: Outcome): string | undefined {
  return value && Buffer.from(value.data).toString();
}

/** Runs one operation. A success counts as progress of `name`. */
export async function attempt<T>(
  { cluster, report, progress }: Context,
  name: string,
  operation: () => Promise<T>,
): Promise<Attempt<T>> {
  const startMs = performance.now();
  try {
    const value = await operation();
    report.count(name);
    report.count('operations');
    progress.record(startMs, name);
    return { outcome: 'ok', value };
  } catch (error) {
    if (!(error instanceof OrlopError)) throw error;
    report.count('failed operations');
    if (error.code === 'NO_MASTER') cluster.nodes.noMaster.judge(undefined, startMs, error.message);
    if (!EXPECTED_CODES.includes(error.code))
      report.violation('error', `${name} failed with ${error.code}: ${error.message}`);
    return { outcome: error.outcome === 'none' ? 'failed' : 'unknown' };
  }
}

/** Records a write, which `send` performs. Returns whether it was acknowledged. */
export async function recordWrite(
  context: Context,
  name: string,
  write: Write,
  send: () => Promise<unknown>,
): Promise<boolean> {
  write.outcome = (await attempt(context, name, send)).outcome;
  write.endMs = performance.now();
  return write.outcome === 'ok';
}

/** Records a read, which `send` performs. By default it must reflect all earlier writes. */
export async function recordRead(
  context: Context,
  name: string,
  history: RegisterHistory,
  via: string,
  send: () => Promise<string | undefined>,
  freshAsOf = (startMs: number): number => startMs,
): Promise<void> {
  const startMs = performance.now();
  const read = await attempt(context, name, send);
  if (read.outcome !== 'ok') return;
  const times = { startMs, endMs: performance.now(), freshAsOfMs: freshAsOf(startMs) };
  history.reads.push({ via, value: read.value, ...times });
}

/** Returns a function that reads a key over a protocol. */
export function readerOf({ protocols }: Context, via: string, key: string, options?: CallOptions) {
  return async () => textOf(await protocols.call(via, { kind: 'get', key }, options));
}

/** Reports the wrong reads of each key, and then prunes its history. */
export function checkRegisters(
  { report }: Context,
  kind: string,
  histories: readonly RegisterHistory[],
): void {
  for (const history of histories) {
    const [first, ...more] = history.problems();
    if (first !== undefined)
      report.violation(kind, `${history.key}: ${first} (and ${more.length} more)`, history);
    history.prune();
  }
}
