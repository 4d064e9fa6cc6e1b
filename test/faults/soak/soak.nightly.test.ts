/** The short version of `npm run faults -- soak`. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { seed } from '../../support/seed.js';
import { bySet } from '../../support/sets.js';
import { networkProblem } from '../cluster/network.js';
import { Report } from './report.js';
import { LIGHT_TICK_MS, runSoak } from './soak.js';

/** Every wait of the soak test has a limit of its own, which gives a better message. */
const TIMEOUT_MS = 40 * 60_000;

const RUNS = [
  { minutes: bySet({ ci: 3, nightly: 10 }), full: false },
  { minutes: 3, full: true },
];

test.each(RUNS)(
  'a cluster keeps its guarantees under every workload and fault: %o',
  {
    timeout: TIMEOUT_MS,
  },
  async ({ minutes, full }) => {
    const problem = networkProblem();
    if (problem !== undefined && process.env.ORLOP_ALLOW_SKIP === '1') return;
    expect(problem).toBeUndefined();
    const mode = full ? '--light --full' : '--light';
    const lines = [`npm run faults -- soak ${mode} --minutes ${minutes} --seed ${seed}`];
    const report = new Report(mkdtempSync(join(tmpdir(), 'orlop-soak-')), (line) =>
      lines.push(line),
    );
    await runSoak(report, { seed, minutes, full, tickMs: LIGHT_TICK_MS, bail: true });
    expect(report.violations, [...lines, `see ${report.folder}`].join('\n')).toEqual([]);
    rmSync(report.folder, { recursive: true });
  },
);
