/**
 * Runs the end-to-end smoke tests on every supported version of Node, and those of the client on
 * Bun and Deno:
 *
 *   node scripts/testVersions.mjs [VITEST FLAGS]
 *   NODE_VERSIONS='24 26' node scripts/testVersions.mjs
 *
 * The tests, the client and the nodes all run on that version, and the nodes with two I/O threads,
 * which `test/e2e/support/server.ts` verifies. `TEST_SET=nightly` adds the protocol suites in full.
 * `NODE_VERSIONS` leaves out Bun and Deno.
 */
import { spawnSync } from 'node:child_process';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findNode } from './findNode.mjs';

const SUPPORTED = ['20', '22', '24', '26'];
const SUITES = ['test/smoke/', 'test/e2e/http.test.ts'];
const NIGHTLY_SUITES = [
  'smoke/nodeProtocol',
  'e2e/nodeLifecycle',
  'e2e/http',
  'e2e/malformedFrames',
];
/** Their makers' npm packages, with the arguments that run a script. */
const RUNTIMES = [
  { name: 'bun', version: '1.5.0', args: [] },
  { name: 'deno', version: '2.8.0', args: ['run', '--allow-all', '--no-lock'] },
];
const VITEST = ['node_modules/vitest/vitest.mjs', 'run'];

const root = fileURLToPath(new URL('..', import.meta.url));

function fail(message) {
  process.stderr.write(`testVersions: ${message}\n`);
  process.exit(2);
}

/** Returns whether the tests passed. */
function runTests(major, node, set, selection) {
  process.stdout.write(`\n== Node ${major} ${set}: ${node}\n`);
  const env = {
    ...process.env,
    PATH: `${dirname(node)}${delimiter}${process.env.PATH}`,
    TEST_SET: set,
    TEST_THREADS: '2',
    RESULTS_PREFIX: `Node ${major}: `,
  };
  const args = [...VITEST, ...selection, ...process.argv.slice(2)];
  return spawnSync(node, args, { cwd: root, env, stdio: 'inherit' }).status === 0;
}

function testVersion(major, node) {
  const passed = runTests(major, node, '', SUITES);
  if (process.env.TEST_SET !== 'nightly') return passed;
  const files = NIGHTLY_SUITES.map((suite) => `test/${suite}.test.ts`);
  return runTests(major, node, 'nightly', files) && passed;
}

/** Runs the tests and the client on another runtime, and the node on this Node. */
function testRuntime({ name, version, args }) {
  process.stdout.write(`\n== ${name} ${version}\n`);
  const prefix = join(root, 'node_modules', '.cache', `${name}-${version}`);
  const flags = ['--no-audit', '--no-fund', '--prefer-offline', '--prefix', prefix];
  const installed = spawnSync('npm', ['install', ...flags, `${name}@${version}`], {
    stdio: 'inherit',
  });
  if (installed.status !== 0) fail(`npm did not install ${name} ${version}`);
  const env = {
    ...process.env,
    TEST_SET: '',
    ORLOP_TEST_NODE: process.execPath,
    RESULTS_PREFIX: `${name}: `,
  };
  const selection = ['test/smoke/client.test.ts', ...process.argv.slice(2)];
  const program = join(prefix, 'node_modules', '.bin', name);
  const options = { cwd: root, env, stdio: 'inherit' };
  return spawnSync(program, [...args, ...VITEST, ...selection], options).status === 0;
}

const majors = process.env.NODE_VERSIONS?.match(/[^\s,]+/g) ?? SUPPORTED;
const unknown = majors.find((major) => !SUPPORTED.includes(major));
if (unknown !== undefined) fail(`NODE_VERSIONS takes ${SUPPORTED.join(', ')}, not ${unknown}`);
const nodes = majors.map((major) => [major, findNode(major, fail)]);
const runtimes = process.env.NODE_VERSIONS === undefined ? RUNTIMES : [];
const failed = [
  ...nodes.filter(([major, node]) => !testVersion(major, node)).map(([major]) => `Node ${major}`),
  ...runtimes.filter((runtime) => !testRuntime(runtime)).map(({ name }) => name),
];
if (failed.length > 0) {
  process.stderr.write(`testVersions: tests failed on ${failed.join(', ')}\n`);
  process.exitCode = 1;
}
