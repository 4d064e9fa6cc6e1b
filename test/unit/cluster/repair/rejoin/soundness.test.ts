/** When a node counts again that is back over a log, and what its folder says of that. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { gapFile } from '../../../../../src/cluster/repair/rejoin/gapFile.js';
import { Soundness } from '../../../../../src/cluster/repair/rejoin/soundness.js';
import { Reach } from '../../../../../src/cluster/replication/reach.js';
import { applied } from '../../../../../src/cluster/topology/change.js';
import { ClusterView } from '../../../../../src/cluster/topology/view.js';
import { systemDevice } from '../../../../../src/persistence/disk/device.js';
import { HandTimers } from '../../../../support/handTimers.js';
import { founding, member } from '../../support/clusters.js';

const QUIET = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };
const MEMBERS = ['a', 'b', 'c'].map((id) => member(id));

let folder = '';
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'orlop-gap-'));
});
afterEach(() => rmSync(folder, { recursive: true }));

/** A run of node `a`, which knows its cluster from its start. */
function start(isLate: boolean, configuration = founding(MEMBERS)) {
  const view = new ClusterView();
  view.identify('a', MEMBERS[0]?.boot);
  const reach = Reach.create(1);
  const gap = gapFile(systemDevice, folder, isLate);
  const compareAgain = vi.fn();
  const soundness = new Soundness({
    view,
    reach,
    gap,
    clock: new HandTimers(),
    log: QUIET,
    compareAgain,
  });
  view.learn(configuration);
  const hasGap = (): boolean => readdirSync(folder).length > 0;
  return { view, reach, soundness, hasGap, compareAgain };
}

test('under a log that is late only who was ended in order counts at once', () => {
  const first = start(true);
  expect([first.reach.doubts.isLacking, first.hasGap()]).toEqual([false, true]);
  first.soundness.end();
  expect(first.hasGap()).toBe(false);
  expect(start(true).reach.doubts.isLacking).toBe(false);
  // That one was killed.
  const { reach, soundness } = start(true);
  expect(reach.doubts.isLacking).toBe(true);
  soundness.compared('b', true);
  soundness.end();
  const next = start(true);
  expect(next.reach.doubts.isLacking).toBe(true);
  for (const id of ['b', 'c']) next.soundness.compared(id, true);
  expect(next.reach.doubts.isLacking).toBe(false);
  next.soundness.end();
  expect(next.hasGap()).toBe(false);
});

test('under one that is not, who was killed counts at once, unless it did not before', () => {
  const first = start(false);
  expect([first.reach.doubts.isLacking, first.hasGap()]).toEqual([false, false]);
  first.soundness.lose();
  expect(first.hasGap()).toBe(true);
  const next = start(false);
  expect(next.reach.doubts.isLacking).toBe(true);
  for (const id of ['b', 'c']) next.soundness.compared(id, true);
  expect([next.reach.doubts.isLacking, next.hasGap()]).toEqual([false, false]);
});

test('who goes over to another cluster compares itself anew, also with who comes along', () => {
  const { view, reach, soundness, compareAgain } = start(false);
  soundness.lose();
  view.learn({ ...founding(MEMBERS), number: 2 });
  for (const id of ['b', 'c']) soundness.compared(id, true);
  compareAgain.mockClear();
  soundness.lose();
  view.learn({ ...founding(MEMBERS), cluster: 'ab'.repeat(8), number: 7 });
  expect([reach.doubts.isLacking, compareAgain.mock.calls.length]).toEqual([true, 1]);
});

test.each([true, false])('who was killed as it joined counts if it has hauled again: %s', (has) => {
  const moving = applied(founding(MEMBERS.slice(1)), { kind: 'admit', member: member('a') });
  start(true, moving);
  const { view, reach, soundness } = start(true, moving);
  expect(reach.doubts.isLacking).toBe(false);
  if (has) soundness.arrived();
  view.learn(applied(moving, { kind: 'settle', number: moving.number }));
  expect(reach.doubts.isLacking).toBe(!has);
  for (const id of ['b', 'c']) soundness.compared(id, true);
  expect(reach.doubts.isLacking).toBe(false);
});
