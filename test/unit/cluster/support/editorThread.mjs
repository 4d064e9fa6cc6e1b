/** Worker thread that appends to the given lists in turn, as an I/O thread would. */
import { workerData } from 'node:worker_threads';
import { Store } from '../../../../dist/src/store/store.js';
import { commandRunner } from '../../../support/threadCommands.mjs';

const { laneIndex, keys, count, nowMs, waiting } = workerData;
const store = Store.attach(workerData.store);
const run = commandRunner(store, store.openLane(laneIndex), 0, () => nowMs);

// All threads start together.
Atomics.sub(waiting, 0, 1);
while (Atomics.load(waiting, 0) > 0) Atomics.wait(waiting, 0, Atomics.load(waiting, 0), 1);

for (let n = 0; n < count; n++) run('RPUSH', keys[n % keys.length], 'x');
