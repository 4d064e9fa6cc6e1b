import { existsSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { hasAllVariants, tier } from './test/support/tier.js';
import { VARIANT_FILES } from './test/variants.js';

// A test's path says what it needs, and so to which project it belongs. `npm test` runs `unit` and
// `smoke`, and `.ci/run` groups the projects into parts: see docs/internals/testing.md.

/** Test files by their names under `folder`. One that was renamed must not drop out unnoticed. */
function filesIn(folder: string, ...names: string[]): string[] {
  return names.map((name) => {
    const path = `${folder}/${name}.test.ts`;
    if (!existsSync(new URL(path, import.meta.url))) throw new Error(`${path} does not exist`);
    return path;
  });
}

/** Unit tests that take about a second or more, or that not every machine can run. */
const SLOW = 'test/unit/**/*.slow.test.ts';

/** These need a process of their own: they measure its memory, or change its modules or flags. */
const ISOLATED = filesIn(
  'test/unit',
  'base/invariant',
  'cluster/replication/hints/hintBuffer',
  'embedded/cache',
  'embedded/memory',
  'node/garbagePacer',
  'persistence/backup/backup',
  'persistence/disk/encryption',
  'persistence/tier/recordReader',
  'protocol/messagePackInterruptions',
  'protocol/text',
  'server/backup/memory',
  'sockets/frameFastPath',
  'store/hugePages',
);

const PACKAGES = filesIn('test/e2e', 'clientPackage', 'npmTarball', 'package', 'serverTarball');
const LEFT_OUT = hasAllVariants ? [] : filesIn('test', ...Object.keys(VARIANT_FILES));

/** The files of these projects share a process, so that code is loaded and optimized once. */
const SHARING = ['unit', 'integration', 'sim'];

/** Nightly tests do many times the work, so the timeouts of the other tiers are too short. */
const TIMEOUT_FACTOR = tier === 'nightly' ? 4 : 1;

function project(name: string, baseTimeoutMs: number, include: string[], exclude: string[] = []) {
  const timeoutMs = baseTimeoutMs * TIMEOUT_FACTOR;
  const isolate = !SHARING.includes(name);
  const setupFiles = [
    'test/support/removeTempDirs.ts',
    'test/support/failOnViolations.ts',
    'test/support/seed.ts',
  ];
  if (isolate) setupFiles.push('test/e2e/support/logsOnFailure.ts');
  if (process.env.RESULTS !== undefined) setupFiles.push('test/support/cpuTime.ts');
  // A poll gives up before its test does, so that the failure shows the last value.
  // Most polls are requests to a node, which cost both processes milliseconds.
  const poll = { timeout: Math.min(timeoutMs / 2, 120_000), interval: isolate ? 100 : 50 };
  return {
    test: {
      name,
      include,
      exclude: [...exclude, ...LEFT_OUT],
      pool: 'forks' as const,
      isolate,
      setupFiles,
      expect: { poll },
      tags: [
        { name: 'variant', description: 'left out of a plain .ci/run', skip: !hasAllVariants },
      ],
      testTimeout: timeoutMs,
      hookTimeout: timeoutMs,
    },
  };
}

export default defineConfig({
  test: {
    projects: [
      project('tidy', 600_000, ['test/tidy/**/*.test.ts']),
      project('unit', 60_000, ['test/unit/**/*.test.ts'], [SLOW, ...ISOLATED]),
      project('smoke', 300_000, ['test/smoke/*.test.ts']),
      project('integration', 300_000, [SLOW, 'test/model/*.test.ts']),
      project('isolated', 300_000, ISOLATED),
      project('e2e', 600_000, ['test/{e2e,monitoring}/**/*.test.ts'], PACKAGES),
      project('faults', 600_000, ['test/faults/{cluster,crash}/*.test.ts']),
      project('soak', 600_000, ['test/faults/soak/*.test.ts']),
      project('sim', 1_800_000, ['test/sim/**/*.test.ts']),
      project('stress', 1_800_000, ['test/{explorer,spin,stress}/*.test.ts']),
      // These two need the packages of their folders, which `npm run test:NAME` installs.
      project('compat', 600_000, ['test/compat/*.test.ts', 'test/compat/redis/*.test.ts']),
      project('adapters', 300_000, ['test/compat/adapters/*.test.ts']),
      project('packages', 600_000, PACKAGES),
      // Unlike the next two, this needs no hosts.
      project('ansible-monitoring', 600_000, ['test/ansible/monitoring.test.ts']),
      project('ansible', 900_000, ['test/ansible/playbooks.test.ts']),
      // A project of its own, because it needs new hosts, which one run of run.sh provides once.
      project('ansible-aws', 900_000, ['test/ansible/aws.test.ts']),
      project('deploy', 900_000, ['test/deploy/*.test.ts']),
      project('deploy-static', 600_000, ['test/deploy/static/*.test.ts']),
    ],
    maxWorkers: availableParallelism(),
    // Otherwise each project of each run spends about ten seconds on transforming src/ again.
    experimental: { fsModuleCache: true },
    coverage: { provider: 'v8', include: ['src/**'], reporter: ['text-summary', 'json-summary'] },
  },
});
