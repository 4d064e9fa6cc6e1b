/**
 * Estimates the size and request rate of each range. Every node samples its own keys and the
 * requests that clients send to it, and the controller merges the estimates. A request is counted
 * only on the node that received it, so rates are summed. The size of a range is the largest that
 * any owner reports.
 */

import { rangeOf } from '../../topology/partition.js';
import type { KeyRange } from '../../topology/topology.js';
import { findSplitPoint, type WeightedKey } from './splitPoint.js';
import type { RangeReport } from './splitPolicy.js';

/** One node's estimate for one range. */
export interface RangeLoad extends Omit<RangeReport, 'from'> {
  readonly id: number;
}

/** One node's estimates under topology `version`. */
export interface NodeLoads {
  readonly version: number;
  /** Ranges without data or requests are omitted. */
  readonly ranges: readonly RangeLoad[];
}

/** A sample of a node's store. */
export interface StoreSample {
  readonly keys: readonly Uint8Array[];
  /** A subset of the keys, weighted by value size in bytes. */
  readonly values: readonly WeightedKey[];
  /** Total number of keys on the node. */
  readonly items: number;
}

/** Split points are sent only for this many of the largest and of the busiest ranges. */
const MAX_SPLIT_POINTS_SENT = 64;

function byRange(ranges: readonly KeyRange[], sample: readonly WeightedKey[]): WeightedKey[][] {
  const parts = ranges.map((): WeightedKey[] => []);
  for (const item of sample) parts[rangeOf(ranges, item.key)]?.push(item);
  return parts;
}

const weightOf = (sample: readonly WeightedKey[]): number =>
  sample.reduce((sum, { weight }) => sum + weight, 0);

/** Weights each sampled key by the bytes of all the items that it represents. */
function weighByBytes(
  ranges: readonly KeyRange[],
  { keys, values, items }: StoreSample,
): WeightedKey[] {
  const scale = keys.length === 0 ? 0 : Math.max(items, keys.length) / keys.length;
  const mean = weightOf(values) / Math.max(1, values.length);
  const means = byRange(ranges, values).map((inRange) =>
    inRange.length === 0 ? mean : weightOf(inRange) / inRange.length,
  );
  return keys.map((key) => {
    const valueBytes = means[rangeOf(ranges, key)] ?? mean;
    return { key, weight: scale * (key.length + valueBytes) };
  });
}

/** Estimates range loads from a store sample and the requests sampled during `windowMs`. */
export function estimateLoads(
  ranges: readonly KeyRange[],
  store: StoreSample,
  requests: readonly WeightedKey[],
  windowMs: number,
): RangeLoad[] {
  const sizes = byRange(ranges, weighByBytes(ranges, store));
  const requestsByRange = byRange(ranges, requests);
  const loads = ranges.map(({ id }, at): RangeLoad => {
    const size = sizes[at] ?? [];
    const rangeRequests = requestsByRange[at] ?? [];
    return {
      id,
      bytes: Math.round(weightOf(size)),
      requestsPerSecond: Math.round((weightOf(rangeRequests) * 1000) / windowMs),
      sizeSplitPoint: findSplitPoint(size),
      loadSplitPoint: findSplitPoint(rangeRequests),
    };
  });
  return loads.filter(({ bytes, requestsPerSecond }) => bytes > 0 || requestsPerSecond > 0);
}

function largest(loads: readonly RangeLoad[], measure: (load: RangeLoad) => number): RangeLoad[] {
  return loads.toSorted((a, b) => measure(b) - measure(a)).slice(0, MAX_SPLIT_POINTS_SENT);
}

/** Merges the estimates of several nodes, in range order. */
export function mergeLoads(
  ranges: readonly KeyRange[],
  nodes: readonly NodeLoads[],
): RangeReport[] {
  const all = new Map<number, RangeLoad[]>(ranges.map(({ id }) => [id, []]));
  for (const load of nodes.flatMap((node) => node.ranges)) all.get(load.id)?.push(load);
  return ranges.map(({ id, from }) => {
    const loads = all.get(id) ?? [];
    const [biggest] = largest(loads, (load) => load.bytes);
    const [hottest] = largest(loads, (load) => load.requestsPerSecond);
    return {
      from,
      bytes: biggest?.bytes ?? 0,
      requestsPerSecond: loads.reduce((sum, load) => sum + load.requestsPerSecond, 0),
      sizeSplitPoint: biggest?.sizeSplitPoint,
      loadSplitPoint: hottest?.loadSplitPoint,
    };
  });
}

const hexOf = (key: Uint8Array | undefined): string | null =>
  key === undefined ? null : Buffer.from(key).toString('hex');

/** The JSON sent to other nodes. Most split points are omitted so that it fits in one message. */
export function encodeLoads({ version, ranges }: NodeLoads): object {
  const large = new Set(largest(ranges, ({ bytes }) => bytes));
  const hot = new Set(largest(ranges, ({ requestsPerSecond }) => requestsPerSecond));
  return {
    number: version,
    ranges: ranges.map((load) => {
      const { id, bytes, requestsPerSecond } = load;
      const sizeSplitPoint = large.has(load) ? hexOf(load.sizeSplitPoint) : null;
      const loadSplitPoint = hot.has(load) ? hexOf(load.loadSplitPoint) : null;
      return [id, bytes, requestsPerSecond, sizeSplitPoint, loadSplitPoint];
    }),
  };
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value) && value >= 0;
}

function parseKey(value: unknown): Uint8Array | undefined {
  if (typeof value !== 'string' || value === '') return undefined;
  return Uint8Array.from(Buffer.from(value, 'hex'));
}

/** Parses the output of `encodeLoads`. Returns undefined if it is malformed. */
export function parseLoads(response: unknown): NodeLoads | undefined {
  const { number: version, ranges } = (response ?? {}) as { number?: unknown; ranges?: unknown };
  if (!isCount(version) || !Array.isArray(ranges)) return undefined;
  const loads = ranges.map((entry: unknown): RangeLoad | undefined => {
    if (!Array.isArray(entry)) return undefined;
    const [id, bytes, requestsPerSecond, ...keys] = entry as unknown[];
    if (!isCount(id) || !isCount(bytes) || !isCount(requestsPerSecond)) return undefined;
    const [sizeSplitPoint, loadSplitPoint] = keys.map(parseKey);
    return { id, bytes, requestsPerSecond, sizeSplitPoint, loadSplitPoint };
  });
  const valid = loads.filter((load) => load !== undefined);
  return valid.length === loads.length ? { version, ranges: valid } : undefined;
}
