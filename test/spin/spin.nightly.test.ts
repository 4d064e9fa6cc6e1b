/**
 * Model-checks the lock-free algorithms and the replication of durable databases with Spin, and
 * verifies that every mutant fails. `SPIN=full npx vitest run test/spin` adds the configurations
 * that take minutes and gigabytes.
 */
import { execFileSync } from 'node:child_process';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { bySet } from '../support/sets.js';
import { tempDir } from '../support/tempDir.js';

interface Model {
  readonly name: string;
  /** Configurations that must verify. */
  readonly holds: readonly string[];
  /** Slow configurations that must verify. */
  readonly holdsSlowly: readonly string[];
  /** Mutants, in which Spin must find an error. */
  readonly fails: readonly string[];
  /** How many of `holds` and of `fails` run outside the nightly set. Default: 1. */
  readonly inCi?: number;
}

const MODELS: readonly Model[] = [
  {
    name: 'insert',
    holds: [
      '',
      '-DEVICT',
      '-DMOVE',
      '-DMERGE',
      '-DEVICT -DMOVE -DMERGE',
      '-DBLIND -DEVICT',
      '-DLOGABSENT -DEVICT',
    ],
    holdsSlowly: ['-DTHREADS=3 -DOPS=1 -DITEMS=3', '-DOPS=3 -DITEMS=9'],
    fails: [
      '-DNOFLOOR',
      '-DNOFLOORCHECK',
      '-DNORULE',
      '-DMERGE -DMERGEFLOOR',
      '-DBLIND -DNOCONFLICT',
      '-DLOGABSENT -DNOABORT',
    ],
  },
  {
    name: 'epoch',
    holds: ['', '-DLANES=3 -DOPS=1'],
    holdsSlowly: ['-DOPS=3', '-DLANES=3 -DOPS=2'],
    fails: ['-DLATE', '-DEQUAL', '-DEARLY'],
  },
  {
    name: 'commit',
    holds: ['-DOPS=1 -DDEATH -DCLEAR', '-DOPS=1 -DDEATH -DSTRIPE', ''],
    holdsSlowly: ['-DDEATH -DCLEAR', '-DLANES=3 -DOPS=1 -DDEATH'],
    fails: [
      '-DNOWAIT',
      '-DLATE',
      '-DBLINDGET',
      '-DBLINDMGET',
      '-DDEATH -DNOREDO',
      '-DDEATH -DTWICE',
      '-DCLEAR -DRUSH',
    ],
  },
  {
    name: 'segment',
    holds: ['', '-DOPS=4'],
    holdsSlowly: ['-DLANES=3 -DOPS=2'],
    fails: ['-DNOSTAMP', '-DNORELEASE'],
  },
  {
    name: 'durable',
    inCi: 5,
    holds: [
      '-DKILLS=3',
      '-DKILLS=1 -DWIPES=1 -DPARTS=1',
      '-DWIPES=1 -DOUTAGES=1',
      '-DMIGRATE -DKILLS=1',
      '-DMIGRATE -DWIPES=1 -DPARTS=1',
      '-DVERSIONS=3 -DWRITES=2 -DKILLS=1',
      '-DWIPES=2 -DOUTAGES=1',
      '-DWRITES=2 -DDAMAGES=2',
      '-DDAMAGES=1 -DWIPES=1 -DPARTS=1',
      '-DDAMAGES=1 -DOUTAGES=1',
      '-DMIGRATE -DVERSIONS=3 -DKILLS=1',
      '-DMIGRATE -DVERSIONS=3 -DWIPES=1',
    ],
    holdsSlowly: ['-DMIGRATE -DKILLS=1 -DOUTAGES=1'],
    fails: [
      '-DFEW',
      '-DWIPES=1 -DEMPTY',
      '-DKILLS=3 -DEARLYNOOP',
      '-DWIPES=1 -DPARTS=1 -DEARLYPARTS',
      '-DMIGRATE -DEARLYCONSENT',
      '-DOUTAGES=1 -DTRUNCATED',
      '-DWRITES=2 -DKILLS=2 -DSAMETERM',
      '-DKILLS=1 -DUNSAVED',
      '-DMIGRATE -DKILLS=1 -DFORGET',
      '-DDAMAGES=2 -DWHOLEWINS',
      '-DDAMAGES=2 -DNOMERGE',
    ],
  },
];

const full = process.env.SPIN === 'full';
const folder = tempDir();

/**
 * Verifies one configuration and returns the report. `level` is the verifier's optimisation level.
 */
function explore(model: string, flags: string, level: '-O0' | '-O1'): string {
  const run = (command: string, args: readonly string[]): string =>
    execFileSync(command, args, { cwd: folder, encoding: 'utf8', maxBuffer: 1 << 26 });
  copyFileSync(packageFile(`test/spin/${model}.pml`), join(folder, `${model}.pml`));
  run('spin', ['-a', ...flags.split(' ').filter(Boolean), `${model}.pml`]);
  run('cc', ['-w', level, '-DSAFETY', '-o', 'pan', 'pan.c']);
  return run('./pan', ['-m1000000']);
}

describe.each(MODELS)('$name', ({ name, holds, holdsSlowly, fails, inCi = 1 }) => {
  const some = (all: readonly string[]) => bySet({ ci: all.slice(0, inCi), nightly: all });

  test.each(full ? [...holds, ...holdsSlowly] : some(holds))('holds with "%s"', (flags) => {
    const report = explore(name, flags, '-O1');
    expect(report).toMatch(/errors: 0/);
    expect(report).not.toMatch(/max search depth too small|out of memory|Search not completed/);
  });

  test.each(full ? fails : some(fails))('fails with "%s"', (flags) => {
    // Finding the error takes less time than optimising the verifier would.
    expect(explore(name, flags, '-O0')).toMatch(/errors: [1-9]/);
  });
});
