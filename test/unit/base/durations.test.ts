import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  formatDuration,
  formatDurationExactly,
  parseDuration,
  parseDurationWithUnit,
} from '../../../src/base/durations.js';
import { InputError } from '../../../src/base/errors.js';

describe('parseDuration', () => {
  it.each([
    ['0', 0],
    ['250ms', 250],
    ['250', 250],
    [250, 250],
    ['10s', 10_000],
    ['1.5 s', 1_500],
    ['5m', 300_000],
    ['5min', 300_000],
    ['2h', 7_200_000],
    ['7D', 604_800_000],
    ['1w', 604_800_000],
  ])('parses %s as %d ms', (text, durationMs) => {
    expect(parseDuration(text)).toBe(durationMs);
  });

  it.each([
    '',
    's',
    '.5s',
    '5.s',
    '1.2.3s',
    '-1s',
    '10 years',
    '1e3',
    'soon',
    '1constructor',
    Number.NaN,
  ])('rejects %s', (text) => {
    expect(() => parseDuration(text)).toThrow(InputError);
  });
});

describe('parseDurationWithUnit', () => {
  it.each(['10', ' 10 ', '1.5', '0.1'])('rejects "%s"', (text) => {
    expect(() => parseDurationWithUnit(text)).toThrow('needs a unit');
  });

  it('accepts a unit, and zero without one', () => {
    expect(['10ms', '10 s', '0'].map(parseDurationWithUnit)).toEqual([10, 10_000, 0]);
  });
});

describe('formatDuration', () => {
  it.each([
    [0, '0ms'],
    [0.125, '0.13ms'],
    [999, '999ms'],
    [1_000, '1s'],
    [90_000, '1.5m'],
    [7_200_000, '2h'],
    [604_800_000, '7d'],
  ])('formats %d ms as %s', (durationMs, text) => {
    expect(formatDuration(durationMs)).toBe(text);
  });

  it.each(['100m', '25h', '1.5h', '1001ms'])('formats %s exactly as given', (text) => {
    expect(formatDurationExactly(parseDuration(text))).toBe(text);
  });

  it('round-trips through the exact format', () => {
    const anyDuration = fc.integer({ min: 0, max: 2 ** 42 });
    fc.assert(
      fc.property(
        anyDuration,
        (durationMs) => parseDuration(formatDurationExactly(durationMs)) === durationMs,
      ),
    );
  });
});
