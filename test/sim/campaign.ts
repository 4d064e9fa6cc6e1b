/**
 * `npm run sim:campaign -- [--from S] [--count N] [--scenario NAME]`: many seeds, for hours, in one
 * process. Each seed draws its scenario, unless one is named. Says every minute how far it is,
 * names each seed that shows something and goes on. One seed in a hundred is run twice, and has to
 * have the same trace. Ends with 1 when anything was wrong.
 */
import { parseArgs } from 'node:util';
import { seededRandom } from '../../src/base/random.js';
import { faultsOf } from './report.js';
import { scenarioNamed } from './scenarios.js';
import { freeWorlds } from './world.js';

const TWICE = 100;
const MINUTE_MS = 60_000;
/** Of twenty seeds. Those of the first two are quick: together they get about half of the time. */
const SHARES = { membership: 8, council: 8, moving: 1, replication: 1, leading: 1, stale: 1 };
const LOTS = Object.entries(SHARES).flatMap(([name, share]) => Array<string>(share).fill(name));

const { values } = parseArgs({
  options: {
    from: { type: 'string', default: '1' },
    count: { type: 'string', default: '20000' },
    scenario: { type: 'string' },
  },
});

const first = Number(values.from);
const end = first + Number(values.count);
const runs = new Map<string, number>();
let [saidMs, acked, wrong] = [0, 0, 0];

function tell(seed: number): void {
  saidMs = performance.now();
  const each = [...runs].map(([name, count]) => `${count} ${name}`).join(', ');
  const minutes = Math.round(saidMs / MINUTE_MS);
  console.log(`${minutes} min: up to ${seed} (${each}), ${acked} acknowledged, ${wrong} wrong`);
}

function scenarioOf(seed: number): string {
  return values.scenario ?? LOTS[seededRandom(~seed).below(LOTS.length)] ?? '';
}

function problemsOf(name: string, seed: number): string[] {
  const run = scenarioNamed(name);
  runs.set(name, (runs.get(name) ?? 0) + 1);
  try {
    const report = run(seed);
    acked += report.acked;
    const differs = seed % TWICE === 0 && run(seed).hash !== report.hash;
    return [...faultsOf(report), ...(differs ? ['another trace'] : [])];
  } catch (error) {
    return [String(error)];
  }
}

for (let seed = first; seed < end; seed++) {
  const name = scenarioOf(seed);
  const problems = problemsOf(name, seed);
  if (problems.length > 0) {
    wrong++;
    console.log([`npm run sim -- --scenario ${name} --seed ${seed}`, ...problems].join('\n  '));
  }
  if (seed === end - 1 || performance.now() - saidMs >= MINUTE_MS) tell(seed);
  await freeWorlds();
}
process.exitCode = wrong === 0 ? 0 : 1;
