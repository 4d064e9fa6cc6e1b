import { expect, it } from 'vitest';
import {
  type History,
  mergeHistory,
  pointsOf,
  WINDOW_MS,
} from '../../../src/console/overview/history.js';
import { diskPercent, memoryPercent, sum } from '../../../src/console/overview/measures.js';
import type { HistorySample } from '../../../src/protocol/http/diagnostics.js';

/** Each sample has 10 requests of clients. */
function merge(
  previous: History | undefined,
  times: Record<string, number[]>,
  nowMs = 10,
): History {
  const nodes = Object.entries(times).map(([node, timesMs]) => ({
    node,
    interval_ms: 1,
    samples: timesMs.map((time_ms) => ({ time_ms, requests: 10 }) as HistorySample),
  }));
  return mergeHistory(previous, { now_ms: nowMs, nodes, unreachable: [] });
}

const chart = (history: History, node = ''): (number | null)[] =>
  pointsOf(history, node, WINDOW_MS).map(({ samples }) => sum('requests')(samples));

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

it("shows the share of all memory, and that of the fullest node's disk", () => {
  const samples = [
    { used_bytes: 90, store_bytes: 100, disk_free_bytes: 10, disk_size_bytes: 50 },
    { used_bytes: 10, store_bytes: 300, disk_free_bytes: 900, disk_size_bytes: 1000 },
    { used_bytes: 0, store_bytes: 100, disk_free_bytes: null, disk_size_bytes: null },
  ] as HistorySample[];
  expect([memoryPercent(samples), diskPercent(samples)]).toEqual([20, 80]);
  expect([memoryPercent([]), diskPercent(samples.slice(2))]).toEqual([null, null]);
});
