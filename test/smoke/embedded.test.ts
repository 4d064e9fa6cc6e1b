/** The cache sees a thread's exit through a private API, so `testVersions` runs this too. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { expect, it, onTestFinished } from 'vitest';
import { attachCache, createCache } from '../../src/embedded/index.js';

const WORKER = new URL('../support/embeddedThread.mjs', import.meta.url);

it('one handle serves any number of threads, but only maxThreads at once', async () => {
  const cache = createCache({ memory: '16mb', maxThreads: 2 });
  onTestFinished(() => cache.close());
  const handle = cache.handle();
  const worker = new Worker(WORKER, { workerData: { handle, job: 'block' } });
  await once(worker, 'message');
  expect(() => attachCache(handle)).toThrow(/all 2 thread slots/);
  await worker.terminate();
  attachCache(handle).close();
  attachCache(handle).close();
});
