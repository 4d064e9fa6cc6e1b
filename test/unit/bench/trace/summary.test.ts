import { describe, expect, test } from 'vitest';
import { itemsFor, parseCapacity } from '../../../../bench/trace/capacity.js';
import type { Baselines, Point, TraceRow } from '../../../../bench/trace/point.js';
import { pointTable } from '../../../../bench/trace/pointTable.js';
import { bestOf, summary } from '../../../../bench/trace/summary.js';

const REQUESTS = 10_000;
const LABEL = 'web, capacity 2000';
const OVER_BEST = 's3fifo vs the best policy:';
const BASELINES: Baselines = { opt: 1000, pureLfu: 3000, lru: 2100, s3fifoAtTwo: 1990 };

function row(policy: TraceRow['policy'], misses: number, more: Partial<TraceRow> = {}): TraceRow {
  const capacity = 2000;
  return {
    policy,
    threads: 1,
    capacity,
    requests: REQUESTS,
    misses,
    referenceMisses: 2000,
    ...more,
  };
}

function pointOf(rows: readonly TraceRow[]): Point {
  const keys = new Uint32Array(REQUESTS);
  const stream = { name: 'web', keys, keyCount: 20_000, expiries: undefined };
  const capacity = rows[0]?.capacity ?? 0;
  return { stream, capacity, baselines: BASELINES, rows, otherEvictions: 0 };
}

describe('the summary', () => {
  test('the best result excludes the optimum', () => {
    expect(bestOf([row('lru', 2040), row('fifo', 2050)], BASELINES)).toBe(1990);
    expect(bestOf([row('lru', 1985)], BASELINES)).toBe(1985);
    expect(bestOf([row('lru', 2500, { referenceMisses: 1800 })], BASELINES)).toBe(1800);
  });

  test('reports each policy, and the excess and saving of the default', () => {
    const points = [
      pointOf([row('s3fifo', 2010), row('s3fifo', 2090, { threads: 2 }), row('lru', 2000)]),
      pointOf([row('s3fifo', 1990), row('lru', 2030)]),
    ];
    expect(summary(points)).toEqual([
      `s3fifo vs its exact simulation: +4.50 % at most (${LABEL}, 2 thr)`,
      `lru vs its exact simulation: +1.50 % at most (${LABEL}, 1 thr)`,
      `${OVER_BEST} +5.0 % at most (${LABEL}, 2 thr)`,
      's3fifo vs exact LRU: 3.3 % fewer misses on average',
    ]);
    expect(summary([pointOf([row('s3fifo', 1990)])]).slice(1)).toEqual([
      `${OVER_BEST} +0.0 % at most (${LABEL}, 1 thr)`,
      's3fifo vs exact LRU: 5.2 % fewer misses on average',
    ]);
  });

  test('reports more misses than LRU as such', () => {
    expect(summary([pointOf([row('s3fifo', 2121)])]).at(-1)).toBe(
      's3fifo vs exact LRU: 1.0 % more misses on average',
    );
  });

  test('omits the lines of the default policy if it was not replayed', () => {
    expect(summary([pointOf([row('lru', 2000)])])).toEqual([
      `lru vs its exact simulation: +0.00 % at most (${LABEL}, 1 thr)`,
    ]);
  });

  test('the table shows the deviation of each replay', () => {
    const rows = [row('lru', 2010), row('lru', 2100, { threads: 2 })];
    const shown = pointTable(pointOf(rows));
    expect(shown).toContain('web: 10000 requests of 20000 keys, capacity 2000 (10.0 %)');
    expect(shown).toMatch(/lru +│ +2000 │ +0\.2000 │ +2010 │ +0\.2010 │ +\+0\.50 %/);
    expect(shown).toContain('+5.00 %');
    expect(shown).toMatch(/optimum +│ +1000 │/);
  });
});

describe('capacities', () => {
  test('are an item count or a percentage of the keys, and at least 1', () => {
    expect(itemsFor(parseCapacity('1000'), 20_484)).toBe(1000);
    expect(itemsFor(parseCapacity('1%'), 20_484)).toBe(204);
    expect(itemsFor(parseCapacity('10%'), 13_756)).toBe(1375);
    expect(itemsFor(parseCapacity('29%'), 100)).toBe(29);
    expect(itemsFor(parseCapacity('0.5%'), 20_000)).toBe(100);
    expect(itemsFor(parseCapacity('1%'), 10)).toBe(1);
    expect(itemsFor(parseCapacity('100%'), 77)).toBe(77);
  });

  test.each(['0', '0%', '-1', '101%', '1.5', 'ten', '', '%', '99999999999', '2147483648'])(
    '"%s" is rejected',
    (text) => {
      expect(() => parseCapacity(text)).toThrow(/capacity/);
    },
  );
});
