/**
 * Kills a node at each system call in turn while its log is written, compacted and backed up, with
 * and without a disk tier. After a restart, every key must hold its acknowledged value.
 */
import { rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { messageOf } from '../../../../src/base/errors.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { Exit, TestServer } from '../../../e2e/support/server.js';
import {
  type CompactionWorkload,
  type FinalStats,
  runCompactionWorkload,
} from '../compactionWorkload.js';
import { IN_MEMORY, startNode, withFolder } from '../node.js';
import { emptyResults, KeyOracle, type Results, recordFailure } from '../oracle.js';
import { type Call, callsIn, injecting, tracing } from '../strace.js';
import { checkKeys, noLoss } from './kill.js';
import { pidOf, repeatableCalls, retryUntilFired, sampleEvenly } from './syscallFaults.js';

/**
 * Attempts to trigger each fault. Group commit depends on timing, so the last sync of a file can
 * occur in both tracing runs but in few others.
 */
const TRIES = 40;

/** The log is limited to three 1 MiB files, and reaches that at the end of the burst. */
const PLAIN: CompactionWorkload = {
  flags: [],
  keys: 6,
  lists: 1,
  valueBytes: 120_000,
  single: 22,
  burst: 8,
  duringBackup: 6,
};

/**
 * Half of the values do not fit in memory. The log is limited to 90 % of the tier plus 2.5 times
 * the data in memory: between 27 and 35 MB.
 */
const TIERED: CompactionWorkload = {
  flags: ['--tier', 'ssd:16mb', '--memory', '8mb'],
  keys: 60,
  // A list that is evicted soon after an edit is absent.
  lists: 0,
  valueBytes: 200_000,
  single: 120,
  burst: 60,
  duringBackup: 6,
};

export interface CompactionKillOptions {
  readonly seed: number;
  /** The maximum number of injection points, sampled at random. */
  readonly points: number;
  readonly tier: boolean;
}

export function killWhileCompacting({
  seed,
  points,
  tier,
}: CompactionKillOptions): Promise<Results> {
  const results = emptyResults();
  const workload = tier ? TIERED : PLAIN;
  return withFolder(async (root) => {
    const calls = await repeatableCalls(() => callsOf(root, workload, results));
    for (const call of sampleEvenly(calls, points, seededRandom(seed))) {
      await tryPoint(root, workload, call, results);
    }
    return results;
  }, IN_MEMORY);
}

const keysOf = ({ keys, lists }: CompactionWorkload): KeyOracle[] =>
  Array.from(
    { length: keys + lists },
    (_, n) => new KeyOracle(`${n < keys ? 'key' : 'list'} ${n}`),
  );

/** Traces a fault-free run and checks that it exercised the features under test. */
async function callsOf(
  root: string,
  workload: CompactionWorkload,
  results: Results,
): Promise<readonly Call[]> {
  const folder = join(root, 'log');
  const file = join(root, 'calls');
  const { stats } = await run(folder, workload, keysOf(workload), results, tracing(file));
  if (stats === undefined) throw new Error('the node died without an injected fault');
  if (workload === TIERED && stats.tierHits === 0)
    throw new Error('no value was read from the disk tier');
  return callsIn(file, folder);
}

/** `stats` is undefined if the node died during the workload. */
interface RunResult {
  readonly stats: FinalStats | undefined;
  readonly exit: Exit;
}

/** Runs the workload on an empty data directory. */
async function run(
  folder: string,
  workload: CompactionWorkload,
  keys: readonly KeyOracle[],
  results: Results,
  wrapper: readonly string[],
): Promise<RunResult> {
  rmSync(folder, { recursive: true, force: true });
  let server: TestServer;
  try {
    server = await startNode({ folder, fsync: 'always', wrapper, flags: workload.flags });
  } catch (error) {
    if (!/the node exited with SIGKILL/.test(messageOf(error))) throw error;
    return { stats: undefined, exit: { code: null, signal: 'SIGKILL' } };
  }
  const pid = await pidOf(server).catch(() => undefined);
  const stats = await runCompactionWorkload(server, workload, keys, results);
  if (stats !== undefined && pid !== undefined) process.kill(pid, 'SIGTERM');
  return { stats, exit: await server.exited };
}

async function tryPoint(
  root: string,
  workload: CompactionWorkload,
  call: Call,
  results: Results,
): Promise<void> {
  const before = results.problems.length;
  const folder = join(root, 'log');
  const wrapper = injecting({ ...call, action: 'signal=KILL' }, `${folder}.calls`);
  try {
    const keys = await retryUntilFired(
      TRIES,
      results,
      () => keysOf(workload),
      async (fresh) =>
        (await run(folder, workload, fresh, results, wrapper)).exit.signal === 'SIGKILL',
    );
    const server = await startNode({ folder, fsync: 'always', flags: workload.flags });
    await checkKeys(server, keys, results, noLoss());
    await server.stop('SIGKILL');
  } catch (error) {
    recordFailure(results, messageOf(error));
  }
  for (let n = before; n < results.problems.length; n++) {
    const { call: name, path, when } = call;
    results.problems[n] = `${name} ${when} to ${basename(path)}: ${results.problems[n]}`;
  }
}
