import { describe, expect, test } from 'vitest';
import { Replayer, type ReplayState } from '../../../../bench/trace/store/replayer.js';
import { type Sizing, sizingFor } from '../../../../bench/trace/store/sizing.js';
import { seededRandom } from '../../../../src/base/random.js';
import { Arena } from '../../../../src/store/arena.js';

const START_MS = 1_700_000_000_000;

function sharedFor(
  keys: readonly number[],
  sizing: Sizing,
  expiries: readonly number[] = [],
): ReplayState {
  const keyCount = Math.max(...keys) + 1;
  return {
    keys: Uint32Array.from(keys),
    copies: { count: 1, keyCount, requests: keys.length },
    expiries: Uint32Array.from(expiries),
    locks: new Int32Array(new SharedArrayBuffer(4 * keyCount)),
    cursor: new Int32Array(new SharedArrayBuffer(4)),
    startMs: START_MS,
    sizing,
  };
}

/** Replays on a store large enough for all keys. */
function replay(keys: readonly number[], expiries?: readonly number[]) {
  const sizing = sizingFor(5000, 1);
  const arena = Arena.create({
    memoryBytes: sizing.memoryBytes,
    segmentBytes: sizing.segmentBytes,
    lanes: 1,
  });
  const shared = sharedFor(keys, sizing, expiries);
  const replayer = new Replayer(arena.openLane(0), arena.constant('PERMISSIONS_CLIENT'), shared);
  return { replayed: replayer.run(), shared, stats: arena.stats() };
}

describe('a replay', () => {
  test('misses each key once if all fit', () => {
    const random = seededRandom(3);
    const keys = Array.from({ length: 20_000 }, () => random.below(500));
    const { replayed, stats, shared } = replay(keys);
    expect(replayed).toEqual({ requests: keys.length, misses: 500, waits: 0 });
    expect(stats.items).toBe(500);
    expect(stats.hits).toBe(keys.length - 500);
    expect(shared.locks.every((lock) => lock === 0)).toBe(true);
  });

  test('sends one GET per request, even for repeats within a frame', () => {
    const keys = [1, 1, 1, 2, 1, 2, 2, 3, 3, 3, 3];
    const { replayed, stats } = replay(keys);
    expect(replayed).toEqual({ requests: keys.length, misses: 3, waits: 0 });
    expect(stats.commands.get.ok + stats.commands.get.miss).toBe(keys.length);
    expect(stats.commands.set.ok).toBe(3);
  });

  test('expires keys by the simulated clock', () => {
    // Key 0 expires at request 200, before it is read again. Key 1 does not expire.
    const filler = (from: number, count: number) =>
      Array.from({ length: count }, (_, i) => from + i);
    const keys = [0, 1, ...filler(10, 298), 0, 1];
    const expiries = Array.from({ length: 400 }, () => 100_000);
    expiries[0] = 200;
    expect(replay(keys, expiries).replayed.misses).toBe(keys.length - 1);
    expect(replay(keys).replayed.misses).toBe(keys.length - 2);
  });

  test('shares the trace between lanes', () => {
    const sizing = sizingFor(2000, 2);
    const { memoryBytes, segmentBytes } = sizing;
    const arena = Arena.create({ memoryBytes, segmentBytes, lanes: 2 });
    const shared = sharedFor([4, 5, 4, 6, 5, 4], sizing);
    const permissions = arena.constant('PERMISSIONS_CLIENT');
    const [first, second] = [0, 1].map(
      (lane) => new Replayer(arena.openLane(lane), permissions, shared),
    );
    // Chunks come from a shared cursor, so the second replayer finds no work left.
    expect(first?.run()).toEqual({ requests: 6, misses: 3, waits: 0 });
    expect(second?.run()).toEqual({ requests: 0, misses: 0, waits: 0 });
  });
});

describe('replay sizing', () => {
  test.each([10, 63, 137, 204, 300, 763, 2048, 7634, 8646, 31_533, 315_331])(
    'a segment holds at most 1/64 of %i items, with little waste',
    (capacity) => {
      const sizing = sizingFor(capacity, 2);
      const headerBytes = sizing.keyBytes > 255 ? 22 : 18;
      const itemBytes = Math.ceil((headerBytes + sizing.keyBytes + sizing.valueBytes) / 2) * 2;
      const fit = Math.floor(sizing.segmentBytes / itemBytes);
      expect(fit).toBe(sizing.itemsPerSegment);
      if (capacity >= 64) expect(fit * 64).toBeLessThanOrEqual(capacity);
      else expect(fit).toBe(1);
      expect(fit * itemBytes).toBeGreaterThan(sizing.segmentBytes * 0.9);
      expect(sizing.memoryBytes).toBeGreaterThanOrEqual(2 * capacity * itemBytes);
      expect(sizing.frame).toBeLessThanOrEqual(Math.max(1, capacity / 64));
      expect(sizing.valueBytes % 4).toBe(0);
    },
  );
});
