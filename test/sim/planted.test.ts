/** Checks that the simulator detects every planted bug. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { byTier } from '../support/tier.js';
import { PINNED_SEEDS } from './pinnedSeeds.js';
import { PLANTED } from './planted.js';

const MAIN = packageFile('dist', 'test', 'sim', 'main.js');
const MIB = 1024 * 1024;
const WITHIN = 300;
const NAMES = byTier({ ci: Object.keys(PINNED_SEEDS), nightly: Object.keys(PLANTED) });
const WHERE = byTier({ ci: 'by its pinned seed', nightly: `within ${WITHIN} seeds` });

/** The nightly tier searches; otherwise only the seed that is known to find the bug is run. */
function seedFlags(name: string): string[] {
  const pinned = ['--seed', String(PINNED_SEEDS[name])];
  return byTier({ ci: pinned, nightly: ['--seeds', String(WITHIN)] });
}

describe('a planted bug', () => {
  it.each(NAMES)(`%s is found ${WHERE}`, { timeout: 600_000 }, async (name) => {
    const args = [MAIN, '--planted', name, ...seedFlags(name), '--once', '--json'];
    const run = promisify(execFile)(process.execPath, args, { maxBuffer: 64 * MIB });
    // A bug that cannot be planted also exits with 1, but reports no problem.
    const stdout = expect.stringContaining('"problems":["');
    const hint = `to pin it again: npm run sim -- --planted ${name} --seeds ${WITHIN} --once`;
    await expect(run, hint).rejects.toMatchObject({ code: 1, stdout });
  });
});
