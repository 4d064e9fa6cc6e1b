import { expect, it } from 'vitest';
import { combineCurves, isCurve } from '../../../src/metrics/hitRatioCurve.js';
import { type CurveState, curveOf } from '../../../src/protocol/http/hitRatioCurve.js';

const node = (state: CurveState, reads: number, ratios: number[] = []) =>
  curveOf(state, 1000, ratios, { window_ms: 1, reads_per_second: reads, sampled_reads: 1 });

it.each<[CurveState, number[], RegExp]>([
  ['ready', [0.4, 0.5, 0.7, 0.9], /^Yes\. Twice .* 50\.0% to 70\.0%\. Half .* to 40\.0%\.$/],
  ['ready', [0.5, 0.5, 0.5, 0.9], /^Only much more\. Four .* to 90\.0%\. Half .* as well\.$/],
  ['ready', [0.4, 0.5, 0.5, 0.505], /^No\. /],
  ['warming', [0.5, 0.5, 0.5, 0.5], /^Not so far\. .*%\. It is too early to tell whether less/],
  ['warming', [0.4, 0.5, 0.5, 0.5], /^Not so far\. .* still be filling up\.$/],
  ['collecting', [], /too few samples/],
  ['off', [], /--hit-ratio-curve true/],
])('summarizes a %s curve of %j', (state, ratios, summary) => {
  expect(node(state, 1, ratios).summary).toMatch(summary);
});

it('weights the nodes of a cluster by their reads', () => {
  const curves = [node('ready', 30, [0, 0, 0.4, 1]), node('warming', 10, [0.4, 0.8, 0.8, 1])];
  const { state, points } = combineCurves([...curves, node('collecting', 1)]);
  expect(state).toBe('warming');
  expect(points.map(({ hit_ratio }) => hit_ratio)).toEqual([0.1, 0.2, 0.5, 1]);
  expect(points.map(({ memory_bytes }) => memory_bytes)).toEqual([1500, 3000, 6000, 12_000]);
});

it('has no curve for a cluster whose busy nodes have none', () => {
  const curves = [node('ready', 10, [1, 1, 1, 1]), node('collecting', 10)];
  expect(combineCurves(curves)).toMatchObject({ state: 'collecting', points: [] });
  expect(combineCurves([node('off', 0)]).state).toBe('off');
});

it('rejects a malformed curve from a peer', () => {
  const curve = node('ready', 1, [1, 1, 1, 1]);
  expect(isCurve(JSON.parse(JSON.stringify(curve)))).toBe(true);
  for (const value of [undefined, { ...curve, points: [null] }, { ...curve, window_ms: '1' }])
    expect(isCurve(value)).toBe(false);
});
