import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe, expect, test } from 'vitest';
import { HintBuffer } from '../../../../../src/cluster/replication/hints/hintBuffer.js';
import type { Hint } from '../../../../../src/cluster/replication/hints/hintEntry.js';

const hint = (key: string, version: number, length = 10): Hint => ({
  key,
  version: BigInt(version),
  record: new Uint8Array(length),
});

describe('HintBuffer', () => {
  const limits = { bytes: 100, ageMs: 1000 };

  test('counts the overhead of small hints towards its memory limit', () => {
    const hints = new HintBuffer({ bytes: 100_000, memoryBytes: 10_000, ageMs: 1000 });
    for (let n = 0; n < 100; n++) hints.add('a', hint(`k${n}`, 1), 0);
    expect([hints.countFor('a'), hints.needsRepair('a')]).toEqual([18, true]);
  });

  test('keeps the newest write per key until it is delivered', () => {
    const hints = new HintBuffer(limits);
    hints.add('a', hint('k', 2), 0);
    hints.add('a', hint('k', 1), 1);
    hints.add('a', hint('l', 1), 2);
    const first = hints.nextBatch('a', 15, 3, 9n);
    expect(first.map(({ key, version }) => [key, version])).toEqual([['k', 2n]]);
    hints.add('a', hint('k', 3), 4);
    hints.markDelivered('a', first);
    expect(hints.nextBatch('a', 100, 5, 9n).map(({ version }) => version)).toEqual([1n, 3n]);
    hints.markDelivered('a', hints.nextBatch('a', 100, 5, 9n));
    expect([hints.bytes, hints.countFor('a'), hints.needsRepair('a')]).toEqual([0, 0, false]);
  });

  test('skips future timestamps and reports whether other hints remain', () => {
    const hints = new HintBuffer(limits);
    hints.add('a', hint('k', 9), 0);
    expect([hints.hasBelow('a', 9n), hints.hasBelow('a', 10n), hints.hasBelow('b', 9n)]).toEqual([
      false,
      true,
      false,
    ]);
    hints.add('a', hint('l', 8), 1);
    expect(hints.hasBelow('a', 9n)).toBe(true);
    expect(hints.nextBatch('a', 100, 1, 9n).map(({ key }) => key)).toEqual(['l']);
  });

  test('evicts the oldest hints over the size limit and flags their node', () => {
    const hints = new HintBuffer(limits);
    hints.add('a', hint('k', 1, 60), 0);
    hints.add('b', hint('k', 1, 30), 1);
    hints.add('b', hint('l', 1, 30), 2);
    expect([hints.countFor('a'), hints.countFor('b'), hints.bytes]).toEqual([0, 2, 60]);
    expect([hints.needsRepair('a'), hints.needsRepair('b')]).toEqual([true, false]);
    hints.discardFor('b');
    hints.discardFor('a');
    expect([hints.bytes, hints.needsRepair('a')]).toEqual([0, false]);
  });

  test('reports size, age and the need for repair per node', () => {
    const hints = new HintBuffer(limits);
    hints.add('a', hint('k', 1, 60), 5);
    hints.add('a', hint('l', 1, 30), 7);
    expect([hints.bytesFor('a'), hints.ageMs('a', 25)]).toEqual([90, 20]);
    expect([hints.bytesFor('b'), hints.ageMs('b', 25)]).toEqual([0, 0]);
    hints.add('a', hint('m', 1, 30), 8);
    expect(hints.needsRepair('a')).toBe(true);
    hints.clearNeedsRepair('a');
    expect(hints.needsRepair('a')).toBe(false);
  });

  test('keeps the newest of very many small hints', () => {
    const hints = new HintBuffer({ bytes: 100_000, ageMs: 1000 });
    const record = new Uint8Array(1);
    for (let n = 0; n < 300_000; n++) hints.add('a', { key: `k${n}`, version: 1n, record }, 0);
    expect([hints.countFor('a'), hints.nextBatch('a', 1, 0, 9n)[0]?.key]).toEqual([
      100_000,
      'k200000',
    ]);
  });

  test('evicts hints over the age limit', () => {
    const hints = new HintBuffer(limits);
    hints.add('a', hint('k', 1), 0);
    hints.add('a', hint('l', 1), 500);
    expect(hints.nextBatch('a', 100, 1000, 9n).map(({ key }) => key)).toEqual(['l']);
    expect(hints.needsRepair('a')).toBe(true);
  });
});

test('frees replaced hints even while an older hint remains', async () => {
  const hints = new HintBuffer({ bytes: 1_000_000, ageMs: 1_000 });
  const records = Array.from({ length: 10_000 }, (_, n) => {
    const record = new Uint8Array(8);
    hints.add('b', { key: n === 0 ? 'once' : `${n % 100}`, version: BigInt(n), record }, 0);
    return new WeakRef(record);
  });
  await setImmediate();
  setFlagsFromString('--expose-gc');
  runInNewContext('gc()');
  expect(records.filter((record) => record.deref() !== undefined).length).toBeLessThan(500);
  expect(hints.countFor('b')).toBe(101);
});
