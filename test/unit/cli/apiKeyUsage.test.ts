import { expect, it } from 'vitest';
import { ApiKeyUsage } from '../../../src/cli/apiKeyUsage.js';

const UNUSED = { id: 'old', last_used_ms: null, connections: 0 };
const QUIET = { node: 'a', since_ms: 0, total: 1, keys: [UNUSED] };

it.each([
  [{}, [], undefined],
  [{ keys: [{ ...UNUSED, last_used_ms: 30_000 }] }, [], undefined],
  [{ keys: [{ ...UNUSED, last_used_ms: 70_000 }] }, [], 'was used 30s ago'],
  [{ keys: [{ ...UNUSED, last_used_ms: 1, connections: 2 }] }, [], 'has 2 open connections'],
  [{ since_ms: 90_000 }, [], 'may be in use: b knows only the last 10s'],
  [{}, ['c'], 'may be in use: no response from c'],
])('a second node with %j, and %j silent: %s', (change, unreachable, objection) => {
  const nodes = [QUIET, { ...QUIET, node: 'b', ...change }];
  const usage = new ApiKeyUsage({ now_ms: 100_000, nodes, unreachable });
  expect(usage.objectionTo('old', 60_000)).toBe(objection);
});

it('objects to a key that no node has, unless their lists are cut', () => {
  const objection = (total: number): string | undefined =>
    new ApiKeyUsage({ now_ms: 9, nodes: [{ ...QUIET, total }], unreachable: [] }).objectionTo(
      'x',
      1,
    );
  expect([objection(1), objection(2)]).toEqual(['is not in the users file of any node', undefined]);
});
