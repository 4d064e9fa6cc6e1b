/** Accumulates the nodes' samples, and combines them into one series for the cluster. */
import type { ByNode, Diagnostics, HistorySample } from '../../protocol/http/diagnostics.js';

export const WINDOW_MS = 15 * 60_000;

export interface History {
  readonly intervalMs: number;
  /** By node, the oldest first. A node that is down keeps its samples until they are too old. */
  readonly samples: ReadonlyMap<string, readonly HistorySample[]>;
  readonly responded: readonly string[];
  readonly unreachable: readonly string[];
  /** The latest time for which every responding node has reported. */
  readonly completeMs: number | undefined;
}

export function mergeHistory(
  previous: History | undefined,
  update: ByNode<Diagnostics['history']>,
): History {
  const samples = new Map(previous?.samples);
  for (const { node, samples: added } of update.nodes) {
    const firstMs = added[0]?.time_ms ?? Infinity;
    const kept = samples.get(node)?.filter(({ time_ms }) => time_ms < firstMs) ?? [];
    samples.set(node, [...kept, ...added]);
  }
  for (const [node, all] of samples) {
    const recent = all.filter(({ time_ms }) => time_ms > update.now_ms - WINDOW_MS);
    if (recent.length === 0) samples.delete(node);
    else samples.set(node, recent);
  }
  const responded = update.nodes.map(({ node }) => node);
  const latest = responded.flatMap((node) => samples.get(node)?.at(-1)?.time_ms ?? []);
  return {
    intervalMs: update.nodes[0]?.interval_ms ?? previous?.intervalMs ?? WINDOW_MS,
    samples,
    responded,
    unreachable: update.unreachable,
    completeMs: latest.length === 0 ? undefined : Math.min(...latest),
  };
}

/** The samples of the selected nodes at one time. Empty where none has reported. */
export interface Point {
  readonly timeMs: number;
  readonly samples: readonly HistorySample[];
}

/** One point per interval, for one node or, if `node` is empty, for all. */
export function pointsOf(history: History, node: string, windowMs: number): Point[] {
  const { completeMs, intervalMs } = history;
  if (completeMs === undefined) return [];
  const byTime = new Map<number, HistorySample[]>();
  for (const [name, samples] of history.samples) {
    if (node !== '' && name !== node) continue;
    for (const sample of samples)
      byTime.set(sample.time_ms, [...(byTime.get(sample.time_ms) ?? []), sample]);
  }
  const startMs = Math.max(completeMs - windowMs, Math.min(...byTime.keys()));
  const points: Point[] = [];
  // Later samples are left out, because a sum over only some nodes would look like a drop.
  for (let timeMs = completeMs; timeMs >= startMs; timeMs -= intervalMs)
    points.push({ timeMs, samples: byTime.get(timeMs) ?? [] });
  return points.reverse();
}
