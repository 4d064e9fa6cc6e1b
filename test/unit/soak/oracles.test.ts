/** Shows that the oracles of the soak test can fail, and that they allow what is documented. */
import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { FAULT_NAMES, FAULTS, schedule } from '../../faults/soak/faults.js';
import { unexpectedLines } from '../../faults/soak/oracles/logLines.js';
import { ANY_AGE, RegisterHistory, type Write } from '../../faults/soak/oracles/register.js';
import {
  problemsOfGrowth,
  problemsOfUsage,
  type Sample,
  secondHalfOf,
  type Usage,
} from '../../faults/soak/oracles/resources.js';
import { problemOfSequence } from '../../faults/soak/oracles/sequence.js';

describe('the oracle of a cache key', () => {
  function write(
    value: string | undefined,
    startMs: number,
    endMs: number,
    more: Partial<Write> = {},
  ): Write {
    return { via: 'a test', value, startMs, endMs, outcome: 'ok', ...more };
  }

  function historyOf(...writes: Write[]): RegisterHistory {
    const history = new RegisterHistory('key');
    history.writes.push(...writes);
    return history;
  }

  function verdict(
    history: RegisterHistory,
    value: string | undefined,
    startMs: number,
    freshAsOfMs = startMs,
  ): string {
    history.reads = [{ via: 'a test', value, startMs, endMs: startMs + 1, freshAsOfMs }];
    return history.problems()[0]?.replace(/.*, which /, '') ?? 'is allowed';
  }

  const history = (): RegisterHistory =>
    historyOf(
      write('first', 1, 2),
      write('unknown', 3, 4, { outcome: 'unknown' }),
      write('second', 10, 20),
      write('concurrent', 5, 11),
      write('rejected', 21, 22, { outcome: 'failed' }),
    );
  const STALE = 'was superseded, or never written';

  test.each([
    ['second', 30, 'is allowed'],
    ['concurrent', 30, 'is allowed'],
    ['unknown', 30, 'is allowed'],
    ['first', 10, 'is allowed'],
    ['second', 12, 'is allowed'],
    [undefined, 1, 'is allowed'],
    ['first', 30, STALE],
    ['second', 5, STALE],
    ['invented', 30, STALE],
    ['rejected', 30, 'was rejected'],
    [undefined, 30, 'loses an acknowledged write'],
  ])('%s, read at %i, %s', (value, atMs, expected) => {
    expect(verdict(history(), value, atMs)).toBe(expected);
  });

  test('detects a deleted value that returns', () => {
    const deleted = historyOf(write('old', 1, 2), write(undefined, 3, 4));
    expect([verdict(deleted, undefined, 5), verdict(deleted, 'old', 5)]).toEqual([
      'is allowed',
      STALE,
    ]);
  });

  test('allows a read to be as stale as it may be, and no more', () => {
    const verdicts = [ANY_AGE, 10, 21].map((asOfMs) => verdict(history(), 'first', 30, asOfMs));
    expect(verdicts).toEqual(['is allowed', 'is allowed', STALE]);
    expect(verdict(history(), 'rejected', 30, ANY_AGE)).toBe('was rejected');
  });

  test('detects a value that outlives its TTL', () => {
    const expiring = historyOf(write('brief', 1, 2, { ttlMs: 100 }));
    const verdicts = [100, 200].map((atMs) => verdict(expiring, 'brief', atMs, ANY_AGE));
    expect(verdicts).toEqual(['is allowed', 'had expired']);
  });

  test('keeps only the writes that a later read may return', () => {
    const pruned = history();
    pruned.prune();
    expect(pruned.writes.map(({ value }) => value)).toEqual(['unknown', 'second', 'concurrent']);
    expect(verdict(pruned, undefined, 30)).toBe('loses an acknowledged write');
  });
});

test('the oracle of a sequence detects lost, repeated, reordered and partial writes', () => {
  const sequence = { key: 'key', acknowledged: ['a', 'b'], unknown: ['c', 'd'] };
  const isAllowed = (found: string | number): boolean =>
    problemOfSequence(sequence, typeof found === 'number' ? found : [...found]) === undefined;
  const found = ['ab', 'abcd', 2, 4, '', 'a', 'abb', 'ba', 'abc', 'ax', 'abcdcd', 1, 3, 6];
  expect(found.filter(isAllowed)).toEqual(['ab', 'abcd', 2, 4]);
});

describe('the oracle of resources', () => {
  const STEADY: Usage = { memoryBytes: 200e6, descriptors: 100, diskBytes: 30e6 };
  const RESOURCES = Object.keys(STEADY) as (keyof Usage)[];

  function life(
    minutes: number,
    name: keyof Usage,
    factorAt: (minute: number) => number,
  ): Sample[] {
    return Array.from({ length: minutes }, (_, minute) => {
      return { ...STEADY, [name]: STEADY[name] * factorAt(minute), atMs: minute * 60_000 };
    });
  }

  test.each(RESOURCES)('detects a leak of %s, but not a warm-up or a peak', (name) => {
    const leak = (minute: number): number => 1 + minute / 10;
    expect(problemsOfGrowth(life(60, name, leak))).toEqual([expect.stringContaining(name)]);
    expect(problemsOfGrowth(life(10, name, leak))).toEqual([]);
    expect(problemsOfGrowth(life(60, name, (minute) => leak(Math.min(minute, 20))))).toEqual([]);
    expect(problemsOfGrowth(life(60, name, (minute) => (minute === 55 ? 3 : 1)))).toEqual([]);
  });

  test('calls memory level if it has stopped growing by half time', () => {
    const growingUntil = (end: number) =>
      life(60, 'memoryBytes', (n) => 1 + Math.min(n, end) / 100);
    expect([30, 60].map((end) => secondHalfOf(growingUntil(end)).isLevel)).toEqual([true, false]);
  });

  test.each(RESOURCES)('limits %s in a run of any length', (name) => {
    expect(problemsOfUsage(STEADY)).toEqual([]);
    expect(problemsOfUsage({ ...STEADY, [name]: 20 * STEADY[name] })).toHaveLength(1);
  });
});

test('the oracle of logs detects errors and foreign output', () => {
  const unexpected = ['{"level":"error"}', '{"level":"fatal"}', '(node:7) Warning: a leak'];
  const output = ['{"level":"info"}', ...unexpected, '{"level":"warn"}', ''].join('\n');
  expect(unexpectedLines(output)).toEqual(unexpected);
});

test('every schedule begins with each kind of fault, and keeps three to five nodes', () => {
  for (let seed = 0; seed < 100; seed++) {
    const faults = schedule(seededRandom(seed));
    const names = Array.from({ length: 100 }, () => faults.next().value);
    expect(new Set(names.slice(0, FAULT_NAMES.length))).toEqual(new Set(FAULT_NAMES));
    expect(names.lastIndexOf('upgrade')).toBe(1);
    let nodes = 3;
    const counts = names.map((name) => (nodes += FAULTS[name].nodes));
    expect(counts.filter((count) => count < 3 || count > 5)).toEqual([]);
  }
});
