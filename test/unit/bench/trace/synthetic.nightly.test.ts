import { describe, expect, test } from 'vitest';
import { Lru } from '../../../../bench/trace/reference/lru.js';
import { optimalMisses } from '../../../../bench/trace/reference/references.js';
import { countMisses } from '../../../../bench/trace/reference/simulation.js';
import type { Stream } from '../../../../bench/trace/stream.js';
import { generate, SYNTHETIC_TRACES } from '../../../../bench/trace/synthetic.js';

const OPTIONS = { requests: 60_000, keys: 3000, seed: 9 };

function requestsOf({ keys, keyCount }: Stream): number[] {
  const counts = Array.from({ length: keyCount }, () => 0);
  for (const key of keys) counts[key] = (counts[key] ?? 0) + 1;
  return counts;
}

/** The fraction of requests that go to the most popular 10 % of keys. */
function topTenth(stream: Stream): number {
  const counts = requestsOf(stream).sort((a, b) => b - a);
  const top = counts.slice(0, Math.ceil(counts.length / 10)).reduce((sum, count) => sum + count, 0);
  return top / stream.keys.length;
}

const lruMisses = ({ keys, keyCount }: Stream, capacity: number): number =>
  countMisses(new Lru(capacity, keyCount), keys);

describe('synthetic traces', () => {
  test.each(SYNTHETIC_TRACES)(
    '%s numbers keys by first appearance and is deterministic',
    (name) => {
      const stream = generate(name, OPTIONS);
      expect(stream.keys.length).toBe(OPTIONS.requests);
      expect(stream.keyCount).toBe(new Set(stream.keys).size);
      let known = 0;
      const ahead = stream.keys.findIndex((key) => {
        if (key === known) known++;
        return key >= known;
      });
      expect(ahead).toBe(-1);
      expect(generate(name, OPTIONS)).toEqual(stream);
      if (name === 'loop') return;
      expect(generate(name, { ...OPTIONS, seed: 10 }).keys).not.toEqual(stream.keys);
    },
  );

  test('zipf concentrates requests on few keys', () => {
    const stream = generate('zipf', OPTIONS);
    expect(topTenth(stream)).toBeGreaterThan(0.6);
    expect(stream.keyCount).toBeLessThanOrEqual(OPTIONS.keys);
  });

  test('scans request keys once and pollute an LRU', () => {
    const stream = generate('scan-zipf', OPTIONS);
    const once = requestsOf(stream).filter((count) => count === 1).length;
    expect(once).toBeGreaterThanOrEqual(OPTIONS.requests * 0.3);
    const capacity = 300;
    const scans = OPTIONS.requests * 0.3;
    const popular = lruMisses(generate('zipf', OPTIONS), capacity) * 0.7;
    expect(lruMisses(stream, capacity) - scans).toBeGreaterThan(popular);
  });

  test('a loop defeats a smaller LRU, but not OPT', () => {
    const stream = generate('loop', OPTIONS);
    expect(stream.keyCount).toBe(3000);
    expect(lruMisses(stream, 2999)).toBe(OPTIONS.requests);
    expect(lruMisses(stream, 3000)).toBe(3000);
    expect(optimalMisses(stream, 1500)).toBeLessThan(OPTIONS.requests * 0.6);
    // Even a short trace makes three passes.
    expect(generate('loop', { ...OPTIONS, requests: 300 }).keyCount).toBe(100);
  });

  test('the hot set shifts', () => {
    const stream = generate('shifting', OPTIONS);
    const tenth = OPTIONS.requests / 10;
    const part = (from: number): Stream => {
      const keys = stream.keys.slice(from, from + tenth);
      return { ...stream, keys };
    };
    const favourite = (slice: Stream): number => {
      const counts = requestsOf(slice);
      return counts.indexOf(Math.max(...counts));
    };
    expect(favourite(part(0))).not.toBe(favourite(part(5 * tenth)));
    expect(topTenth(stream)).toBeLessThan(topTenth(generate('zipf', OPTIONS)));
  });

  test('ttl-mix never requests an expired key', () => {
    const stream = generate('ttl-mix', OPTIONS);
    const { expiries = new Uint32Array(0) } = stream;
    expect(expiries.length).toBe(stream.keyCount);
    expect(stream.keys.findIndex((key, at) => at >= (expiries[key] ?? 0))).toBe(-1);
    const alive = expiries.filter((end) => end > OPTIONS.requests).length;
    expect(alive).toBeGreaterThan(0);
    expect(alive).toBeLessThan(stream.keyCount * 0.9);
  });
});
