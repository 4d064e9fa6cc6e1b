import { expect, test } from 'vitest';
import { GIB } from '../../../src/base/sizes.js';
import { shutdownSaveMs, shutdownTimeoutMs } from '../../../src/config/shutdownTimes.js';

test('only a node that saves its resident set gets more time for more memory', () => {
  const config = { drainMs: 5_000, memoryBytes: 12 * GIB };
  expect(shutdownTimeoutMs(config)).toBe(31_000);
  expect(shutdownSaveMs(config.memoryBytes)).toBe(243_000);
  expect(shutdownTimeoutMs({ ...config, dataDir: 'data' })).toBe(271_000);
});
