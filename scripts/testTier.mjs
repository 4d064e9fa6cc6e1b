/**
 * Runs the tests of the tier in `TIER`, `ci` or `nightly`:
 *
 *   npm run test:ci -- [VITEST FLAGS]
 *
 * Tests with real processes mostly wait, for elections, timeouts and restarts. The others only
 * compute. So the two kinds run side by side, and the second at a lower priority: it fills the idle
 * time of the first without delaying its nodes.
 *
 * The nightly tier then runs `npm run test:adapters`, which in CI is a step of its own.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants, setPriority } from 'node:os';
import { fileURLToPath } from 'node:url';

const WAITING = {
  ci: ['e2e', 'slow', 'slow-unit'],
  nightly: ['e2e', 'ansible-monitoring', 'smoke', 'model', 'isolated', 'unit'],
};
const COMPUTING = ['sim', 'stress'];

const vitest = (projects, workers) => [
  ...['node_modules/vitest/vitest.mjs', 'run', `--maxWorkers=${workers}`],
  ...projects.map((name) => `--project=${name}`),
];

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
  run(vitest(waiting, 3)),
  run(vitest(COMPUTING, 2), constants.priority.PRIORITY_BELOW_NORMAL),
]);
if (process.env.TIER === 'nightly') passed.push(await run(['scripts/testAdapters.mjs']));
process.exitCode = passed.every(Boolean) ? 0 : 1;
