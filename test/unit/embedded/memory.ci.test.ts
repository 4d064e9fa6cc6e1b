import { once } from 'node:events';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Worker } from 'node:worker_threads';
import { describe, expect, test } from 'vitest';
import { attachCache, type CacheHandle, createCache } from '../../../src/embedded/index.js';
import { ManualTimers } from '../../support/manualTimers.js';

const WORKER = new URL('../../support/embeddedThread.mjs', import.meta.url);
const OPTIONS = { memory: '16mb', maxThreads: 2, maxValue: '64kb' };

setFlagsFromString('--expose-gc');
const gc: () => void = runInNewContext('gc');

const memoryOf = (handle: CacheHandle) => handle.store.arenas[0]?.memory.buffer as ArrayBufferLike;

/** Pages that the kernel has taken back read as zeros. */
const isDiscarded = (handle: CacheHandle): boolean =>
  new Uint8Array(memoryOf(handle), 0, 65_536).every((byte) => byte === 0);

async function collectGarbage(): Promise<void> {
  for (let round = 0; round < 4; round++) {
    await new Promise((resolve) => setTimeout(resolve, 1));
    gc();
  }
}

describe.runIf(process.platform === 'linux')('the pages of a cache', () => {
  test('are returned by the last thread that closes it', () => {
    const cache = createCache(OPTIONS);
    const handle = cache.handle();
    const attached = attachCache(handle);
    cache.close();
    expect(isDiscarded(handle)).toBe(false);
    attached.close();
    expect(isDiscarded(handle)).toBe(true);
  });

  test('are returned after the last thread has exited without closing it', async () => {
    const timers = new ManualTimers();
    const cache = createCache(OPTIONS, { timers });
    const handle = cache.handle();
    const worker = new Worker(WORKER, { workerData: { handle, job: 'block' } });
    await once(worker, 'message');
    cache.close();
    timers.advance(10_000);
    expect(isDiscarded(handle)).toBe(false);
    await worker.terminate();
    timers.advance(60_000);
    expect(isDiscarded(handle)).toBe(true);
  });
});

describe('the garbage collector', () => {
  test('frees the memory of a closed cache that is still referenced', async () => {
    const cache = createCache(OPTIONS);
    const memory = new WeakRef(memoryOf(cache.handle()));
    cache.has('key');
    cache.close();
    await collectGarbage();
    expect(memory.deref()).toBeUndefined();
    cache.close();
  });

  test('frees the memory of a cache that is dropped', async () => {
    const memory = new WeakRef(memoryOf(createCache(OPTIONS).handle()));
    await collectGarbage();
    expect(memory.deref()).toBeUndefined();
  });

  test('leaves a cache open while a view of it is in use', async () => {
    const view = createCache(OPTIONS).withSerializer('json').withSerializer('msgpack');
    await collectGarbage();
    expect(view.set('key', 'value')).toBe(true);
    view.close();
  });

  test('leaves a dropped cache valid and swept for other threads', async () => {
    const timers = new ManualTimers();
    const copy = structuredClone(createCache(OPTIONS, { clock: timers, timers }).handle());
    const attached = attachCache(copy, { clock: timers });
    await collectGarbage();
    attached.set('lasting', 'v');
    attached.set('expiring', 'v', { ttl: 100 });
    timers.advance(30_000);
    expect(attached.stats().items).toBe(1);
    attached.close();
    timers.advance(60_000);
    const [first, second] = [attachCache(copy), attachCache(copy)];
    expect(second.get('lasting')).toBe('v');
    for (const cache of [first, second]) cache.close();
  });
});
