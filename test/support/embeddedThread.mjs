/** Worker thread that attaches to a shared cache and runs the job named in `workerData`. */
import { parentPort, workerData } from 'node:worker_threads';
import { attachCache } from '../../dist/src/embedded/index.js';
import { Store } from '../../dist/src/store/store.js';
import { repeatUntilTimeout, runNearStackLimit } from '../../dist/test/support/interruptions.js';

const cache = attachCache(workerData.handle);

function greet() {
  cache.incr('greeted');
  return cache.get('from main');
}

function count() {
  for (let n = 0; n < workerData.amount; n++) cache.incr('n');
  return workerData.amount;
}

/** Writes, reads and deletes forever; posts a message once it is running. */
function churn() {
  for (let n = 0; ; n++) {
    cache.set(`churn ${n % 500}`, 'c'.repeat((n * 37) % 3000), { ttl: 1 + (n % 50) });
    cache.get(`churn ${(n * 7) % 500}`);
    if (n % 5 === 0) cache.del(`churn ${(n * 11) % 500}`);
    if (n === 200) parentPort.postMessage('running');
  }
}

/** Returns once `interrupt` has left lane 1 pinned. */
function interruptInCore(interrupt) {
  const store = Store.attach(workerData.handle.store);
  let n = 0;
  const work = () => cache.set(`key ${n++ % 500}`, 'v');
  for (let round = 0; !store.isHoldingUp(1); round++) {
    work();
    interrupt(work, round);
  }
}

/** Like a thread of a pool between two tasks, it does not run its event loop. */
function block() {
  parentPort.postMessage('blocked');
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
}

function overflow() {
  interruptInCore((work, round) => runNearStackLimit(round % 500, work));
  block();
}

function stayPinned() {
  interruptInCore((work) => repeatUntilTimeout(1, work));
  block();
}

async function timeOut() {
  interruptInCore((work) => repeatUntilTimeout(1, work));
  await undefined;
  block();
}

const jobs = { greet, count, churn, block, overflow, stayPinned, timeOut };
parentPort.postMessage(await jobs[workerData.job]());
