import { existsSync } from 'node:fs';
import { defineConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { tier } from './test/support/tier.js';

// Each test file belongs to exactly one project. The npm scripts choose the projects of a tier:
//
//   npm run check          tidy
//   npm test               unit, isolated, model, smoke
//   npm run test:ci        smoke, e2e, durable, sim, long
//   npm run test:versions  smoke, on each version of Node
//   npm run test:nightly   unit, isolated, model, smoke, e2e, durable, sim, long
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
  'persistence/backup/backup',
  'persistence/disk/encryption',
  'persistence/tier/recordReader',
  'protocol/text',
  'server/listeners/node/frameFastPath',
  'server/listeners/uwsExchange',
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

/** The part of test/e2e/durable that `npm run test:ci` runs beside the smoke tests. */
const DURABLE_IN_CI = filesIn(
  'test/e2e',
  'durable/addresses',
  'durable/calls',
  'durable/client-cluster',
  'durable/hinted-handoff',
  'durable/log-compaction',
  'durable/log-encryption',
  'durable/log-faults',
  'durable/cluster-backup',
  'durable/collections',
  'durable/data-directory',
  'durable/read-your-writes',
  'durable/remote-clusters',
  'durable/strong-keys',
  'durable/tier',
);

const DURABLE = 'test/e2e/durable/*.test.ts';
const LONG = 'test/**/*.long.test.ts';

function project(name: string, timeoutMs: number, include: string[], exclude: string[] = [LONG]) {
  const pool = 'forks' as const;
  const isolate = name !== 'unit';
  const timeouts = { testTimeout: timeoutMs, hookTimeout: timeoutMs };
  return { test: { name, include, exclude, pool, isolate, ...timeouts } };
}

/** Needs the packages of its own folder, which `npm run test:NAME` installs. */
function compatProject(name: string, folder: string) {
  const files = tier === 'nightly' ? '{,nightly/}*.test.ts' : '*.test.ts';
  const { test } = project(name, 180_000, [`test/compat/${folder}/${files}`]);
  return { test: { ...test, expect: { poll: { timeout: 30_000, interval: 50 } } } };
}

/** Starts the slowest projects first, so that no worker runs alone for minutes at the end. */
class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const timeoutMs = ({ project }: TestSpecification): number => project.config.testTimeout;
    return (await super.sort(files)).sort((a, b) => timeoutMs(b) - timeoutMs(a));
  }
}

export default defineConfig({
  test: {
    projects: [
      project('tidy', 60_000, ['test/tidy/**/*.test.ts']),
      project('unit', 60_000, ['test/unit/**/*.test.ts'], [LONG, ...ISOLATED]),
      project('isolated', 60_000, ISOLATED),
      project('model', 300_000, ['test/model/**/*.test.ts']),
      project('smoke', 300_000, SMOKE),
      project('e2e', 180_000, ['test/e2e/**/*.test.ts'], [LONG, DURABLE, ...SMOKE]),
      project('durable', 300_000, tier === 'ci' ? DURABLE_IN_CI : [DURABLE], [LONG, ...SMOKE]),
      project('sim', 600_000, ['test/sim/**/*.test.ts']),
      project('long', 1_800_000, [LONG], []),
      compatProject('compat', 'redis'),
      compatProject('adapters', 'adapters'),
      project('ansible', 900_000, ['test/ansible/playbooks.test.ts']),
      // A project of its own, because it needs new hosts, which one run of run.sh provides once.
      project('ansible-aws', 900_000, ['test/ansible/aws.test.ts']),
      project('deploy', 900_000, ['test/deploy/*.test.ts']),
      // These run while `npm run check` builds, so they must not use dist/ or build/.
      project('deploy-static', 300_000, ['test/deploy/static/*.test.ts']),
    ],
    maxWorkers: 2,
    sequence: { sequencer: LongestFirst },
    coverage: { provider: 'v8', include: ['src/**'], reporter: ['text-summary', 'json-summary'] },
  },
});
