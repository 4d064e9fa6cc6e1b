import type { PassThrough } from 'node:stream';
import { expect, test, vi } from 'vitest';
import { forgetNode, leaveCluster, rebalance } from '../../../src/cli/cluster/changes.js';
import { progressBar, showSlots, showStatus } from '../../../src/cli/cluster/views.js';
import { fakeNode, newShell } from './support/fakeNode.js';

const UNREACHABLE = '127.0.0.1:1';
const MEMBERS = { self: 'b', nodes: [], topology_version: 7 };
const timeout = '2m';

test('a change is sent only to the first reachable node', async () => {
  const { address, changes } = await fakeNode(MEMBERS);
  const flags = { url: [UNREACHABLE, address, address].join(), timeout };
  await rebalance(newShell(flags));
  await forgetNode(newShell(flags), 'a');
  expect(changes).toEqual(['POST /cache/cluster/rebalance', 'DELETE /cache/cluster/nodes/a']);
});

test('leave requires exactly one node address', async () => {
  const { address, changes } = await fakeNode(MEMBERS);
  const leaving = leaveCluster(newShell({ url: `${address},${UNREACHABLE}`, timeout }));
  await expect(leaving).rejects.toThrow('--url must name exactly one node to leave');
  expect(changes).toEqual([]);
});

test('slot counts come from ranges, not rounded percentages', async () => {
  const { address } = await fakeNode({
    distribution: { a: 66.67, b: 33.33 },
    partitions: 16_384,
    copies: 1,
    owners: [
      { from: 0, to: 9_999, owners: ['a'] },
      { from: 10_000, to: 15_460, owners: ['b'] },
      { from: 15_461, to: 16_383, owners: ['a'] },
    ],
  });
  const shell = newShell({ url: address, timeout });
  await showSlots(shell, undefined);
  expect(String((shell.stdout as PassThrough).read())).toMatch(/^a +10923 .*\nb +5461 /m);
});

test('the progress bar of a migration has only its 40 cells and the counts', () => {
  const bar = '█'.repeat(10) + '░'.repeat(30);
  expect(progressBar(1, 4, 2048)).toBe(`${bar} 25 % | 1 of 4 | 2kb`);
});

test.each([
  ['healthy', true, []],
  ['rebalancing', true, [[1]]],
  ['degraded', true, [[1]]],
  ['unavailable', true, [[1]]],
  ['degraded', false, []],
])('the status %s, with --check %s, sets the exit codes %j', async (overall, check, codes) => {
  const status = { health: { overall, issues: [] } };
  const { address } = await fakeNode(status);
  const flags = { url: address, timeout, json: true, check };
  const shell = { ...newShell(flags), flags, setExitCode: vi.fn() };
  await showStatus(shell);
  expect(JSON.parse(String((shell.stdout as PassThrough).read()))).toEqual(status);
  expect(shell.setExitCode.mock.calls).toEqual(codes);
});
