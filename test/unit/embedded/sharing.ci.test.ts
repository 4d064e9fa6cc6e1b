import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { afterEach, describe, expect, onTestFinished, test } from 'vitest';
import {
  attachCache,
  ClosedError,
  createCache,
  InternalError,
  type SharedCache,
} from '../../../src/embedded/index.js';
import { Store } from '../../../src/store/store.js';
import { repeatUntilTimeout } from '../../support/interruptions.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { bySet, nightlyAfterFirst } from '../../support/sets.js';

const WORKER = new URL('../../support/embeddedThread.mjs', import.meta.url);

const open: SharedCache[] = [];

const MIB = 1024 * 1024;

/** Creates a cache with `eachBytes` of memory per arena. */
function createIn(arenas: number, maxThreads: number, eachBytes = 24 * MIB): SharedCache {
  const memory = arenas * eachBytes;
  const cache = createCache({ memory, arenas, maxThreads, maxValue: '64kb' });
  open.push(cache);
  return cache;
}

afterEach(() => {
  for (const cache of open.splice(0)) cache.close();
});

function start(cache: SharedCache, job: string, amount = 0): Worker {
  const workerData = { handle: cache.handle(), job, amount };
  // A small stack overflows sooner.
  const worker = new Worker(WORKER, { workerData, resourceLimits: { stackSizeMb: 0.5 } });
  onTestFinished(async () => void (await worker.terminate()));
  return worker;
}

/** Resolves to a worker's message once it exits; rejects if it throws. */
async function reportOf(worker: Worker): Promise<unknown> {
  const [[report]] = await Promise.all([once(worker, 'message'), once(worker, 'exit')]);
  return report;
}

/** Writes twice the size of the cache, which fails with `BusyError` if a lane stays pinned. */
function overfill(cache: SharedCache): void {
  const keys = (2 * cache.stats().memory.storeBytes) / 2000;
  for (let n = 0; n < keys; n++) cache.set(`filler ${n}`, 'f'.repeat(2000));
}

