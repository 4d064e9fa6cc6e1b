/** Final checks: all replicas converge, and no acknowledged write is missing. */
import type { Client } from '../../../src/client/index.js';
import { ABSENT, type Histories, type History, type ReadResult } from './history.js';
import { type Nodes, until, whenAnswered } from './nodes.js';
import type { Results } from './results.js';

const CONCURRENCY = 32;
const CONVERGENCE_TIMEOUT_MS = 30_000;
/** The limit on a busy machine. */
const BUSY_CONVERGENCE_TIMEOUT_MS = 60_000;

export interface ConvergenceCheck {
  readonly nodes: Nodes;
  readonly histories: Histories;
  readonly results: Results;
  /** True if the machine is otherwise idle. */
  readonly idleMachine: boolean;
  /** The nodes that must hold every key. Default: all running nodes. */
  readonly owners?: readonly number[];
  /** Start of the convergence timeout, from `performance.now`. Default: now. */
  readonly sinceMs?: number;
  /** Overrides the timeout for convergence. */
  readonly timeoutMs?: number;
}

async function forEachConcurrently<T>(
  items: readonly T[],
  work: (item: T) => Promise<void>,
): Promise<void> {
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < items.length) await work(items[next++] as T);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
}

/** Waits until all replicas agree on every key, then checks the values against the history. */
export async function checkConvergence(check: ConvergenceCheck): Promise<void> {
  const { nodes, histories, results, idleMachine } = check;
  const limitMs =
    check.timeoutMs ?? (idleMachine ? CONVERGENCE_TIMEOUT_MS : BUSY_CONVERGENCE_TIMEOUT_MS);
  const { owners = nodes.running, sinceMs = performance.now() } = check;
  const all = histories.acknowledged;
  let differing: readonly History[] = all;
  const found = new Map<History, ReadResult>();
  const hasConverged = async (): Promise<boolean> => {
    const still: History[] = [];
    await forEachConcurrently(differing, async (history) => {
      const held = await Promise.all(owners.map((n) => tryReadLocal(nodes, n, history.key)));
      const [first = ABSENT] = held;
      found.set(history, first);
      if (held.some((copy) => copy?.version !== first.version)) still.push(history);
    });
    differing = still;
    return still.length === 0;
  };
  try {
    await until('all replicas converge', hasConverged, sinceMs + limitMs - performance.now());
    results.measurements.convergedMs = Math.round(performance.now() - sinceMs);
  } catch {
    results.problems.push(`replicas still differ in ${differing.length} keys after ${limitMs} ms`);
  }
  for (const history of all) checkKey(check, history, found.get(history) ?? ABSENT);
}

/** Returns undefined if the node does not respond; the caller retries. */
async function tryReadLocal(nodes: Nodes, n: number, key: string): Promise<ReadResult | undefined> {
  return nodes.readLocal(n, key).catch(() => undefined);
}

function checkKey({ results }: ConvergenceCheck, history: History, found: ReadResult): void {
  const verdict = history.checkFinal(found);
  if (verdict.kind === 'ok') return;
  if (verdict.kind === 'phantom') {
    results.problems.push(
      `${history.key} after convergence: ${history.explainPhantom(found.value)}`,
    );
    return;
  }
  results[verdict.kind]++;
}

/** Checks that quorum reads see every write acknowledged at `quorum`. */
export async function checkQuorumReads(
  client: Client,
  { histories, results }: Pick<ConvergenceCheck, 'histories' | 'results'>,
): Promise<void> {
  const keys = histories.acknowledged.filter(({ quorumVersion }) => quorumVersion > 0n);
  await forEachConcurrently(keys, async (history) => {
    const options = { level: 'quorum', timeoutMs: 20_000 } as const;
    // A stalled node can leave the others without a quorum for a while.
    const found = await whenAnswered(() => client.getWithMeta<string>(history.key, options));
    const minVersion = history.quorumVersion;
    const seen = { version: found?.version ?? 0n, value: found?.value };
    const verdict = history.checkRead(seen, minVersion);
    if (verdict === 'phantom') {
      results.problems.push(`${history.key} at quorum: ${history.explainPhantom(seen.value)}`);
    }
    if (verdict === 'stale') results[seen.value === undefined ? 'lost' : 'stale']++;
  });
}
