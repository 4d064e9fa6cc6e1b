/**
 * Runs the end-to-end smoke tests on every supported version of Node:
 *
 *   npm run test:versions -- [VITEST FLAGS]
 *   NODE_VERSIONS='24 26' npm run test:versions
 *
 * The tests, the client and the nodes all run on that version, and the nodes with two I/O threads,
 * which `test/e2e/support/server.ts` verifies. `TIER=nightly` adds the protocol suites in full.
 * `TIER=ci` runs only the oldest and the newest version, apart from the one that runs this script,
 * because `npm test` has covered that.
 */
import { spawnSync } from 'node:child_process';
import { delimiter, dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findNode } from './findNode.mjs';

const SUPPORTED = ['20', '22', '24', '26'];
const NIGHTLY_SUITES = ['node-protocol', 'node-lifecycle', 'http', 'malformed-frames'];

const root = fileURLToPath(new URL('..', import.meta.url));

function fail(message) {
  process.stderr.write(`test:versions: ${message}\n`);
  process.exit(2);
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

const running = process.versions.node.split('.')[0];
const inCi = [SUPPORTED[0], SUPPORTED.at(-1)].filter((major) => major !== running);
const majors =
  process.env.NODE_VERSIONS?.match(/[^\s,]+/g) ?? (process.env.TIER === 'ci' ? inCi : SUPPORTED);
const unknown = majors.find((major) => !SUPPORTED.includes(major));
if (unknown !== undefined) fail(`NODE_VERSIONS takes ${SUPPORTED.join(', ')}, not ${unknown}`);
const nodes = majors.map((major) => [major, findNode(major, fail)]);
const failed = nodes.filter(([major, node]) => !testVersion(major, node)).map(([major]) => major);
if (failed.length > 0) {
  process.stderr.write(`test:versions: tests failed on Node ${failed.join(', ')}\n`);
  process.exitCode = 1;
}
