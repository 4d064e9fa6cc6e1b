/** The short version of `npm run test:soak`. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { seed } from '../../support/seed.js';
import { byTier } from '../../support/tier.js';
import { networkProblem } from '../cluster/network.js';
import { Report } from './report.js';
import { LIGHT_TICK_MS, runSoak } from './soak.js';

/** Every wait of the soak test has a limit of its own, which gives a better message. */
const TIMEOUT_MS = 40 * 60_000;

test('a cluster keeps its guarantees under every workload and fault', {
  timeout: TIMEOUT_MS,
}, async () => {
  const problem = networkProblem();
  if (problem !== undefined && process.env.ORLOP_ALLOW_SKIP === '1') return;
  expect(problem).toBeUndefined();
  const minutes = byTier({ ci: 3, nightly: 10 });
  const lines = [`npm run test:soak -- --light --minutes ${minutes} --seed ${seed}`];
  const report = new Report(mkdtempSync(join(tmpdir(), 'orlop-soak-')), (line) => lines.push(line));
  await runSoak(report, { seed, minutes, tickMs: LIGHT_TICK_MS, bail: true });
  expect(report.violations, [...lines, `see ${report.folder}`].join('\n')).toEqual([]);
  rmSync(report.folder, { recursive: true });
});
