import { expect, test } from 'vitest';
import { QuotaHealth } from '../../../src/admin/quotaHealth.js';

test('warns before a quota is full, and reports an issue while it refuses writes', () => {
  const health = new QuotaHealth();
  const report = (seconds: number, usedRatio: number, refused: number): string => {
    health.observe([{ refused: 0 }, { refused }], 1000 * seconds);
    const usage = { database: 1, bytes: 2 ** 21, mode: 'noeviction', usedRatio } as const;
    const { quotaIssues, quotaWarnings } = health.report([usage], 1000 * seconds);
    return [...quotaIssues, ...quotaWarnings.map((text) => `warning: ${text}`)].join();
  };
  expect(report(0, 0.8, 0)).toBe('');
  expect(report(1, 0.85, 0)).toMatch(/^warning: uses 85 % of the quota of database 1 \(2/);
  expect(report(2, 0.99, 7)).toMatch(/^uses 99 %.* has refused writes/);
  expect(report(61, 0.5, 7)).toMatch(/^warning: .* has refused writes/);
  expect(report(62, 0.99, 7)).toMatch(/^warning: .* will refuse writes/);
});
