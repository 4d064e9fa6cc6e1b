/**
 * `npm run sim -- --seed S --json` runs simulator seeds. Exits with 0 if all pass, 1 if one fails,
 * and 2 for an unknown planted bug.
 *
 *   --seed S         the first seed (default: 1, or the planted bug's starting seed)
 *   --seeds N        number of consecutive seeds (default: 1)
 *   --scenario NAME  membership, consensus, rebalance, replication, stale, combined, bootstrap,
 *                    edits, siblings, relay, handover, crash, sending, kills, queue, damage, full,
 *                    raft, strong, strong-cases or operator (default: replication, or the planted
 *                    bug's)
 *   --planted NAME   plant a known bug; `--planted list` lists them
 *   --once           skip the second run that checks determinism
 *   --json           print one line of JSON per seed
 */
import { register } from 'node:module';
import { parseArgs } from 'node:util';
import { VIOLATIONS_FILE_ENV } from '../../src/base/invariant.js';
import { recordViolations } from '../support/violations.js';
import { isInCore, PLANTED, patchesOf } from './planted.js';
import { compileCore } from './plantedCore.js';
import type { Report } from './report.js';

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string', default: '1' },
    scenario: { type: 'string' },
    planted: { type: 'string' },
    once: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
  },
});

async function plant(name: string): Promise<boolean> {
  const bug = PLANTED[name];
  if (bug === undefined) {
    for (const [known, { description }] of Object.entries(PLANTED))
      console.log(`${known}: ${description}`);
    return false;
  }
  const data = isInCore(bug) ? [await compileCore(bug)] : patchesOf(bug);
  register('./plantedHooks.js', { parentURL: import.meta.url, data });
  return true;
}

function print(scenario: string, report: Report, problems: readonly string[]): void {
  if (values.json) console.log(JSON.stringify({ ...report, problems }));
  else {
    const { seed, nodes, acked, hash } = report;
    console.log(`seed ${seed}: ${nodes} nodes, ${acked} acknowledged, trace ${hash}`);
    for (const problem of problems) console.log(`  ${problem}`);
    const planted = values.planted === undefined ? '' : ` --planted ${values.planted}`;
    const command = `npm run sim -- --scenario ${scenario} --seed ${seed}${planted}`;
    if (problems.length > 0) console.log(`  again: ${command}`);
  }
}

/** Runs seeds until one fails. Returns true if all pass. */
async function runAll(): Promise<boolean> {
  // Import late, so that the bug is planted before its file is loaded.
  const { getScenario } = await import('./scenarios.js');
  const { problemsOf } = await import('./report.js');
  const { freeWorlds } = await import('./world.js');
  const planted = PLANTED[values.planted ?? ''];
  const scenario =
    values.scenario ?? (planted ? (planted.scenario ?? 'membership') : 'replication');
  const run = getScenario(scenario);
  const first = Number(values.seed ?? planted?.from ?? 1);
  for (let seed = first; seed < first + Number(values.seeds); seed++) {
    const report = await run(seed);
    // Only a violated invariant detects a planted bug; a seed with too little coverage does not.
    const problems = values.planted === undefined ? problemsOf(report) : [...report.violations];
    const rerun = values.once || problems.length > 0 ? report : await run(seed);
    if (rerun.hash !== report.hash)
      problems.push(`a second run has a different trace: ${rerun.hash}`);
    print(scenario, report, problems);
    if (problems.length > 0) return false;
    await freeWorlds();
  }
  return true;
}

// A planted bug tests the scenario's own checks, so `invariant()` must not end the run before them.
if (values.planted === undefined) recordViolations();
else delete process.env[VIOLATIONS_FILE_ENV];

if (values.planted !== undefined && !(await plant(values.planted))) process.exitCode = 2;
else process.exitCode = (await runAll()) ? 0 : 1;
