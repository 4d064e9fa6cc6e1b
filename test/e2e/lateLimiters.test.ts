/** Limiters without a prefix that are created after one like them has counted a request. */
import { expect, it, onTestFinished } from 'vitest';
import { RateLimitStore } from '../../src/adapters/expressRateLimit.js';
import { startTestNode } from '../../src/testing/index.js';

/** Each call of the result does what `rateLimit({ windowMs, limit, store })` does with a store. */
async function limiters(): Promise<() => RateLimitStore> {
  const node = await startTestNode();
  onTestFinished(node.close);
  const client = node.connect({ timeoutMs: 60_000 });
  return () => {
    const store = new RateLimitStore(client);
    store.init({ windowMs: 900_000, limit: 5 });
    return store;
  };
}

const count = async (store: RateLimitStore) => (await store.increment('visitor')).totalHits;

it('the limiter of a route that is loaded late counts apart from those of the start', async () => {
  const open = await limiters();
  const early = [open(), open()];
  for (const store of early) await count(store);
  const late = open();
  expect([await count(late), await count(late)]).toEqual([1, 2]);
  await late.resetAll();
  expect(await Promise.all(early.map(count))).toEqual([2, 2]);
});

it('limiters that are created for each request still reach their limit', async () => {
  const open = await limiters();
  const counts: number[] = [];
  for (let request = 0; request < 4; request++) counts.push(await count(open()));
  expect(counts).toEqual([1, 1, 2, 3]);
});
