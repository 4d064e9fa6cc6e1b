import { expect, test } from 'vitest';
import { HintBuffer } from '../../../../src/cluster/replication/hints/hintBuffer.js';
import { ReplicationFailover } from '../../../../src/cluster/replication/replicationFailover.js';
import { Sender } from '../../../../src/cluster/replication/sender.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { firstTopology, member } from '../support/clusters.js';
import { NO_LOCAL_STORE, Pair } from '../support/pair.js';

const MIN_FUTURE_VERSION = 100n;

test('a successor waits for its hints, except those with future timestamps', () => {
  const view = new ClusterView();
  view.identify('a');
  view.setTopology({ ...firstTopology([member('a'), member('b')]), strategy: 'primary-replica' });
  const hints = new HintBuffer({ bytes: 1000, ageMs: 1000 });
  const sender = new Sender({
    ...NO_LOCAL_STORE,
    limits: { window: 1000, capacity: 1000 },
    onDropped: () => {},
    onFutureTimestamp: () => {},
    onRejected: () => {},
  });
  const failover = new ReplicationFailover({
    view,
    progress: ReplicationProgress.create(1),
    clocks: { minFutureVersion: MIN_FUTURE_VERSION },
    hints,
    peers: new Map([['b', { sender, row: 0 }]]),
    fanOut: { pumpPublished() {}, isBlocked: false },
  });
  const record = new Uint8Array(10);
  hints.add('b', { key: 'of a clock that was wrong', version: MIN_FUTURE_VERSION, record }, 0);
  expect(failover.hasDelivered('b', 1)).toBe(true);
  const now = { key: 'now', version: MIN_FUTURE_VERSION - 1n, record };
  hints.add('b', now, 0);
  expect(failover.hasDelivered('b', 1)).toBe(false);
  hints.markDelivered('b', [now]);
  expect(failover.hasDelivered('b', 1)).toBe(true);
});

test('the pump for a successor ends although writes keep arriving', () => {
  const pair = new Pair();
  const value = 'x'.repeat(270_000);
  let laterWrites = 0;
  pair.sender.connect((frame) => {
    pair.deliver(frame);
    if (laterWrites < 20) pair.node.set(`later ${laterWrites++}`, value);
  });
  pair.node.set('first', value);
  pair.node.set('second', 'v');
  pair.fanOut.pumpPublished();
  expect(pair.peer.get('second')).toBe('v');
  expect(laterWrites).toBeLessThan(5);
});
