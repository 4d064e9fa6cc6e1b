/**
 * Injects a fault at each file system call in turn: the first write, the second, the first sync,
 * the first rename, and so on. The node is killed at that call, or the call fails. Every run uses
 * the same workload, which covers each gap between two mutating calls. Runs start from three kinds
 * of data directory: `fresh` (none), `ended` (clean shutdown) and `torn` (killed).
 */
import { rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { messageOf } from '../../../../src/base/errors.js';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import type { TestServer } from '../../../e2e/support/server.js';
import { copyFolder, startNode, withFolder } from '../node.js';
import {
  emptyResults,
  type KeyOracle,
  type Results,
  recordFailure,
  type State,
} from '../oracle.js';
import { runWorkload, workloadKeys } from '../sequentialWorkload.js';
import { type Call, callsIn, didFail, type Injection, injecting, tracing } from '../strace.js';
import { readBack } from '../writers.js';
import { checkKeys, noLoss } from './kill.js';

/** Attempts to trigger each fault. The start of compaction depends on timing. */
const TRIES = 5;

const STAGES = ['fresh', 'ended', 'torn'] as const;

export interface SyscallOptions {
  readonly seed: number;
  /** The maximum number of injection points, sampled at random. */
  readonly points: number;
  /** strace injection actions, such as `signal=KILL` or `error=EIO`. */
  readonly faults: readonly string[];
}

/** An initial data directory and the state of the workload's keys in it. */
interface Stage {
  readonly name: string;
  /** The directory to copy, or undefined to start without one. */
  readonly template: string | undefined;
  readonly states: readonly State[];
}

interface Point extends Injection {
  readonly stage: Stage;
}

export function failAtSyscalls({ seed, points, faults }: SyscallOptions): Promise<Results> {
  const results = emptyResults();
  return withFolder(async (root) => {
    const random = seededRandom(seed);
    const all: Point[] = [];
    // Finding the points of a stage takes three starts, so a small sample needs no more stages.
    for (const name of shuffled(STAGES, random).slice(0, points))
      all.push(...(await pointsOf(root, await makeStage(root, name), faults)));
    for (const point of sampleEvenly(all, points, random)) {
      await tryPoint(root, point, results);
    }
    return results;
  });
}

/** Prepares a data directory by a clean shutdown or by a kill. */
async function makeStage(root: string, name: (typeof STAGES)[number]): Promise<Stage> {
  if (name === 'fresh') return { name, template: undefined, states: [] };
  const template = join(root, name);
  const server = await startNode({ folder: template, fsync: 'always' });
  const keys = workloadKeys();
  await runWorkload(server.url, name, keys, emptyResults());
  const states = await readBack(server.url, keys);
  await server.stop(name === 'ended' ? 'SIGTERM' : 'SIGKILL');
  return { name, template, states };
}

const folderIn = (root: string): string => join(root, 'log');

function prepareFolder(root: string, { template }: Stage): string {
  const folder = folderIn(root);
  if (template === undefined) rmSync(folder, { recursive: true, force: true });
  else copyFolder(template, folder);
  return folder;
}

/** The calls common to two runs. The others depend on timing and may not recur. */
export async function repeatableCalls(
  callsOfRun: () => Promise<readonly Call[]>,
): Promise<readonly Call[]> {
  const nameOf = ({ call, path, when }: Call): string => `${call} ${path} ${when}`;
  const first = await callsOfRun();
  const second = new Set((await callsOfRun()).map(nameOf));
  return first.filter((call) => second.has(nameOf(call)));
}

/** Every combination of a system call and a fault. */
async function pointsOf(
  root: string,
  stage: Stage,
  faults: readonly string[],
): Promise<readonly Point[]> {
  const calls = await repeatableCalls(() => callsOf(root, stage));
  return calls.flatMap((call) => faults.map((action) => ({ stage, ...call, action })));
}

async function callsOf(root: string, stage: Stage): Promise<readonly Call[]> {
  const folder = prepareFolder(root, stage);
  const file = join(root, `${stage.name}.calls`);
  const server = await startNode({ folder, fsync: 'always', wrapper: tracing(file) });
  const pid = await pidOf(server);
  await runWorkload(server.url, 'count', workloadKeys(stage.states), emptyResults());
  process.kill(pid, 'SIGKILL');
  await server.exited;
  return callsIn(file, folder);
}

/** Samples `count` calls at random, evenly across files and call types. */
export function sampleEvenly<T extends Call>(
  calls: readonly T[],
  count: number,
  random: Random,
): readonly T[] {
  if (calls.length <= count) return calls;
  const seen = new Map<string, number>();
  const ranked = shuffled(calls, random).map((call) => {
    const group = `${call.call} ${call.path}`;
    const rank = seen.get(group) ?? 0;
    seen.set(group, rank + 1);
    return { call, turn: rank };
  });
  // The sort is stable, so calls of equal rank stay shuffled.
  ranked.sort((a, b) => a.turn - b.turn);
  return ranked.slice(0, count).map(({ call }) => call);
}

function shuffled<T>(items: readonly T[], random: Random): T[] {
  const ranked = items.map((item) => ({ item, order: random.fraction() }));
  return ranked.sort((a, b) => a.order - b.order).map(({ item }) => item);
}

/** Runs the workload with one fault, then restarts the node and checks every key. */
async function tryPoint(root: string, point: Point, results: Results): Promise<void> {
  const { stage, call, path, action } = point;
  let { when } = point;
  const before = results.problems.length;
  try {
    const keys = await retryUntilFired(
      TRIES,
      results,
      () => workloadKeys(stage.states),
      (fresh, misses) => {
        // How many calls a segment gets depends on timing, so a late one may not recur.
        if (misses > 1) when = Math.ceil(when / 2);
        return runWithFault(prepareFolder(root, stage), { ...point, when }, fresh, results);
      },
    );
    const server = await startNode({ folder: folderIn(root), fsync: 'always' });
    await checkKeys(server, keys, results, noLoss());
    await server.stop('SIGKILL');
  } catch (error) {
    recordFailure(results, messageOf(error));
  }
  for (let n = before; n < results.problems.length; n++) {
    results.problems[n] =
      `${stage.name}, ${call} ${when} to ${basename(path)}, ${action}: ${results.problems[n]}`;
  }
}

/** Reruns a workload up to `tries` times until its fault fires. Returns the last run's keys. */
export async function retryUntilFired(
  tries: number,
  results: Results,
  freshKeys: () => readonly KeyOracle[],
  fires: (keys: readonly KeyOracle[], misses: number) => Promise<boolean>,
): Promise<readonly KeyOracle[]> {
  for (let misses = 0; ; misses++) {
    const keys = freshKeys();
    if (await fires(keys, misses)) results.faultsFired++;
    else if (misses + 1 < tries) continue;
    else recordFailure(results, 'the fault did not fire');
    return keys;
  }
}

/** Runs the workload with an injected fault. Returns whether the fault fired. */
async function runWithFault(
  folder: string,
  point: Point,
  keys: readonly KeyOracle[],
  results: Results,
): Promise<boolean> {
  const traceFile = `${folder}.calls`;
  const kills = point.action === 'signal=KILL';
  let server: TestServer;
  try {
    const wrapper = injecting(point, traceFile);
    // The log starts writing immediately, so it can fail before the node is ready.
    server = await startNode({ folder, fsync: 'always', wrapper, toleratedError: 'DISK_FAILED' });
  } catch (error) {
    if (/the node exited with/.test(messageOf(error))) return kills || didFail(traceFile);
    throw error;
  }
  const pid = await pidOf(server).catch(() => undefined);
  const { ended } = await runWorkload(server.url, 'fault', keys, results);
  // The node is still running unless it closed the connection.
  if (pid !== undefined && !ended) kill(pid);
  await server.exited;
  return kills ? ended : didFail(traceFile);
}

function kill(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch {
    // The process has already exited.
  }
}

/** The pid of the node itself, rather than of strace. */
export async function pidOf(server: TestServer): Promise<number> {
  const stats = await (await fetch(`${server.httpUrl}/v1/stats`)).json();
  return (stats as { readonly server: { readonly pid: number } }).server.pid;
}
