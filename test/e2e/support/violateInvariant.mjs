/** Preloaded into a node. On SIGUSR2, a new thread violates an invariant, and its error is lost. */
import { isMainThread, Worker, workerData } from 'node:worker_threads';

if (isMainThread) {
  process.on('SIGUSR2', () => {
    new Worker(new URL(import.meta.url), { workerData: 'violate' }).on('error', () => {});
  });
} else if (workerData === 'violate') {
  const { invariant } = await import('../../../dist/src/base/invariant.js');
  invariant(false, 'a rule');
  invariant(false, 'a rule');
}
