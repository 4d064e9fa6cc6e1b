import { expect, it } from 'vitest';
import { operations } from '../../../src/console/overview/chartSpecs.js';
import {
  type History,
  mergeHistory,
  pointsOf,
  WINDOW_MS,
} from '../../../src/console/overview/history.js';
import type { HistorySample } from '../../../src/protocol/diagnostics.js';

/** Each sample has 10 operations of clients. */
function merge(
  previous: History | undefined,
  times: Record<string, number[]>,
  nowMs = 10,
): History {
  const nodes = Object.entries(times).map(([node, timesMs]) => ({
    node,
    interval_ms: 1,
    samples: timesMs.map(
      (time_ms) => ({ time_ms, reads: 8, writes: 5, replicated: 3 }) as HistorySample,
    ),
  }));
  return mergeHistory(previous, { now_ms: nowMs, nodes, unreachable: [] });
}

const chart = (history: History, node = ''): (number | null)[] =>
  pointsOf(history, node, WINDOW_MS).map(({ samples }) => operations(samples));

it('waits for the slowest node, and counts a repeated sample once', () => {
  const history = merge(undefined, { a: [1, 2, 3], b: [1, 2] });
  expect(history.completeMs).toBe(2);
  expect(chart(history)).toEqual([20, 20]);
  expect(chart(merge(history, { a: [3], b: [3] }))).toEqual([20, 20, 20]);
});

it('goes on without a node that is down, and keeps its samples until they are old', () => {
  const history = merge(merge(undefined, { a: [1], b: [1] }), { a: [2, 3] });
  expect(chart(history)).toEqual([20, 10, 10]);
  expect(chart(history, 'b')).toEqual([10, null, null]);
  expect([...merge(history, { a: [] }, WINDOW_MS + 1).samples.keys()]).toEqual(['a']);
});
