import { existsSync, readdirSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { OPTIMIZE_LATER } from './test/support/optimizeLater.js';
import { plainExports } from './test/support/plainExports.js';
import { bySet, hasFile, NIGHTLY_TITLE, testSet } from './test/support/sets.js';
import { wallLimit } from './test/support/wallLimit.js';

// A test's name says which sets run it: see docs/internals/testing.md. The two projects only say
// whether a file shares its process.

function testFilesIn(folder: string): string[] {
  return readdirSync(new URL(folder, import.meta.url), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`;
    if (!entry.isDirectory()) return path.endsWith('.test.ts') ? [path] : [];
    return ['node_modules', 'build'].includes(entry.name) ? [] : testFilesIn(path);
  });
}

/** These unit tests measure the memory of their process, or change its modules or flags. */
const NOT_SHARING = [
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
].map((name) => {
  const path = `test/unit/${name}.ci.test.ts`;
  if (!existsSync(new URL(path, import.meta.url))) throw new Error(`${path} does not exist`);
  return path;
});

/** Most files without real nodes share a process, so that code is loaded and optimized once. */
function sharesProcess(path: string): boolean {
  return /^test\/(unit|model|sim)\//.test(path) && !NOT_SHARING.includes(path);
}

function project(name: string, timeoutMs: number, include: string[]) {
  const isolate = name === 'isolated';
  const setupFiles = [
    'test/support/removeTempDirs.ts',
    'test/support/failOnViolations.ts',
    'test/support/seed.ts',
  ];
  if (isolate)
    setupFiles.push('test/e2e/support/logsOnFailure.ts', 'test/e2e/support/stateHome.ts');
  if (process.env.RESULTS !== undefined) setupFiles.push('test/support/cpuTime.ts');
  // A poll gives up before its test does, so that the failure shows the last value.
  // Most polls are requests to a node, which cost both processes milliseconds.
  const poll = {
    timeout: Math.min(timeoutMs / 2, wallLimit(120_000)),
    interval: isolate ? 100 : 50,
  };
  return {
    plugins: [plainExports],
    test: {
      name,
      include,
      pool: 'forks' as const,
      isolate,
      execArgv: isolate ? [] : OPTIMIZE_LATER,
      setupFiles,
      expect: { poll },
      testTimeout: timeoutMs,
      hookTimeout: timeoutMs,
    },
  };
}

const files = testFilesIn('test').filter((path) => hasFile(testSet ?? 'nightly', path));

/** Nightly tests do many times the work. */
const minutes = (count: number): number =>
  wallLimit(60_000) * (testSet === 'quick' ? 3 : count) * bySet({ ci: 1, nightly: 4 });

export default defineConfig({
  test: {
    projects: [
      project('shared', minutes(30), files.filter(sharesProcess)),
      project(
        'isolated',
        minutes(10),
        files.filter((path) => !sharesProcess(path)),
      ),
    ],
    ...(testSet === 'ci' && { testNamePattern: new RegExp(`^(?!.*${NIGHTLY_TITLE})`, 's') }),
    maxWorkers: availableParallelism(),
    // Otherwise each project of each run spends about ten seconds on transforming src/ again.
    experimental: { fsModuleCache: true },
    coverage: { provider: 'v8', include: ['src/**'], reporter: ['text-summary', 'json-summary'] },
  },
});
