/** As in Vitest's jsdom environment, a `Buffer` is no instance of the global `Uint8Array`. */
import { runInNewContext } from 'node:vm';
import { expect, it, onTestFinished, vi } from 'vitest';

it('bytes and dates of another realm work as values, keys and expiries', async () => {
  vi.stubGlobal('Uint8Array', runInNewContext('Uint8Array'));
  onTestFinished(() => void vi.unstubAllGlobals());
  const { startTestNode } = await import('../../src/testing/index.js');
  const node = await startTestNode();
  onTestFinished(node.close);
  const cache = node.connect({ timeoutMs: 60_000 });
  const bytes = Buffer.of(255, 1);
  expect(bytes).not.toBeInstanceOf(Uint8Array);
  for (const keys of [cache, cache.namespace('in')]) {
    for (const value of [bytes, { nested: [bytes] }]) {
      await keys.set(bytes, value);
      await keys.lists.push('list', [value]);
      expect([await keys.get(bytes), await keys.lists.pop('list')]).toEqual([value, value]);
    }
    await keys.touch(bytes, runInNewContext('new Date(Date.now() + 3_600_000)'));
    expect(await keys.ttl(bytes)).toBeLessThanOrEqual(3_600_000);
  }
  await cache.watch(bytes).close();
});
