/** Worker thread that executes the given frames in turn, as an I/O thread would. */
import { workerData } from 'node:worker_threads';
import { LOCAL_WRITER } from '../../../../dist/src/security/principal.js';
import { DONE } from '../../../../dist/src/store/lane.js';
import { Store } from '../../../../dist/src/store/store.js';

const { store, laneIndex, frames, count, nowMs, waiting } = workerData;
const lane = Store.attach(store).openLane(laneIndex);

// All threads start together.
Atomics.sub(waiting, 0, 1);
while (Atomics.load(waiting, 0) > 0) Atomics.wait(waiting, 0, Atomics.load(waiting, 0), 1);

for (let n = 0; n < count; n++) {
  lane.push(0, LOCAL_WRITER.permissions, nowMs, frames[n % frames.length]);
  for (let result; result !== DONE; ) {
    result = lane.execute(nowMs);
    while (lane.next());
  }
}
