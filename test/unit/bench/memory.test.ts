import { describe, expect, test } from 'vitest';
import { NumberedSets, SETS } from '../../../bench/memory/numberedSets.js';
import type { OverheadResult } from '../../../bench/memory/overhead.js';
import { bytesPerItem, itemsPerFill, overheadOf } from '../../../bench/memory/perItem.js';
import {
  memcachedUsage,
  nodeUsage,
  redisUsage,
  residentBytesIn,
  residentBytesOf,
} from '../../../bench/memory/readings.js';
import { memoryJson, overheadRow, overheadTable } from '../../../bench/memory/rows.js';

const readings = {
  empty: { items: 0, residentBytes: 50_000, accountedBytes: 9000 },
  half: { items: 1000, residentBytes: 200_000, accountedBytes: 150_000 },
  whole: { items: 2000, residentBytes: 340_000, accountedBytes: 280_000 },
};

describe('bytes per item', () => {
  test('are computed from totals and slopes, excluding key and value', () => {
    expect(overheadOf(readings, 116, 500_000)).toEqual({
      resident: 290_000 / 2000 - 116,
      accounted: 280_000 / 2000 - 116,
      residentSlope: 140 - 116,
      accountedSlope: 130 - 116,
      full: null,
    });
  });

  test('of a full cache include all of its memory', () => {
    const full = { items: 3000, residentBytes: 1, accountedBytes: 1 };
    const overhead = overheadOf({ ...readings, full }, 116, 600_000);
    expect(overhead.full).toBe(200 - 116);
  });

  test('are an error without items', () => {
    expect(() => bytesPerItem(10, 0)).toThrow('cannot divide 10 bytes among 0 items');
    const { half } = readings;
    expect(() => overheadOf({ ...readings, whole: half }, 1, 1)).toThrow('among 0 items');
  });

  test('the fill size respects the memory, the item limit and the step', () => {
    const limits = { fillShare: 0.8, overheadBytes: 40, itemsMax: 10_000, step: 16 };
    expect(itemsPerFill(60, 1_000_000, limits)).toBe(4000);
    expect(itemsPerFill(60, 10_000_000, limits)).toBe(4992);
    expect(() => itemsPerFill(60, 1000, limits)).toThrow('too little memory');
  });
});

describe('readings', () => {
  test('converts the resident set from KiB', () => {
    expect(residentBytesIn('Name:\tnode\nVmHWM:\t  9 kB\nVmRSS:\t   1234 kB\n')).toBe(1234 * 1024);
    expect(() => residentBytesIn('Name:\tnode\n')).toThrow('no VmRSS in the process status');
    expect(residentBytesOf(process.pid)).toBeGreaterThan(10 * 2 ** 20);
  });

  test('node usage is everything except free segments', () => {
    const memory = { store_bytes: 1000, used_bytes: 5 };
    const segments = { total: 9, free: 3, bytes: 100 };
    const usage = nodeUsage({ items: { count: 7, bytes: 300 }, memory, segments });
    expect(usage).toEqual({ items: 7, accountedBytes: 700 });
  });

  test('Redis usage excludes its startup memory', () => {
    const info = '$60\r\n# Memory\r\nused_memory:5000\r\nused_memory_startup:900\r\n\r\n';
    expect(redisUsage(info, ':42\r\n')).toEqual({ items: 42, accountedBytes: 4100 });
    expect(() => redisUsage('$-1\r\n', ':42\r\n')).toThrow('report used_memory');
    expect(() => redisUsage(info, '-ERR\r\n')).toThrow('report DBSIZE');
  });

  test('memcached usage is the used chunks plus the hash table', () => {
    const stats = 'STAT curr_items 5\r\nSTAT hash_bytes 1000\r\nEND\r\n';
    const slabs = [1, 2].flatMap((slab) => [
      `STAT ${slab}:chunk_size ${slab * 100}`,
      `STAT ${slab}:used_chunks ${slab + 1}`,
      `STAT ${slab}:free_chunks 50`,
    ]);
    const usage = memcachedUsage(stats, `${slabs.join('\r\n')}\r\nEND\r\n`);
    expect(usage).toEqual({ items: 5, accountedBytes: 1000 + 2 * 100 + 3 * 200 });
  });
});

describe('numbered SETs', () => {
  const text = (sets: NumberedSets, from: number, bytes: number): string =>
    sets.pool.bytes.toString('latin1', from, from + bytes);

  test('are encoded correctly for Redis and memcached', () => {
    const redis = new NumberedSets('redis', { valueBytes: 8, hasTtl: true });
    redis.renumber(41);
    const first =
      '*5\r\n$3\r\nSET\r\n$16\r\nkey:000000000041\r\n$8\r\naaaaaaaa\r\n$2\r\nEX\r\n$4\r\n3600\r\n';
    expect(text(redis, 0, first.length)).toBe(first);
    expect(text(redis, first.length, first.length)).toBe(first.replace('41', '42'));
    expect(redis.pool.bytes.length).toBe(first.length * SETS);

    const memcached = new NumberedSets('memcached', { valueBytes: 3, hasTtl: false });
    expect(text(memcached, 0, 29)).toBe('ms key:000000000000 3\r\naaa\r\n'.padEnd(29, 'ms '));
    const expiring = new NumberedSets('memcached', { valueBytes: 3, hasTtl: true });
    expect(text(expiring, 0, 27)).toBe('ms key:000000000000 3 T3600');
  });

  test('are frames of 64 with replaceable keys for Orlop', () => {
    const sets = new NumberedSets('orlop', { valueBytes: 8, hasTtl: true });
    sets.renumber(7);
    const setBytes = 20 + 8 + 16 + 8;
    const { bytes, starts } = sets.pool;
    expect(starts.length).toBe(SETS / 64 + 1);
    for (const [index, number] of [
      [0, 7],
      [63, 70],
      [64, 71],
      [SETS - 1, SETS + 6],
    ] as const) {
      const frameAt = (starts[Math.floor(index / 64) + 1] ?? 0) - 64 * setBytes;
      const at = frameAt + (index % 64) * setBytes;
      expect(bytes.readUInt32LE(at)).toBe(setBytes);
      expect(bytes[at + 8]).toBe(0x11);
      expect(bytes.readUInt16LE(at + 12)).toBe(1);
      expect(bytes.readBigUInt64LE(at + 20)).toBe(3_600_000n);
      expect(bytes.toString('latin1', at + 28, at + 52)).toBe(
        `key:${String(number).padStart(12, '0')}aaaaaaaa`,
      );
    }
    expect(bytes.readUInt32LE((starts[1] ?? 0) - 64 * setBytes - 4)).toBe(0);
  });
});

describe('the report', () => {
  const result = (valueBytes: number, full: number): OverheadResult => ({
    system: 'orlop',
    server: 'Orlop',
    valueBytes,
    hasTtl: true,
    items: 2000,
    itemsFull: 3000,
    overhead: {
      resident: 30.04,
      accounted: 31.06,
      residentSlope: 29,
      accountedSlope: 28,
      full,
    },
  });

  test('is formatted as JSON rows and as a table', () => {
    const rows = [overheadRow(result(8, 33))];
    expect(JSON.parse(memoryJson(rows))).toEqual(rows);
    expect(rows[0]).toMatchObject({ residentPerItem: 30, accountedPerItem: 31.1, ttl: true });
    expect(overheadTable([result(8, 40)])).toMatch(/40\.0 │\n.*\nbytes per item/);
  });
});
