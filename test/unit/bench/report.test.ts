import { encodeIntoCompressedBase64 } from 'hdr-histogram-js';
import { describe, expect, test } from 'vitest';
import { ORLOP } from '../../../bench/lib/binaries.js';
import { cpuSecondsIn } from '../../../bench/lib/processCpu.js';
import { median, type Row, rateText, rowsJson, table, usText } from '../../../bench/lib/report.js';
import { runOrder } from '../../../bench/server/loadTest.js';
import {
  distribution,
  LatencyCounts,
  mergeHistograms,
  newLatencies,
  percentileUs,
  TICKS_PER_MS,
} from '../../../src/cli/bench/latencies.js';

const row: Row = {
  system: 'orlop',
  scenario: 'load depth 1',
  opsPerSecond: 144_000.49,
  p50Us: 318.94,
  p99Us: 866.26,
  p999Us: null,
  cpuUsPerOp: 6.19051,
  driverCpu: 0.83333,
};

describe('report', () => {
  test('the JSON is an array with exactly the documented fields', () => {
    const parsed: unknown = JSON.parse(rowsJson([row, row]));
    const written = {
      system: 'orlop',
      scenario: 'load depth 1',
      opsPerSecond: 144_000,
      p50Us: 318.9,
      p99Us: 866.3,
      p999Us: null,
      cpuUsPerOp: 6.1905,
      driverCpu: 0.833,
    };
    expect(parsed).toEqual([written, written]);
  });

  test('no rows give an empty array', () => {
    expect(JSON.parse(rowsJson([]))).toEqual([]);
  });

  test('takes the median of odd and even counts, and rejects an empty list', () => {
    expect(median([3, 1, 2])).toBe(2);
    expect(median([4, 1, 2, 3])).toBe(2.5);
    expect(() => median([])).toThrow('median of an empty list');
  });

  test('formats rates, latencies and tables', () => {
    expect(rateText(8_534_000)).toBe('8.53 M/s');
    expect(rateText(144_400)).toBe('144 k/s');
    expect(rateText(12)).toBe('12 /s');
    expect(usText(1.256)).toBe('1.26');
    expect(usText(4321.4)).toBe('4321');
    expect(usText(null)).toBe('–');
    expect(table(['name', 'rate'], [['one', '2']])).toContain('│ one  │    2 │');
  });
});

describe('latencies', () => {
  test('histograms survive encoding and merge', () => {
    const fast = newLatencies();
    fast.recordValueWithCount(TICKS_PER_MS, 99);
    const slow = newLatencies();
    slow.recordValue(50 * TICKS_PER_MS);
    const sum = mergeHistograms([
      encodeIntoCompressedBase64(fast),
      encodeIntoCompressedBase64(slow),
    ]);
    expect(sum.totalCount).toBe(100);
    expect(percentileUs(sum, 50)).toBeCloseTo(1000, -1);
    expect(percentileUs(sum, 100)).toBeCloseTo(50_000, -2);
    expect(distribution(sum)).toContain('Percentile');
  });

  test('the fast recorder matches a plain histogram', () => {
    const counts = new LatencyCounts();
    counts.record(3, 1000);
    counts.clear();
    const reference = newLatencies();
    for (const [ms, count] of [
      [0, 1],
      [0.3129, 7],
      [26.2, 5],
      [26.3, 4],
      [70_000, 2],
    ] as const) {
      counts.record(ms, count);
      reference.recordValueWithCount(Math.min(60_000, ms) * TICKS_PER_MS, count);
    }
    expect(distribution(counts.histogram())).toBe(distribution(reference));
  });
});

describe('CPU time', () => {
  test('is parsed after a process name with spaces and brackets', () => {
    const stat = '42 (a (b) c) S 1 42 42 0 -1 4194304 100 0 0 0 250 150 0 0 20 0 4 0 100';
    expect(cpuSecondsIn(stat)).toBe(4);
    expect(() => cpuSecondsIn('42 (a) S 1')).toThrow('malformed /proc/PID/stat');
  });
});

test('servers alternate scenario by scenario, with one frame per batch', () => {
  const redis = { id: 'redis', name: 'Redis', system: 'redis' } as const;
  const order = runOrder([{ binary: ORLOP }, { binary: redis }]);
  expect(order.map(([{ binary }, { name, perFrame }]) => [binary.id, name, perFrame])).toEqual([
    ['orlop', 'depth 1', 1],
    ['redis', 'depth 1', 1],
    ['orlop', 'depth 16', 16],
    ['redis', 'depth 16', 16],
    ['orlop', 'depth 16, one frame per request', 1],
    ['orlop', 'depth 64', 64],
    ['redis', 'depth 64', 64],
    ['orlop', 'depth 64, one frame per request', 1],
  ]);
});
