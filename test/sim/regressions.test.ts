/** Seeds of campaigns that showed a bug; they do only as long as their scenario stays the same. */
import { expect, it } from 'vitest';
import { faultsOf } from './report.js';
import { scenarioNamed } from './scenarios.js';

it.each([
  ['of two starts with one incarnation, all come to know the later', 'membership', 10716],
  ['a wish to settle does not follow a node into another cluster', 'moving', 18976],
])('%s: %s, seed %i', (_, name, seed) => {
  expect(faultsOf(scenarioNamed(name)(seed))).toEqual([]);
});
