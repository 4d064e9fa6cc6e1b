/**
 * Checks that the simulator detects planted bugs. The nightly set searches for all. Plain CI takes
 * a few, which the seed of its commit selects, so that each gets its turn.
 *
 * Any change of the code changes what a seed does, so no test relies on one seed. In a cheap
 * scenario, plain CI searches for as long as the nightly set does. In a costly one it stops after
 * the first seed, and then only requires that the scenario still runs with the bug. So it fails
 * only where the nightly set would.
 */
import { execFile } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { MIB } from '../../src/base/sizes.js';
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

function draw(names: readonly string[], count: number): string[] {
  return Array.from({ length: count }, (_, n) => names[(seed * count + n) % names.length] ?? '');
}

const ALL = Object.keys(PLANTED);
const CHEAP = ALL.filter((name) => isCheap(name) && !ALWAYS.includes(name));
const COSTLY = ALL.filter((name) => !isCheap(name));
const SEARCHES = bySet({
  ci: [
    ...[...ALWAYS, ...draw(CHEAP, 2)].map((name) => ({ name, seeds: WITHIN })),
    ...draw(COSTLY, 1).map((name) => ({ name, seeds: 1 })),
  ],
  nightly: ALL.map((name) => ({ name, seeds: WITHIN })),
});

function runSimulator(args: readonly string[]): Promise<{ stdout: string; stderr: string }> {
  return new Promise((resolve) => {
    execFile(process.execPath, [MAIN, ...args], { maxBuffer: 64 * MIB }, (_, stdout, stderr) =>
      resolve({ stdout, stderr }),
    );
  });
}

describe('a planted bug', () => {
  it.each(SEARCHES)('$name is searched for in $seeds seeds', async ({ name, seeds }) => {
    const args = ['--planted', name, '--seeds', `${seeds}`, '--once'];
    const { stdout, stderr } = await runSimulator([...args, '--json']);
    // A run that cannot plant its bug, or that crashes, prints no report.
    const report = seeds === WITHIN ? '"problems":["' : '"problems":[';
    expect(stdout, `npm run sim -- ${args.join(' ')}\n${stderr}`).toContain(report);
  });
});
