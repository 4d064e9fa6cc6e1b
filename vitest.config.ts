import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { defineConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { tier } from './test/support/tier.js';

// A test's folder says what it needs, and so to which project it belongs:
//
//   npm run check          tidy
//   npm test               unit, isolated, model, smoke, without their `SLOW` tests
//   npm run test:ci        slow and slow-unit (those tests), e2e, faults, sim, stress
//   npm run test:nightly   unit, isolated, model, smoke, e2e, faults, sim, stress,
//                          ansible-monitoring, adapters
//   npm run test:versions  smoke, on other versions of Node
//   npm run test:compat    compat
//   npm run test:adapters  adapters
//   npm run test:deploy    deploy, deploy-static (the second also runs in .ci/run)
//
// How much a test tries in each tier is set in the test, with `byTier` of test/support/tier.ts.

/** Test files by their names under `folder`. One that was renamed must not drop out unnoticed. */
function filesIn(folder: string, ...names: string[]): string[] {
  return names.map((name) => {
    const path = `${folder}/${name}.test.ts`;
    if (!existsSync(new URL(path, import.meta.url))) throw new Error(`${path} does not exist`);
    return path;
  });
}

/**
 * Unit tests share a process, because one per file would spend a third of their time on imports.
 * These need their own: they measure its memory, or change its modules or flags.
 */
const ISOLATED = filesIn(
  'test/unit',
  'cluster/replication/hints/hintBuffer',
  'embedded/cache',
  'node/garbagePacer',
  'persistence/backup/backup',
  'persistence/disk/encryption',
  'persistence/tier/recordReader',
  'protocol/text',
  'server/backup/memory',
  'sockets/frameFastPath',
  'store/hugePages',
);

/** One quick file for each end-to-end path. They need nothing but Node. */
const SMOKE = filesIn(
  'test/e2e',
  'cli',
  'client',
  'http',
  'io-threads',
  'node-protocol',
  'rpc',
  'strong-client',
  'durable/log-restart',
  'durable/backup',
  'durable/replication',
);

const REAL_PROCESSES = ['test/{e2e,monitoring}/**/*.test.ts', 'test/compat/*.test.ts'];
const TAGS = [{ name: 'slow', description: 'left out of npm test', skip: tier === 'quick' }];

/** Nightly tests do many times the work, so the timeouts of the other tiers are too short. */
const TIMEOUT_FACTOR = tier === 'nightly' ? 4 : 1;

function project(name: string, baseTimeoutMs: number, include: string[], exclude: string[] = []) {
  const timeoutMs = baseTimeoutMs * TIMEOUT_FACTOR;
  const pool = 'forks' as const;
  // The simulator's files share a process too, so that its code is loaded and optimized once.
  const isolate = !['unit', 'slow-unit', 'sim'].includes(name);
  const timeouts = { testTimeout: timeoutMs, hookTimeout: timeoutMs };
  // A poll gives up before its test does, so that the failure shows the last value.
  // Most polls are requests to a node, which cost both processes milliseconds.
  const interval = name === 'unit' ? 50 : 100;
  const expect = { poll: { timeout: Math.min(timeoutMs / 2, 120_000), interval } };
  const setupFiles = ['test/support/failOnViolations.ts'];
  return {
    test: { name, include, exclude, pool, isolate, expect, setupFiles, tags: TAGS, ...timeouts },
  };
}

/** Only the `SLOW` tests, so that CI need not run the rest of their files a second time. */
function slowProjects() {
  const inFolder = (folder: string): string[] =>
    readdirSync(new URL(folder, import.meta.url), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.test.ts'))
      .map((name) => `${folder}/${name}`);
  const files = [...inFolder('test/unit'), ...inFolder('test/model'), ...SMOKE].filter((path) =>
    /\bSLOW\b/.test(readFileSync(new URL(path, import.meta.url), 'utf8')),
  );
  const shared = files.filter((path) => path.startsWith('test/unit') && !ISOLATED.includes(path));
  return [project('slow', 300_000, files, shared), project('slow-unit', 300_000, shared)].map(
    ({ test }) => ({ test: { ...test, tagsFilter: ['slow'] } }),
  );
}

/** Needs the packages of its own folder, which `npm run test:NAME` installs. */
function compatProject(name: string, folder: string) {
  return project(name, 300_000, [`test/compat/${folder}/*.test.ts`]);
}

const LONGEST = /\/test\/(faults\/|explorer\/explorer\.test)/;

/**
 * Starts the slowest files first, so that no worker runs alone for minutes at the end: the fault
 * suites and the explorer, and then the projects with the longest timeouts.
 */
class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ project, moduleId }: TestSpecification): number =>
      LONGEST.test(moduleId) ? Number.MAX_SAFE_INTEGER : project.config.testTimeout;
    return (await super.sort(files)).sort((a, b) => rank(b) - rank(a));
  }
}

export default defineConfig({
  test: {
    projects: [
      project('tidy', 180_000, ['test/tidy/**/*.test.ts']),
      project('unit', 60_000, ['test/unit/**/*.test.ts'], ISOLATED),
      project('isolated', 60_000, ISOLATED),
      project('model', 300_000, ['test/model/**/*.test.ts']),
      project('smoke', 300_000, SMOKE),
      ...(tier === 'ci' ? slowProjects() : []),
      project('e2e', 600_000, REAL_PROCESSES, SMOKE),
      project('faults', 600_000, ['test/faults/**/*.test.ts']),
      project('sim', 1_800_000, ['test/sim/**/*.test.ts']),
      project('stress', 1_800_000, ['test/{explorer,spin,stress}/*.test.ts']),
      compatProject('compat', 'redis'),
      compatProject('adapters', 'adapters'),
      // Needs no hosts, so the nightly tier runs it.
      project('ansible-monitoring', 600_000, ['test/ansible/monitoring.test.ts']),
      project('ansible', 900_000, ['test/ansible/playbooks.test.ts']),
      // A project of its own, because it needs new hosts, which one run of run.sh provides once.
      project('ansible-aws', 900_000, ['test/ansible/aws.test.ts']),
      project('deploy', 900_000, ['test/deploy/*.test.ts']),
      // These run while `npm run check` builds, so they must not use dist/ or build/.
      project('deploy-static', 300_000, ['test/deploy/static/*.test.ts']),
    ],
    maxWorkers: 2,
    // Otherwise each project of each run spends about ten seconds on transforming src/ again.
    experimental: { fsModuleCache: true },
    sequence: { sequencer: LongestFirst },
    coverage: { provider: 'v8', include: ['src/**'], reporter: ['text-summary', 'json-summary'] },
  },
});
