/**
 * Checks that the simulator detects planted bugs. The nightly set searches for all. Plain CI takes
 * a few, one of which the seed of its commit selects.
 *
 * Any change of the code changes what a seed does, so no test relies on one seed. Plain CI keeps to
 * cheap scenarios, and searches for as long as the nightly set does.
 */
import { execFile } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { MIB } from '../../src/base/sizes.js';
import { OPTIMIZE_LATER } from '../support/optimizeLater.js';
import { seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { PLANTED } from './planted.js';

const MAIN = packageFile('dist', 'test', 'sim', 'main.js');
const WITHIN = 300;
/** A seed of these takes about a second at most. */
const CHEAP_SCENARIOS = ['bootstrap', 'kills', 'membership', 'operator', 'sending', 'strong-cases'];
/** These break the promise that a killed process loses nothing, so every run has them. */
const ALWAYS = ['answer-before-log', 'answer-before-peers'];

function isCheap(name: string): boolean {
  const { scenario = 'membership', from } = PLANTED[name] ?? {};
  return CHEAP_SCENARIOS.includes(scenario) && from === undefined;
}

const ALL = Object.keys(PLANTED);
const CHEAP = ALL.filter((name) => isCheap(name) && !ALWAYS.includes(name));
const NAMES = bySet({ ci: [...ALWAYS, CHEAP[seed % CHEAP.length] ?? ''], nightly: ALL });

function runSimulator(args: readonly string[]): Promise<{ stdout: string; stderr: string }> {
  return new Promise((resolve) => {
    execFile(
      process.execPath,
      [...OPTIMIZE_LATER, MAIN, ...args],
      { maxBuffer: 64 * MIB },
      (_, stdout, stderr) => resolve({ stdout, stderr }),
    );
  });
}

describe('a planted bug', () => {
  it.each(NAMES)(`%s is found within ${WITHIN} seeds`, async (name) => {
    const args = ['--planted', name, '--seeds', `${WITHIN}`, '--once'];
    const { stdout, stderr } = await runSimulator([...args, '--json']);
    // A run that cannot plant its bug, or that crashes, prints no report.
    expect(stdout, `npm run sim -- ${args.join(' ')}\n${stderr}`).toContain('"problems":["');
  });
});
