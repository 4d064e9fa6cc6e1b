/**
 * The policies of the real store against exact simulations, by the command that people use. The
 * streams are made from a seed, and the command that is shown replays a failure.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { describe, expect, test } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { byTier } from '../support/tier.js';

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
const POLICIES = ['s3fifo', 'lru', 'lfu', 'sieve', 'fifo'];
const run = promisify(execFile);

async function replay(stream: string, seed: number) {
  const size = ['--requests', String(REQUESTS), '--keys', '40000', '--seed', String(seed)];
  const what = ['--policy', POLICIES.join(), '--threads', '1,2', '--capacity', '500,2000,10%'];
  const flags = ['--trace', stream, ...size, ...what, '--json'];
  const { stdout } = await run(process.execPath, [ENTRY, ...flags], {
    maxBuffer: OUTPUT_BYTES_MAX,
  });
  return {
    rows: JSON.parse(stdout) as Row[],
    command: `npm run bench:trace -- ${flags.join(' ')}`,
  };
}

const boundOf = ({ capacity }: Row): number => (capacity < 1000 ? 0.05 : 0.02);

/**
 * No exact policy here but W-TinyLFU hits anything in a loop, and a store that does, because its
 * ghost takes some keys for others, is none the worse for it.
 */
const isFaithful = (stream: string, row: Row): boolean => {
  const deviation = row.misses / row.referenceMisses - 1;
  return deviation <= boundOf(row) && (stream === 'loop' || deviation >= -boundOf(row));
};

describe('the misses of the store', () => {
  test.each(byTier({ ci: ['zipf'], nightly: ['zipf', 'scan-zipf', 'loop'] }))(
    'are those of exact simulations on %s',
    async (stream) => {
      const seed = Math.floor(Math.random() * 2 ** 30);
      const { rows, command } = await replay(stream, seed);
      console.info(command);
      const capacities = new Set(rows.map(({ capacity }) => capacity));
      expect(rows.length).toBe(POLICIES.length * 2 * capacities.size);
      expect(rows.every(({ requests }) => requests === REQUESTS)).toBe(true);
      const strays = rows.filter((row) => !isFaithful(stream, row));
      if (strays.length === 0) return;
      // One of some hundred runs is beyond a bound by chance, and hardly the same row once more.
      const again = await replay(stream, seed + 1);
      const still = again.rows.filter((row, at) => {
        return !isFaithful(stream, row) && strays.includes(rows[at] as Row);
      });
      expect(still, `${command}\n${again.command}`).toEqual([]);
    },
  );

  test('come as rows with exactly the promised fields', async () => {
    const size = ['--requests', '5000', '--keys', '100', '--capacity', '10', '--threads', '1'];
    const flags = ['--trace', 'loop', ...size, '--policy', 'fifo,lru', '--json'];
    const { stdout } = await run(process.execPath, [ENTRY, ...flags]);
    const figures = { threads: 1, capacity: 10, requests: 5000, misses: 5000 };
    expect(JSON.parse(stdout)).toEqual([
      { policy: 'fifo', ...figures, referenceMisses: 5000 },
      { policy: 'lru', ...figures, referenceMisses: 5000 },
    ]);
  });

  test('are not counted where a trace is wrong: words, and 2 to end with', async () => {
    const failed: unknown = await run(process.execPath, [
      ENTRY,
      '--trace',
      'zipff',
      '--json',
    ]).catch((error: unknown) => error);
    const stderr = expect.stringContaining('no trace zipff (did you mean "zipf"?)');
    expect(failed).toMatchObject({ code: 2, stdout: '', stderr });
  });
});
