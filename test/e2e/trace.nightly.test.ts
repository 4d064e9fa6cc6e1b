/**
 * Compares the store's eviction policies with exact simulations, using the trace replay benchmark.
 * Traces are generated from a seed, and the printed command reproduces a failure.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { describe, expect, test } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';

interface Row {
  readonly policy: string;
  readonly threads: number;
  readonly capacity: number;
  readonly requests: number;
  readonly misses: number;
  readonly referenceMisses: number;
}

const ENTRY = packageFile('dist', 'bench', 'trace', 'main.js');
const OUTPUT_BYTES_MAX = 2 ** 24;
const REQUESTS = 300_000;
const POLICIES = ['s3fifo', 'lru', 'lfu', 'fifo'];
const CAPACITIES = bySet({ ci: '10%', nightly: '500,2000,10%' });
const run = promisify(execFile);

async function replay(stream: string, seed: number) {
  const size = ['--requests', String(REQUESTS), '--keys', '40000', '--seed', String(seed)];
  const matrix = ['--policy', POLICIES.join(), '--threads', '1,2', '--capacity', CAPACITIES];
  const flags = ['--trace', stream, ...size, ...matrix, '--json'];
  const { stdout } = await run(process.execPath, [ENTRY, ...flags], {
    maxBuffer: OUTPUT_BYTES_MAX,
  });
  return {
    rows: JSON.parse(stdout) as Row[],
    command: `npm run bench -- trace ${flags.join(' ')}`,
  };
}

const toleranceOf = ({ capacity }: Row): number => (capacity < 1000 ? 0.05 : 0.02);

/**
 * Whether the miss count is within tolerance. On a loop, exact policies other than W-TinyLFU never
 * hit; the store may hit through ghost false positives, so fewer misses are allowed there.
 */
const isWithinTolerance = (stream: string, row: Row): boolean => {
  const deviation = row.misses / row.referenceMisses - 1;
  return deviation <= toleranceOf(row) && (stream === 'loop' || deviation >= -toleranceOf(row));
};

const STREAMS = bySet({ ci: ['zipf'], nightly: ['zipf', 'scan-zipf', 'loop'] });

describe('the miss counts of the store', () => {
  test.each(STREAMS)('match exact simulations on %s', async (stream) => {
    const { rows, command } = await replay(stream, seed);
    console.info(command);
    const capacities = new Set(rows.map(({ capacity }) => capacity));
    expect(rows.length).toBe(POLICIES.length * 2 * capacities.size);
    expect(rows.every(({ requests }) => requests === REQUESTS)).toBe(true);
    const outliers = rows.filter((row) => !isWithinTolerance(stream, row));
    if (outliers.length === 0) return;
    // About one run in several hundred exceeds a bound by chance, but rarely twice in the same
    // row.
    const again = await replay(stream, seed + 1);
    const repeated = again.rows.filter((row, at) => {
      return !isWithinTolerance(stream, row) && outliers.includes(rows[at] as Row);
    });
    expect(repeated, `${command}\n${again.command}`).toEqual([]);
  });

  test('are reported with exactly the documented fields', async () => {
    const size = ['--requests', '5000', '--keys', '100', '--capacity', '10', '--threads', '1'];
    const flags = ['--trace', 'loop', ...size, '--policy', 'fifo,lru', '--json'];
    const { stdout } = await run(process.execPath, [ENTRY, ...flags]);
    const counts = { threads: 1, capacity: 10, requests: 5000, misses: 5000 };
    expect(JSON.parse(stdout)).toEqual([
      { policy: 'fifo', ...counts, referenceMisses: 5000 },
      { policy: 'lru', ...counts, referenceMisses: 5000 },
    ]);
  });

  test('are not reported for an unknown trace, which exits with 2', async () => {
    const failed: unknown = await run(process.execPath, [
      ENTRY,
      '--trace',
      'zipff',
      '--json',
    ]).catch((error: unknown) => error);
    const stderr = expect.stringContaining('unknown trace zipff (did you mean "zipf"?)');
    expect(failed).toMatchObject({ code: 2, stdout: '', stderr });
  });
});
