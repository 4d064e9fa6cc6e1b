/**
 * Times `get` and `set` of the in-process cache, against other builds and `lru-cache`, with
 * 100-byte strings and 100,000 keys. The caches alternate within each round. It also times two
 * parts of those calls alone: the conversion of the key, and that of the value. Then it
 * compares the two caches with objects of 700 bytes.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { pathToFileURL } from 'node:url';
import { baselineAt } from '../lib/binaries.js';
import { cpuRow, median, medianRatio, type Row, table } from '../lib/report.js';
import type { Settings } from '../lib/settings.js';
import type { Measurement } from './contender.js';

const SCENARIOS = [
  { command: 'set', order: 'sequential' },
  { command: 'get', order: 'sequential' },
  { command: 'set', order: 'random' },
  { command: 'get', order: 'random' },
] as const;

interface Contender {
  readonly system: string;
  readonly name: string;
  readonly child: ChildProcess;
  /** Nanoseconds per call, by scenario and round. */
  readonly timesNs: readonly number[][];
}

/** Resolves to a child's next message. Rejects if it exits first, as it does on a wrong result. */
function nextMessage({ child, name }: Contender): Promise<number> {
  return new Promise((resolve, reject) => {
    const onExit = (): void => reject(new Error(`the process that measures ${name} failed`));
    child.once('exit', onExit).once('message', (ns) => {
      child.off('exit', onExit);
      resolve(ns as number);
    });
  });
}

function start(system: string, name: string, ...args: string[]): Contender {
  const child = fork(new URL('./contender.js', import.meta.url), args);
  return { system, name, child, timesNs: SCENARIOS.map(() => []) };
}

async function measureAll(contenders: readonly Contender[], settings: Settings): Promise<void> {
  await Promise.all(contenders.map(nextMessage));
  // A round's measured time is divided among the scenarios.
  const measuredMs = settings.measuredMs / SCENARIOS.length;
  for (let round = 0; round < settings.rounds; round++) {
    for (const [index, scenario] of SCENARIOS.entries()) {
      for (const contender of contenders) {
        contender.child.send({ ...scenario, measuredMs } satisfies Measurement);
        contender.timesNs[index]?.push(await nextMessage(contender));
      }
    }
  }
}

function ratioTable(ours: Contender, other: Contender): string {
  const lines = SCENARIOS.map(({ command, order }, index) => {
    const [ourNs = [], theirNs = []] = [ours.timesNs[index], other.timesNs[index]];
    const ratio = medianRatio(ourNs, theirNs);
    return [
      `${command}, ${order} keys`,
      median(ourNs).toFixed(0),
      median(theirNs).toFixed(0),
      ratio.toFixed(2),
    ];
  });
  return table(['CPU ns per call', ours.name, other.name, 'ratio'], lines);
}

/** Compares the in-process cache with that of each baseline build, and with `lru-cache`. */
export async function benchEmbedded(settings: Settings): Promise<Row[]> {
  const baselines = settings.baseline.map(baselineAt);
  const source = new URL('../../src/embedded/index.js', import.meta.url).href;
  const ours = start('orlop', 'Orlop', source);
  const others = baselines.map(({ id, name, path = '' }) =>
    start(id, name, new URL('./embedded/index.js', pathToFileURL(path)).href),
  );
  others.push(start('lru-cache', 'lru-cache', 'lru-cache'));
  const parts = [start('', 'its key', 'key'), start('', 'its value', 'value')];
  const contenders = [ours, ...others];
  const objects = [
    start('', 'Orlop, objects', source, 'objects'),
    start('', 'lru-cache, objects', 'lru-cache', 'objects'),
  ] as const;
  const all = [...contenders, ...parts, ...objects];
  try {
    await measureAll(all, settings);
  } finally {
    for (const { child } of all) child.kill();
  }
  for (const other of [...others, ...parts]) settings.print(ratioTable(ours, other));
  settings.print(ratioTable(...objects));
  return contenders.flatMap(({ system, name, timesNs }) =>
    SCENARIOS.map(({ command, order }, index) => ({
      ...cpuRow(system, `embedded ${command} ${order}`, median(timesNs[index] ?? [])),
      server: name,
    })),
  );
}
