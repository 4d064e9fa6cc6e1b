import { expect, test } from 'vitest';
import { Futex } from '../../../src/base/futex.js';

const words = (): Int32Array<SharedArrayBuffer> => new Int32Array(new SharedArrayBuffer(8));

const woken = (futex: Futex, expected: number): Promise<string> =>
  new Promise((resolve) => futex.waitAsync(expected, () => resolve('woken')));

test('waitAsync wakes on notify, even if the notify came first', async () => {
  const futex = new Futex(words(), 1);
  const expected = futex.value;
  const before = woken(futex, expected);
  const early = await Promise.race([
    before,
    new Promise((later) => setTimeout(later, 20, 'waiting')),
  ]);
  expect(early).toBe('waiting');
  futex.notify();
  expect(futex.value).not.toBe(expected);
  expect(await before).toBe('woken');
  // The value changed between reading it and waiting.
  expect(await woken(futex, expected)).toBe('woken');
});

test('notify wakes all waiters of its word and no others', async () => {
  const shared = words();
  const [futex, other] = [new Futex(shared, 0), new Futex(shared, 1)];
  const all = Promise.all([woken(futex, futex.value), woken(new Futex(shared, 0), futex.value)]);
  const none = woken(other, other.value);
  futex.notify();
  expect(await all).toEqual(['woken', 'woken']);
  expect(await Promise.race([none, new Promise((later) => setTimeout(later, 20, 'waiting'))])).toBe(
    'waiting',
  );
  other.notify();
  expect(await none).toBe('woken');
});

test('wait returns on timeout or when the value has changed', () => {
  const futex = new Futex(words(), 0);
  const expected = futex.value;
  const startMs = performance.now();
  futex.wait(expected, 30);
  expect(performance.now() - startMs).toBeGreaterThan(25);
  futex.notify();
  futex.wait(expected, 60_000);
  expect(performance.now() - startMs).toBeLessThan(30_000);
});
