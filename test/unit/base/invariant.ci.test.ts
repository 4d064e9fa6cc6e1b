import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.js';
import {
  invariant,
  logViolations,
  VIOLATIONS_FILE_ENV,
  violationCount,
} from '../../../src/base/invariant.js';
import { takeViolations } from '../../support/violations.js';

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

it('does nothing while the condition holds', () => {
  const before = violationCount();
  invariant(true, 'a rule');
  expect(violationCount()).toBe(before);
});

describe('a violation', () => {
  it('throws in a test, and is recorded', () => {
    expect(() => invariant(false, 'a rule')).toThrow('invariant violated: a rule');
    expect(takeViolations()).toEqual([expect.stringContaining('invariant violated: a rule')]);
  });

  it.fails('fails a test that catches its error', () => {
    expect(() => invariant(false, 'a rule')).toThrow();
  });

  it('is always counted in production, and logged once a minute', async () => {
    vi.stubEnv(VIOLATIONS_FILE_ENV, undefined);
    const clock = vi.spyOn(systemClock, 'monotonicMs');
    const logged: object[] = [];
    onTestFinished(logViolations({ error: (fields) => logged.push(fields) }));
    const before = violationCount();
    for (const nowMs of [0, 59_999, 60_000]) {
      clock.mockReturnValue(nowMs);
      invariant(false, 'first');
    }
    invariant(false, 'second');
    expect(violationCount() - before).toBe(4);
    const stack = expect.stringContaining('invariant.ci.test.ts');
    await expect
      .poll(() => logged)
      .toEqual(['first', 'first', 'second'].map((name) => ({ invariant: name, stack })));
  });
});
