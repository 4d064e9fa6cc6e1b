/** `orlop/testing`, as applications use it. `npmTarball.nightly.test.ts` runs it in Jest. */
import { afterAll, afterEach, expect, it, vi } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { connect } from '../../src/client/index.js';
import { startTestNode } from '../../src/testing/index.js';
import { seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';

const MINUTE_MS = 60_000;

const node = await startTestNode();
const cache = node.connect({ timeoutMs: 60_000 });
afterEach(node.reset);
afterEach(() => void vi.useRealTimers());
afterAll(node.close);

// Each start is far from that of the test before, in both directions.
it.each([Date.now(), 0, Date.UTC(2090, 0), Date.UTC(2020, 0) + 1])(
  'expires keys exactly by a fake clock that starts at %d',
  async (now) => {
    vi.useFakeTimers({ now });
    await cache.set('value', 1, { ttl: '1m' });
    await cache.set('dated', 1, { expiresAt: now + MINUTE_MS });
    await cache.sets.add('set', 'a', { ttl: '1m' });
    const ttls = () => Promise.all(['value', 'dated', 'set'].map((key) => cache.ttl(key)));
    vi.advanceTimersByTime(MINUTE_MS - 1);
    expect(await ttls()).toEqual([1, 1, 1]);
    vi.advanceTimersByTime(1);
    expect(await ttls()).toEqual([undefined, undefined, undefined]);
    expect(vi.getTimerCount()).toBe(0);
  },
);

it('opens a new window of a rate limit, also for a client that connects by itself', async () => {
  vi.useFakeTimers();
  await using own = connect(node.url);
  const isAllowed = async () => (await own.rateLimit('ada', { limit: 1, window: '1h' })).allowed;
  expect([await isAllowed(), await isAllowed()]).toEqual([true, false]);
  await vi.advanceTimersByTimeAsync(60 * MINUTE_MS);
  expect(await isAllowed()).toBe(true);
});

it('admits no more than a sliding limit in any window, and says when to try again', async () => {
  vi.useFakeTimers();
  const random = seededRandom(seed);
  const [limit, window] = [50, 3200];
  const admitted: { atMs: number; cost: number }[] = [];
  const usedIn = (spanMs: number): number =>
    admitted.reduce((sum, { atMs, cost }) => sum + (atMs > Date.now() - spanMs ? cost : 0), 0);
  async function call(cost: number) {
    const result = await cache.rateLimit('ada', { limit, window, cost, sliding: true });
    // A call may count for a 32nd of the window too long.
    expect(result.count - cost).toBeGreaterThanOrEqual(usedIn(window));
    expect(result.count - cost).toBeLessThanOrEqual(usedIn(window + 100));
    expect(result.remaining).toBe(limit - result.count + (result.allowed ? 0 : cost));
    if (result.allowed) admitted.push({ atMs: Date.now(), cost });
    expect(usedIn(window)).toBeLessThanOrEqual(limit);
    return result;
  }
  let retries = 0;
  for (let n = 0; n < bySet({ ci: 100, nightly: 300 }); n++) {
    vi.advanceTimersByTime(random.below(n % 50 === 0 ? 4000 : 80));
    const cost = random.below(9);
    const { allowed, resetMs } = await call(cost);
    if (allowed || retries++ % 4 > 0) continue;
    vi.advanceTimersByTime(resetMs - 1);
    expect(await call(cost)).toMatchObject({ allowed: false, resetMs: 1 });
    vi.advanceTimersByTime(1);
    expect(await call(cost)).toMatchObject({ allowed: true });
  }
  expect(retries).toBeGreaterThan(0);
  vi.advanceTimersByTime(window);
  expect(await cache.has('ada')).toBe(false);
});

it.each([false, true])(
  'ends a refusal by a counter without a TTL (sliding: %s)',
  async (sliding) => {
    vi.useFakeTimers();
    const options = { limit: 3, window: '1m', cost: 2, sliding };
    await cache.incr('ada', 9);
    expect(await cache.rateLimit('ada', options)).toMatchObject({ resetMs: MINUTE_MS });
    expect(await cache.ttl('ada')).toBe(MINUTE_MS);
    vi.advanceTimersByTime(MINUTE_MS);
    expect(await cache.rateLimit('ada', options)).toMatchObject({ allowed: true, remaining: 1 });
    expect(await cache.rateLimit('ada', options)).toMatchObject({ allowed: false, count: 4 });
    await cache.set('ada', 'text');
    await expect(cache.rateLimit('ada', options)).rejects.toThrow();
    expect(await cache.get('ada')).toBe('text');
  },
);

it('makes a value stale, and then removes it', async () => {
  vi.useFakeTimers();
  const options = { ttl: '1m', staleIfError: '1h' };
  const fail = () => Promise.reject(new Error('the database is down'));
  await cache.getOrSet('price', () => 4, options);
  vi.advanceTimersByTime(2 * MINUTE_MS);
  expect(await cache.getOrSet('price', fail, options)).toBe(4);
  vi.advanceTimersByTime(60 * MINUTE_MS);
  await expect(cache.getOrSet('price', fail, options)).rejects.toThrow('is down');
});

it('expires and resets the near cache', async () => {
  vi.useFakeTimers();
  await using near = node.connect({ nearCache: { maxItems: 10 } });
  const readUntilHit = async (key: string): Promise<void> => {
    await near.set(key, 1, { ttl: '1m' });
    for (const hits = near.nearCache?.hits; near.nearCache?.hits === hits; ) await near.get(key);
  };
  await readUntilHit('expiring');
  vi.advanceTimersByTime(MINUTE_MS);
  expect(await near.get('expiring')).toBeUndefined();
  await readUntilHit('reset');
  await node.reset();
  expect(await near.get('reset')).toBeUndefined();
});

it('expires strong keys, but not a lock whose holder lives', async () => {
  vi.useFakeTimers();
  await cache.strong.set('short', 1, { ttl: '10m' });
  await cache.strong.set('long', 1, { ttl: '40m' });
  await using lock = await cache.lock('report', { ttl: '10m' });
  const values = () => Promise.all(['short', 'long'].map((key) => cache.strong.get(key)));
  vi.advanceTimersByTime(20 * MINUTE_MS);
  expect(await values()).toEqual([undefined, 1]);
  vi.advanceTimersByTime(20 * MINUTE_MS);
  expect(await values()).toEqual([undefined, undefined]);
  await expect(cache.lock('report', { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
  expect(lock.signal.aborted).toBe(false);
});

it('resets every database, strong keys, and locks with their waiters', async () => {
  await using other = node.connect({ database: 3 });
  await Promise.all([cache.set('key', 1), other.set('key', 1), cache.strong.set('key', 1)]);
  await cache.lock('report');
  const waiter = other.lock('report');
  await expect.poll(async () => (await cache.strong.locks().next()).value?.waiters).toHaveLength(1);
  await node.reset();
  await waiter;
  const reads = [cache.get('key'), other.get('key'), cache.strong.get('key')];
  expect(await Promise.all(reads)).toEqual([undefined, undefined, undefined]);
  await (await cache.lock('report', { wait: 0 })).release();
});

it('names an invalid option', async () => {
  await expect(startTestNode({ port: 1 } as never)).rejects.toThrow('unknown option "port"');
  await expect(startTestNode({ memory: 'much' })).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
    message: expect.stringContaining('much'),
  });
});
