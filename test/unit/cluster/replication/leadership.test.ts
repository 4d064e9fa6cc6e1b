import { expect, test } from 'vitest';
import { Hints } from '../../../../src/cluster/replication/hints/hints.js';
import { Leadership } from '../../../../src/cluster/replication/leadership.js';
import { Reach } from '../../../../src/cluster/replication/reach.js';
import { Sender } from '../../../../src/cluster/replication/sender.js';
import { ClusterView } from '../../../../src/cluster/topology/view.js';
import { founding, member } from '../support/clusters.js';

const TOO_NEW = 100n;

test('a successor waits for what is kept for it, but not for what comes from ahead', () => {
  const view = new ClusterView();
  view.identify('a');
  view.learn({ ...founding([member('a'), member('b')]), strategy: 'primary-replica' });
  const hints = new Hints({ bytes: 1000, ageMs: 1000 });
  const sender = new Sender({
    limits: { window: 1000, capacity: 1000 },
    givenUp: () => {},
    ahead: () => {},
    refused: () => {},
  });
  const leadership = new Leadership({
    view,
    reach: Reach.create(1),
    clocks: { tooNew: TOO_NEW },
    hints,
    peers: new Map([['b', { sender, delivery: { restart() {} }, row: 0 }]]),
    pump: () => false,
  });
  const record = new Uint8Array(10);
  hints.keep('b', { key: 'of a clock that was wrong', version: TOO_NEW, record }, 0);
  expect(leadership.hasDelivered('b', 1)).toBe(true);
  const now = { key: 'now', version: TOO_NEW - 1n, record };
  hints.keep('b', now, 0);
  expect(leadership.hasDelivered('b', 1)).toBe(false);
  hints.delivered('b', [now]);
  expect(leadership.hasDelivered('b', 1)).toBe(true);
});
