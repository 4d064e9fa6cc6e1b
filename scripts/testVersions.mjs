/**
 * Runs the end-to-end smoke tests on every supported version of Node:
 *
 *   npm run test:versions -- [VITEST FLAGS]
 *   NODE_VERSIONS='24 26' npm run test:versions
 *
 * The tests, the client and the nodes all run on that version, and the nodes with two I/O threads,
 * which `test/e2e/support/server.ts` verifies. `TIER=nightly` adds the protocol suites in full.
 * `SKIP_RUNNING_VERSION=1` leaves out the version that runs this script.
 * Other versions than the running one come from conda-forge, and stay in node_modules/.cache.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const SUPPORTED = ['20', '22', '24', '26'];
const NIGHTLY_SUITES = ['node-protocol', 'node-lifecycle', 'http', 'malformed-frames'];

const root = fileURLToPath(new URL('..', import.meta.url));

function fail(message) {
  process.stderr.write(`test:versions: ${message}\n`);
  process.exit(2);
}

function isVersion(node, major) {
  const { stdout } = spawnSync(node, ['--version'], { encoding: 'utf8' });
  return stdout?.startsWith(`v${major}.`) === true;
}

/** Returns the path of a `node` of that major version, which it installs if necessary. */
function findNode(major) {
  if (isVersion(process.execPath, major)) return process.execPath;
  const prefix = join(root, 'node_modules', '.cache', `nodejs-${major}`);
  const node = join(prefix, 'bin', 'node');
  if (existsSync(node) && isVersion(node, major)) return node;
  const flags = ['--yes', '--quiet', '--override-channels', '--channel', 'conda-forge'];
  const args = ['create', ...flags, '--prefix', prefix, `nodejs=${major}`];
  if (spawnSync('micromamba', args, { stdio: 'inherit' }).error !== undefined) {
    fail(
      `installing Node ${major} needs micromamba on the PATH (https://mamba.readthedocs.io). ` +
        `Alternatively, unpack a release of Node ${major} into ${prefix}`,
    );
  }
  if (!isVersion(node, major)) fail(`micromamba did not install Node ${major} into ${prefix}`);
  return node;
}

/** Returns whether the tests passed. */
function runTests(major, node, tier, selection) {
  process.stdout.write(`\n== Node ${major}, ${tier}: ${node}\n`);
  const env = {
    ...process.env,
    PATH: `${dirname(node)}${delimiter}${process.env.PATH}`,
    TIER: tier,
    TEST_THREADS: '2',
    RESULTS_PREFIX: `Node ${major}: `,
  };
  const args = ['node_modules/vitest/vitest.mjs', 'run', ...selection, ...process.argv.slice(2)];
  return spawnSync(node, args, { cwd: root, env, stdio: 'inherit' }).status === 0;
}

function testVersion(major, node) {
  const passed = runTests(major, node, 'quick', ['--project', 'smoke']);
  if (process.env.TIER !== 'nightly') return passed;
  const files = NIGHTLY_SUITES.map((suite) => `test/e2e/${suite}.test.ts`);
  return runTests(major, node, 'nightly', files) && passed;
}

const majors = process.env.NODE_VERSIONS?.match(/[^\s,]+/g) ?? SUPPORTED;
const unknown = majors.find((major) => !SUPPORTED.includes(major));
if (unknown !== undefined) fail(`NODE_VERSIONS takes ${SUPPORTED.join(', ')}, not ${unknown}`);
const skipped = process.env.SKIP_RUNNING_VERSION === '1' && process.versions.node.split('.')[0];
const nodes = majors.filter((major) => major !== skipped).map((major) => [major, findNode(major)]);
const failed = nodes.filter(([major, node]) => !testVersion(major, node)).map(([major]) => major);
if (failed.length > 0) {
  process.stderr.write(`test:versions: tests failed on Node ${failed.join(', ')}\n`);
  process.exitCode = 1;
}
