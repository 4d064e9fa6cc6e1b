import { expect, it } from 'vitest';
import type { Timers } from '../../../src/base/timers.js';
import type { Item } from '../../../src/cli/itemReader.js';
import { isLoss, Warmer } from '../../../src/cli/warm/warmer.js';
import { ManualTimers } from '../../support/manualTimers.js';

/** A warmer whose sleeps advance the clock, and whose target records when it is written to. */
function setUp(rate: number) {
  const clock = new ManualTimers();
  const after: Timers['after'] = (delayMs, task) => {
    const timer = clock.after(delayMs, task);
    clock.advance(delayMs);
    return timer;
  };
  const writesMs: number[] = [];
  const send = async <T>(): Promise<T> => (writesMs.push(clock.monotonicMs()) > 0) as T;
  const timers = { after } as Timers;
  const warmer = new Warmer({ target: { send }, clock, timers, onProgress: () => {} }, rate);
  return { clock, warmer, writesMs };
}

function items(count: number, expiryMs = 0): Item[] {
  const fields = { kind: 'put', encoding: 0, version: 1n, expiryMs } as const;
  return Array.from({ length: count }, () => ({
    key: Buffer.from('k'),
    value: Buffer.of(),
    fields,
  }));
}

it.each([1, 30, 1000])('keeps to %d keys per second, also after a pause', async (rate) => {
  const { clock, warmer, writesMs } = setUp(rate);
  await warmer.copy(items(1));
  clock.advance(60_000);
  const startMs = clock.monotonicMs();
  await warmer.copy(items(3 * rate));
  const inFirstSecond = writesMs.slice(1).filter((atMs) => atMs - startMs < 999);
  expect(inFirstSecond).toHaveLength(rate);
  expect(warmer.copied).toBe(3 * rate + 1);
});

it('skips expired items, which is no loss', async () => {
  const { clock, warmer, writesMs } = setUp(Infinity);
  clock.advance(10);
  await warmer.copy([...items(2, clock.nowMs()), ...items(1, clock.nowMs() + 1)]);
  expect([writesMs.length, [...warmer.skipped], isLoss('expired')]).toEqual([
    1,
    [['expired', 2]],
    false,
  ]);
});
