import { defineConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';

/**
 * Tests by distance from the code: a file in `src`, a random model, a real process, the repository
 * itself. `npm test` runs what is quick; nodes that are killed and started again, simulated
 * clusters and all that is long are run by `npm run test:ci`.
 */
const INCLUDE: Record<string, string> = {
  durable: 'test/e2e/durable/*.test.ts',
  long: 'test/**/*.long.test.ts',
};
const project = (name: string, timeoutMs: number) => ({
  test: {
    name,
    include: [INCLUDE[name] ?? `test/${name}/**/*.test.ts`],
    exclude: [
      ...(name === 'long' ? [] : ['**/*.long.test.ts']),
      ...(name === 'e2e' ? ['test/e2e/durable/**'] : []),
    ],
    testTimeout: timeoutMs,
    hookTimeout: timeoutMs,
    pool: 'forks' as const,
  },
});

/** What may take longest begins first: at the end no worker waits for minutes for the other. */
class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const timeoutMs = ({ project }: TestSpecification): number => project.config.testTimeout;
    return (await super.sort(files)).sort((a, b) => timeoutMs(b) - timeoutMs(a));
  }
}

export default defineConfig({
  test: {
    projects: [
      project('tidy', 60_000),
      project('unit', 60_000),
      project('model', 300_000),
      project('sim', 600_000),
      project('e2e', 180_000),
      project('durable', 300_000),
      project('long', 1_800_000),
      project('ansible', 900_000),
    ],
    maxWorkers: 2,
    sequence: { sequencer: LongestFirst },
    coverage: { provider: 'v8', include: ['src/**'], reporter: ['text-summary', 'json-summary'] },
  },
});
