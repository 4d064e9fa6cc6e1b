/**
 * Runs the tests of the tier in `TIER`, `ci` or `nightly`:
 *
 *   npm run test:ci -- [VITEST FLAGS]
 *
 * Tests with real processes mostly wait, for elections, timeouts and restarts. The others only
 * compute. So the two kinds run side by side, and the second at a lower priority: it fills the idle
 * time of the first without delaying its nodes.
 *
 * At nightly size the fault suites run one at a time. Side by side, they starve each other's nodes
 * on two cores, until requests time out and running members are declared dead.
 *
 * The nightly tier then runs `npm run test:adapters`, which in CI is a step of its own.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants, setPriority } from 'node:os';
import { fileURLToPath } from 'node:url';

const vitest = (projects, workers) => [
  ...['node_modules/vitest/vitest.mjs', 'run', `--maxWorkers=${workers}`],
  ...projects.map((name) => `--project=${name}`),
];

const QUICK = ['smoke', 'model', 'isolated', 'unit'];
const WAITING = {
  ci: [vitest(['faults', 'e2e', 'slow', 'slow-unit'], 3)],
  nightly: [vitest(['faults'], 1), vitest(['e2e', 'ansible-monitoring', ...QUICK], 2)],
};
const COMPUTING = vitest(['sim', 'stress'], 2);

/** Resolves to whether the tests passed. */
async function run(command, priority) {
  // A file named on the command line belongs to only one of the runs.
  const args = [...command, '--passWithNoTests', ...process.argv.slice(2)];
  const cwd = fileURLToPath(new URL('..', import.meta.url));
  const child = spawn(process.execPath, args, { cwd, stdio: ['ignore', 'inherit', 'inherit'] });
  if (priority !== undefined) setPriority(child.pid, priority);
  const [code] = await once(child, 'exit');
  return code === 0;
}

const waiting = WAITING[process.env.TIER];
if (waiting === undefined) throw new RangeError('TIER must be ci or nightly');
const passed = await Promise.all([
  ...waiting.map((command) => run(command)),
  run(COMPUTING, constants.priority.PRIORITY_BELOW_NORMAL),
]);
if (process.env.TIER === 'nightly') passed.push(await run(['scripts/testAdapters.mjs']));
process.exitCode = passed.every(Boolean) ? 0 : 1;