describe.each(nightlyAfterFirst([3, 1]))('a cache with %i arenas shared by threads', (arenas) => {
  const create = (maxThreads: number, eachBytes?: number): SharedCache =>
    createIn(arenas, maxThreads, eachBytes);

  test("makes one thread's writes visible to all", async () => {
    const cache = create(4);
    cache.set('from main', { hello: 'thread' });
    const reports = await Promise.all([1, 2, 3].map(() => reportOf(start(cache, 'greet'))));
    expect(reports).toEqual([1, 2, 3].map(() => ({ hello: 'thread' })));
    expect(cache.get('greeted')).toBe('3');
  });

  test('loses no increments across threads', async () => {
    const cache = create(4);
    const workers = [1, 2, 3].map(() => start(cache, 'count', 20_000));
    for (let count = 0; count < 20_000; count++) cache.incr('n');
    await Promise.all(workers.map(reportOf));
    expect(cache.incr('n', 0)).toBe(80_000);
  });

  test('reuses the lanes of threads that have exited', async () => {
    const cache = create(2);
    const rounds = bySet({ quick: 5, nightly: 25 });
    for (let round = 0; round < rounds; round++) {
      await reportOf(start(cache, 'greet'));
      attachCache(cache.handle()).close();
    }
    expect(cache.get('greeted')).toBe(String(rounds));
  });

  test('survives threads that are terminated in the middle of operations', async () => {
    const cache = create(3, 12 * MIB);
    let written = 0;
    for (let round = 0; round < bySet({ quick: 7, nightly: 40 }); round++) {
      const worker = start(cache, 'churn');
      await once(worker, 'message');
      for (let count = 0; count < 50 * (round % 7); count++) cache.set(`main ${written++}`, 'x');
      await worker.terminate();
      const attached = attachCache(cache.handle());
      attached.set('guest', round);
      expect(cache.get('guest')).toBe(round);
      attached.close();
    }
    for (let count = 0; count < 30_000; count++) {
      cache.set(`after ${count}`, 'x'.repeat(500));
      if (count > 0) expect(cache.get(`after ${count - 1}`)).toBe('x'.repeat(500));
    }
    expect(cache.stats().busy).toBe(0);
  });

  test.each(['overflow', 'timeOut'])(
    'is not held up by a thread that blocks after the job %s',
    async (job) => {
      const cache = create(2, 12 * MIB);
      await once(start(cache, job), 'message');
      overfill(cache);
    },
  );

  test('recovers a terminated thread in the call that has to wait for it', async () => {
    const timers = new ManualTimers();
    const memory = arenas * 12 * MIB;
    const cache = createCache({ memory, arenas, maxThreads: 2, maxValue: '64kb' }, { timers });
    open.push(cache);
    const worker = start(cache, 'stayPinned');
    await once(worker, 'message');
    const store = Store.attach(cache.handle().store);
    // A thread that has not exited may be running, so its lane must not be touched.
    timers.advance(2000);
    expect(store.isHoldingUp(1)).toBe(true);
    await worker.terminate();
    overfill(cache);
  });

  test('recovers a terminated thread in the background', async () => {
    const cache = create(2);
    const worker = start(cache, 'stayPinned');
    await once(worker, 'message');
    await worker.terminate();
    const store = Store.attach(cache.handle().store);
    await expect.poll(() => store.isHoldingUp(1)).toBe(false);
  });

  test('keeps sweeping after an interruption', () => {
    const timers = new ManualTimers();
    const memory = arenas * 16 * MIB;
    const cache = createCache({ memory, arenas, maxThreads: 1 }, { clock: timers, timers });
    open.push(cache);
    const store = Store.attach(cache.handle().store);
    while (!store.isHoldingUp(0)) {
      cache.get('key');
      repeatUntilTimeout(1, () => cache.has('key'));
    }
    timers.advance(1000);
    expect(store.isHoldingUp(0)).toBe(false);
    cache.set('key', 'v', { ttl: 100 });
    timers.advance(30_000);
    expect(cache.stats()).toMatchObject({ items: 0, expired: 1 });
  });

  test('keeps working after the creating thread closes it', () => {
    const cache = create(3);
    const handle = cache.handle();
    const attachments = [attachCache(handle), attachCache(handle)];
    cache.set('key', 'value');
    cache.close();
    expect(() => attachCache(handle)).toThrow('the cache is closed');
    for (const attached of attachments) expect(attached.get('key')).toBe('value');
    for (let count = 0; count < 60_000; count++)
      attachments[0]?.set(`key ${count}`, 'v'.repeat(500));
    expect(attachments[1]?.get('key 59999')).toBe('v'.repeat(500));
    for (const attached of attachments) attached.close();
  });

  test('sweeps expired items on a timer that close cancels', () => {
    const timers = new ManualTimers();
    const cache = createCache(
      { memory: arenas * 16 * MIB, arenas, maxThreads: 1 },
      { clock: timers, timers },
    );
    for (let index = 0; index < 5000; index++) cache.set(`key ${index}`, 'v', { ttl: 100 });
    timers.advance(30_000);
    expect(cache.stats()).toMatchObject({ items: 0, expired: 5000 });
    cache.close();
    const { fired } = timers;
    timers.advance(30_000);
    expect(timers.fired).toBe(fired);
  });

  test('throws InternalError and closes when its memory is corrupt', () => {
    const cache = create(2);
    const handle = cache.handle();
    const attached = attachCache(handle);
    cache.set('key', 'value');
    for (const { memory } of handle.store.arenas) {
      new Uint8Array(memory.buffer).fill(0xff, 65_536, 8 * 1024 * 1024);
    }
    expect(() => cache.get('key')).toThrow(InternalError);
    expect(() => cache.get('key')).toThrow(ClosedError);
    attached.close();
  });
});
