/** The hit ratio at other memory sizes, as `GET /v1/stats` reports it. */

/** The memory sizes of a curve, as multiples of the actual one. */
export const MEMORY_FACTORS = [0.5, 1, 2, 4] as const;

export interface CurvePoint {
  readonly memory_factor: number;
  readonly memory_bytes: number;
  /** From 0 to 1. Measured for the factor 1. A read from the disk tier counts as a miss. */
  readonly hit_ratio: number;
}

/**
 * `collecting`: the sample does not support an estimate. `warming`: the store is still filling, or
 * the larger caches would be, so the hit ratios may yet rise.
 */
export const CURVE_STATES = ['off', 'collecting', 'warming', 'ready'] as const;
export type CurveState = (typeof CURVE_STATES)[number];

export interface HitRatioCurve {
  readonly state: CurveState;
  /** Answers "would more memory help?" in plain sentences. */
  readonly summary: string;
  readonly memory_bytes: number;
  /** The recent time that the curve describes. */
  readonly window_ms: number;
  readonly reads_per_second: number;
  /** The reads of sampled keys in the window. */
  readonly sampled_reads: number;
  /** One for each of `MEMORY_FACTORS`, or none if the state is `off` or `collecting`. */
  readonly points: readonly CurvePoint[];
}

export interface ClusterCurves {
  /** Of the nodes that responded. */
  readonly hit_ratio_curve: HitRatioCurve;
  /** Empty on a standalone node. */
  readonly nodes: readonly { readonly id: string; readonly hit_ratio_curve: HitRatioCurve }[];
  readonly unreachable: readonly string[];
}

/** A smaller change of the hit ratio is within the error of the estimate. */
const MIN_CHANGE = 0.01;

const OFF_SUMMARY =
  'Unknown. The estimate is off, as it is by default in a very small container. ' +
  'Start the nodes with --hit-ratio-curve true to get it.';

const percent = (ratio: number): string => `${(100 * ratio).toFixed(1)}%`;

function describeMore(state: CurveState, [, now = 0, twice = 0, fourTimes = 0]: number[]): string {
  const rise = (ratio: number): string =>
    `would raise the hit ratio from ${percent(now)} to ${percent(ratio)}.`;
  if (twice - now >= MIN_CHANGE) return `Yes. Twice the memory ${rise(twice)}`;
  if (fourTimes - now >= MIN_CHANGE) return `Only much more. Four times as much ${rise(fourTimes)}`;
  const answer = state === 'warming' ? 'Not so far' : 'No';
  return `${answer}. With four times the memory, the hit ratio would stay near ${percent(now)}.`;
}

function summarize(state: CurveState, points: readonly CurvePoint[]): string {
  if (state === 'off') return OFF_SUMMARY;
  if (state === 'collecting') return 'Not known yet. There are too few samples of recent reads.';
  const ratios = points.map(({ hit_ratio }) => hit_ratio);
  const [half = 0, now = 0] = ratios;
  const enough =
    state === 'warming'
      ? 'It is too early to tell whether less would do.'
      : 'Half the memory would do as well.';
  const less =
    now - half < MIN_CHANGE ? enough : `Half the memory would lower it to ${percent(half)}.`;
  const caveat = state === 'warming' ? ' A larger cache would still be filling up.' : '';
  return `${describeMore(state, ratios)} ${less}${caveat}`;
}

/** Builds a curve from the hit ratio at each of `MEMORY_FACTORS`. */
export function curveOf(
  state: CurveState,
  memoryBytes: number,
  ratios: number[] = [],
  window = { window_ms: 0, reads_per_second: 0, sampled_reads: 0 },
): HitRatioCurve {
  const points = MEMORY_FACTORS.slice(0, ratios.length).map((factor, at) => ({
    memory_factor: factor,
    memory_bytes: Math.floor(factor * memoryBytes),
    hit_ratio: Number(ratios[at]?.toFixed(4)),
  }));
  const summary = summarize(state, points);
  return { state, summary, memory_bytes: memoryBytes, ...window, points };
}
