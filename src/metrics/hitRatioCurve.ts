/** The hit ratio curve of a node and of a cluster, for `/v1/stats` and `/metrics`. */

import { sumOf } from '../base/sum.js';
import {
  CURVE_STATES,
  curveOf,
  type HitRatioCurve,
  MEMORY_FACTORS,
} from '../protocol/http/hitRatioCurve.js';
import { type Family, labelled } from './family.js';
import type { MetricSources } from './snapshot.js';

/** A cluster has a curve if the nodes with an estimate serve this share of its reads. */
const MIN_COVERED_SHARE = 0.9;

export function curveOfNode({ estimator, info }: MetricSources): HitRatioCurve {
  return estimator?.curve() ?? curveOf('off', info.memoryBytes);
}

/** Validates a peer's response. */
export function isCurve(value: unknown): value is HitRatioCurve {
  const { state, summary, points, ...curve } = (value ?? {}) as Partial<HitRatioCurve>;
  if (!CURVE_STATES.some((known) => known === state) || !Array.isArray(points)) return false;
  const figures = [
    ...[curve.memory_bytes, curve.window_ms, curve.reads_per_second, curve.sampled_reads],
    ...points.map((point) => point?.hit_ratio),
  ];
  const isComplete = points.length === 0 || points.length === MEMORY_FACTORS.length;
  return isComplete && typeof summary === 'string' && figures.every(Number.isFinite);
}

const readRate = (curve: HitRatioCurve): number => curve.reads_per_second;

/** The curve for scaling the memory of all nodes alike. Each node is weighted by its reads. */
export function combineCurves(curves: readonly HitRatioCurve[]): HitRatioCurve {
  const memoryBytes = sumOf(curves, (curve) => curve.memory_bytes);
  if (curves.every(({ state }) => state === 'off')) return curveOf('off', memoryBytes);
  const window = {
    window_ms: Math.max(...curves.map((curve) => curve.window_ms)),
    reads_per_second: sumOf(curves, readRate),
    sampled_reads: sumOf(curves, (curve) => curve.sampled_reads),
  };
  const known = curves.filter(({ points }) => points.length > 0);
  const covered = sumOf(known, readRate);
  if (covered === 0 || covered < MIN_COVERED_SHARE * window.reads_per_second)
    return curveOf('collecting', memoryBytes, [], window);
  const ratios = MEMORY_FACTORS.map(
    (_, at) =>
      sumOf(known, (curve) => readRate(curve) * (curve.points[at]?.hit_ratio ?? 0)) / covered,
  );
  const isWarming = known.some(({ state }) => state === 'warming');
  return curveOf(isWarming ? 'warming' : 'ready', memoryBytes, ratios, window);
}

/** Rates instead of ratios, so that they can be summed over nodes. Empty without an estimate. */
export function curveFamilies(sources: MetricSources): Family[] {
  const { points, reads_per_second: reads } = curveOfNode(sources);
  const family = (outcome: string, share: (hitRatio: number) => number): Family =>
    labelled(
      `orlop_estimated_${outcome}_per_second`,
      `Recent rate of ${outcome} if the memory were multiplied by memory_factor`,
      'memory_factor',
      points.map((point) => [String(point.memory_factor), reads * share(point.hit_ratio)]),
    );
  return [family('hits', (ratio) => ratio), family('misses', (ratio) => 1 - ratio)];
}
