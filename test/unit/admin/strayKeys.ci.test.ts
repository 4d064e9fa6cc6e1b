import { expect, test, vi } from 'vitest';
import { StrayKeys } from '../../../src/admin/strayKeys.js';
import { textBytes } from '../../../src/protocol/text.js';
import { frameOf, set } from '../../e2e/support/rawSocket.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

/** Node `a` has all keys, as it does when a second node has just taken over half of them. */
function afterJoin(count: number) {
  const harness = new PipelineHarness(2);
  const { timers, pipeline, view, lane, store } = harness;
  const keys = Array.from({ length: count }, (_, n) => `k${n}`);
  for (let at = 0; at < count; at += 500) {
    pipeline.submit(
      harness.session(),
      frameOf(...keys.slice(at, at + 500).map((key, n) => set(n, key, ''))),
    );
    timers.runUntilIdle();
  }
  view.identify('a');
  view.setTopology(firstTopology([member('a'), member('b')], 1));
  const strayKeys = new StrayKeys({ view, lane, clock: timers });
  const { databases } = store.stats();
  expect(databases[0]?.keys).toBe(count);
  const actual = keys.filter((key) => !view.holds(textBytes(key))).length;
  return { view, store, actual, count: () => strayKeys.among(databases)[0] as number };
}

test('counts the stray keys of a small store exactly', () => {
  const { actual, count } = afterJoin(1000);
  expect(actual).toBeGreaterThan(300);
  expect(count()).toBe(actual);
});

test('estimates them in a larger store, from a bounded sample', () => {
  const { view, actual, count } = afterJoin(40_000);
  const holds = vi.spyOn(view, 'holds');
  expect(count() / actual).toBeCloseTo(1, 1);
  expect(holds.mock.calls.length).toBeLessThan(20_000);
});

test('does not count as a scan, after which peers would doubt their copies', () => {
  const { store, count } = afterJoin(1000);
  expect(count()).toBeGreaterThan(0);
  expect(store.takeScannedPrefixes()).toEqual([]);
});

test('follows the topology at once', () => {
  const { view, count } = afterJoin(1000);
  expect(count()).toBeGreaterThan(0);
  view.setTopology({ ...firstTopology([member('a')], 1), version: 9 });
  expect(count()).toBe(0);
});
