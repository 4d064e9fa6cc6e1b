/** Campaign seeds that exposed a bug. Each reproduces it only while its scenario is unchanged. */
import { expect, it } from 'vitest';
import { randomProfiles } from './hostProfile.js';
import { problemsOf } from './report.js';
import { getScenario } from './scenarios.js';

it.each([
  ['the later of two boots with one incarnation wins', 'membership', 10716],
  ['a commit proposal is not carried into another cluster', 'rebalance', 18976],
  ['a moment in a minority does not let a dead master resume', 'handover', 7],
  ['a member that steps down is demoted after a dead one', 'queue', 239],
  ['a pending demotion does not depose a master that has returned', 'queue', 85],
  ['a peer that has not changed is no cause for doubt while another connects', 'replaced', 119],
])('%s: %s, seed %i', async (_, name, seed) => {
  expect(problemsOf(await getScenario(name)(seed))).toEqual([]);
});

it.each([18976, 7])('seed %i has the equal hosts with which it exposed its bug', (seed) => {
  expect(randomProfiles(seed)).toBeUndefined();
});
