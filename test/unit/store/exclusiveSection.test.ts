import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { PERMISSION } from '../../../src/protocol/commands.js';
import { ExclusiveSection } from '../../../src/store/exclusiveSection.js';
import { DONE, WAIT } from '../../../src/store/lane.js';
import { Store } from '../../../src/store/store.js';
import { frameOf, get } from '../../e2e/support/rawSocket.js';

const BUILT = new URL('../../../dist/src/store/', import.meta.url).href;
const HOLD_FOREVER = `
  import { parentPort, workerData } from 'node:worker_threads';
  import { ExclusiveSection } from '${BUILT}exclusiveSection.js';
  import { Store } from '${BUILT}store.js';
  parentPort.postMessage(new ExclusiveSection(Store.attach(workerData).openLane(1)).enter());
  for (;;);
`;

test('lane recovery opens the gates of a thread that was killed in its section', async () => {
  const store = Store.create({ memoryBytes: 2 ** 26, arenas: 2, lanes: 3, maxValueBytes: 1024 });
  const lane = store.openLane(0);
  const source = new URL(`data:text/javascript,${encodeURIComponent(HOLD_FOREVER)}`);
  const worker = new Worker(source, { workerData: store.handle });
  const [entry] = await once(worker, 'message');
  await worker.terminate();
  expect(entry).toBe('entered');

  const nowMs = Date.now();
  const section = new ExclusiveSection(lane);
  lane.push(0, PERMISSION.get, nowMs, frameOf(get(1, 'k')));
  lane.recoverLane(2, nowMs);
  expect([lane.execute(nowMs), section.enter()]).toEqual([WAIT, 'taken']);
  lane.recoverLane(1, nowMs);
  expect([lane.execute(nowMs), section.enter()]).toEqual([DONE, 'entered']);
});
