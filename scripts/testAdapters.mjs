/**
 * Installs the frameworks of `test/compat/adapters`, and runs the adapters inside them:
 *
 *   node scripts/testAdapters.mjs [VITEST FLAGS]
 */
import { spawnSync } from 'node:child_process';
import { delimiter, dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findNode } from './findNode.mjs';

const FOLDER = 'test/compat/adapters';

function fail(message) {
  process.stderr.write(`testAdapters: ${message}\n`);
  process.exit(2);
}

// Keyv 6 needs Node 22.19.
const [major, minor] = process.versions.node.split('.').map(Number);
const node = major > 22 || (major === 22 && minor >= 19) ? process.execPath : findNode('22', fail);

function run(command, ...args) {
  const cwd = fileURLToPath(new URL('..', import.meta.url));
  const env = { ...process.env, PATH: `${dirname(node)}${delimiter}${process.env.PATH}` };
  const { status, error } = spawnSync(command, args, { cwd, env, stdio: 'inherit' });
  if (error !== undefined) fail(error.message);
  if (status !== 0) process.exit(status ?? 1);
}

const install = ['ci', '--prefix', FOLDER, '--ignore-scripts', '--prefer-offline', '--no-audit'];
if (process.env.TEST_SET === 'ci') {
  // The devDependencies are the large frameworks, whose tests are nightly.
  run('npm', ...install, '--omit=dev');
} else {
  run('npm', ...install);
  run(node, 'scripts/build.mjs', 'declarations');
  run('npm', 'run', 'tsc', '--', '-p', FOLDER);
}
const vitest = ['node_modules/vitest/vitest.mjs', 'run', FOLDER];
run(node, ...vitest, ...process.argv.slice(2));
