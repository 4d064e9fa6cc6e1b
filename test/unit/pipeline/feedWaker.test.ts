import { expect, test } from 'vitest';
import { FeedWaker } from '../../../src/pipeline/stages/feedWaker.js';
import type { Request } from '../../../src/protocol/request.js';
import { Store } from '../../../src/store/store.js';
import { frameOf, get, set } from '../../e2e/support/rawSocket.js';
import { firstTopology, member } from '../cluster/support/clusters.js';
import { LinkedPipelines } from '../cluster/support/linkedPipelines.js';

const MIB = 1024 * 1024;
const WAKE_BYTES = 64 * 1024;
const SIZES = { memoryBytes: 64 * MIB, maxValueBytes: MIB, feedBytes: 8 * MIB, lanes: 1 };

test.each([1, 3])('wakes the log after every WAKE_BYTES of writes (%i arenas)', (arenas) => {
  const store = Store.create({ ...SIZES, arenas });
  store.publish(true);
  const lane = store.openLane(0);
  let wakes = 0;
  const waker = new FeedWaker(lane, () => wakes++, WAKE_BYTES);
  const execute = (...requests: Request[]): void => {
    expect(lane.push(0, store.constant('PERMISSIONS_CLIENT'), 0, frameOf(...requests))).toBe(true);
    lane.execute(1_700_000_000_000);
    while (lane.next());
    waker.executed();
  };
  const tenth = Buffer.alloc(WAKE_BYTES / 10);
  for (let n = 0; n < 9; n++) execute(set(n, `key ${n}`, tenth), get(n, 'key 0'));
  expect(wakes).toBe(0);
  execute(set(9, 'key 9', tenth));
  expect(wakes).toBe(1);
  for (let n = 0; n < 9; n++) execute(set(n, `key ${n}`, tenth), get(n, 'key 0'));
  expect(wakes).toBe(1);
  for (let n = 0; n < 100; n++) execute(get(n, 'key 0'));
  expect(wakes).toBe(1);
  execute(set(9, 'key 9', Buffer.alloc(MIB - 1000)));
  expect(wakes).toBe(2);
});

test('a burst of writes wakes the replicator between its ticks, before the feed is full', () => {
  const topology = firstTopology(['a', 'b'].map((id) => member(id, { host: id })));
  const cluster = new LinkedPipelines(topology, { feedBytes: 8 * MIB });
  const node = cluster.node('a');
  const client = node.openClient();
  const requests = [1, 2, 3, 4].map(() => {
    for (let n = 0; n < 32; n++) {
      node.pipeline.submit(client, frameOf(set(n, 'key', Buffer.alloc(MIB / 32))));
      cluster.run();
    }
    return node.progress.wakeups.takeReleaseRequest();
  });
  expect(requests).toEqual([false, true, false, true]);
});
