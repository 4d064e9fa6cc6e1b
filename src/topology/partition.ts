/**
 * Maps a key to its partition: a routing slot or a key range. Ranges order keys bytewise, so
 * adjacent keys stay together and a hot or large range can be split.
 */
import { routingSlotOf } from '../base/slot.js';
import { compareKeys, type KeyRange, type Layout, type Partitioner } from './topology.js';

/** The index of the range containing `key`. */
export function rangeOf(ranges: readonly KeyRange[], key: Uint8Array): number {
  let low = 0;
  let high = ranges.length - 1;
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    if (compareKeys((ranges[middle] as KeyRange).from, key) <= 0) low = middle;
    else high = middle - 1;
  }
  return low;
}

/** The first keys of the ranges of both layouts, in order and without repetitions. */
export function splitPointsOf(a: Layout, b: Layout): Uint8Array[] {
  const starts = [...a.ranges, ...b.ranges].map(({ from }) => from).sort(compareKeys);
  return starts.filter((from, at) => at === 0 || compareKeys(starts[at - 1] ?? from, from) < 0);
}

/** The zero-based partition of the key in `bytes[at, end)`. */
export function partitionOf(
  layout: Layout,
  partitioner: Partitioner,
  bytes: Uint8Array,
  at = 0,
  end = bytes.length,
): number {
  if (partitioner === 'hash') return routingSlotOf(layout.unsharded ?? 0, bytes, at, end);
  return rangeOf(layout.ranges, bytes.subarray(at, end));
}
