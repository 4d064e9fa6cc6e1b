/**
 * The cost of monitoring: server CPU per operation with an open console and without. Counting and
 * sampling are always on, so their cost shows only against a `--baseline` from before them.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { baselineAt, ORLOP } from '../lib/binaries.js';
import { medianRatio, type Row } from '../lib/report.js';
import type { Settings } from '../lib/settings.js';
import { cpuUsOf, type LoadResult, loadTable, measure, rowOf, withTargets } from './loadTest.js';
import { DEPTH_1, DEPTH_64, UNBATCHED_64 } from './scenarios.js';

const SETS_64 = { ...DEPTH_64, name: 'depth 64, SET', setShare: 1 };
const SCENARIOS = [DEPTH_1, DEPTH_64, SETS_64, UNBATCHED_64];
const POLL_MS = 2000;
const WATCHED = { ...ORLOP, name: 'Orlop with a console' };
const TOPICS = ['hotkeys', 'bigkeys', 'slowlog', 'clients', 'logs'];

/** Polls more than any one page of the console does: the overview and all diagnostics. */
async function pollUntil(signal: AbortSignal, port: number): Promise<void> {
  while (!signal.aborted) {
    const paths = [
      '/cache/cluster/status',
      `/v1/diagnostics/history?since=${Date.now() - POLL_MS}`,
      ...TOPICS.map((topic) => `/v1/diagnostics/${topic}`),
    ];
    for (const path of paths) {
      const reply = await fetch(`http://127.0.0.1:${port}${path}`);
      const text = await reply.text();
      if (!reply.ok) throw new Error(`${path} responded with ${reply.status}: ${text}`);
    }
    await wait(POLL_MS);
  }
}

function printRatios(results: readonly LoadResult[], { print }: Settings): void {
  for (const scenario of SCENARIOS) {
    const [watched, closed, ...baselines] = results.filter((it) => it.scenario === scenario);
    for (const [one, other] of [[watched, closed], ...baselines.map((it) => [closed, it])]) {
      if (one === undefined || other === undefined) continue;
      const ratio = medianRatio(one.rounds.map(cpuUsOf), other.rounds.map(cpuUsOf));
      const names = `${one.binary.name} / ${other.binary.name}`;
      print(`CPU per operation, ${scenario.name}, ${names}: ${ratio.toFixed(3)}`);
    }
  }
}

export async function benchConsole(settings: Settings): Promise<Row[]> {
  const binaries = [WATCHED, ORLOP, ...settings.baseline.map(baselineAt)];
  const results = await withTargets(binaries, settings, async (targets) => {
    const order = SCENARIOS.flatMap((one) => targets.map((target) => [target, one] as const));
    const done = new AbortController();
    const [measured] = await Promise.all([
      measure(targets, settings, order).finally(() => done.abort()),
      pollUntil(done.signal, targets[0]?.server.port ?? 0),
    ]);
    return measured;
  });
  settings.print(loadTable(results));
  printRatios(results, settings);
  return results.map((result) => {
    const state = result.binary === WATCHED ? 'open' : 'closed';
    return { ...rowOf(result), scenario: `console ${state} ${result.scenario.name}` };
  });
}
