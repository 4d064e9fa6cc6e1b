import { expect, test } from 'vitest';
import { mergeObstacle, returnObstacle } from '../../../src/admin/readiness.js';
import { Reach } from '../../../src/cluster/replication/reach.js';
import type { Strategy } from '../../../src/cluster/topology/configuration.js';
import { ClusterView } from '../../../src/cluster/topology/view.js';
import { founding, member } from '../cluster/support/clusters.js';

function viewOf(strategy: Strategy, passedOver = false): ClusterView {
  const view = new ClusterView();
  view.identify('a');
  const members = [member('a', { passedOver }), member('b'), member('c')];
  view.learn({ ...founding(members), strategy });
  return view;
}

test('nothing is merged where others would not learn of it', () => {
  const reach = Reach.create(1, undefined, 500);
  const led = viewOf('primary-replica');
  expect(mergeObstacle(undefined, new ClusterView())).toBeUndefined();
  expect(mergeObstacle(reach, new ClusterView())).toMatch(/not found its cluster/);
  expect(mergeObstacle(reach, led)).toBeUndefined();
  expect(mergeObstacle(reach, viewOf('primary-replica', true))).toMatch(/others may lead/);
  led.setAway(['b', 'c']);
  expect(mergeObstacle(reach, led)).toMatch(/others may lead/);
  const alike = viewOf('multi-master');
  alike.setAway(['b', 'c']);
  expect(mergeObstacle(reach, alike)).toBeUndefined();
  reach.setSkew(501);
  expect(mergeObstacle(reach, alike)).toMatch(/the clock is 501 ms ahead/);
});

test('others are to wait for a node that may lack what one of them has', () => {
  const reach = Reach.create(1);
  const view = viewOf('multi-master');
  expect(returnObstacle(undefined, new ClusterView())).toBeUndefined();
  expect(returnObstacle(reach, view)).toBeUndefined();
  reach.doubts.setLost(true);
  expect(returnObstacle(reach, view)).toMatch(/may lack/);
  reach.setPeerDoubts(reach.open('b') ?? 0, 1);
  expect(returnObstacle(reach, view)).toMatch(/may lack/);
  // Nobody is there who has more.
  view.setAway(['c']);
  expect(returnObstacle(reach, view)).toBeUndefined();
  // It has not met anybody yet.
  view.setAway(['b', 'c']);
  expect(returnObstacle(reach, view)).toMatch(/may lack/);
});

test('others are to wait for a node that has just returned, unless all have', () => {
  const reach = Reach.create(1);
  const view = viewOf('multi-master');
  reach.doubts.start();
  expect(returnObstacle(reach, view)).toMatch(/may lack/);
  // It has met nobody yet, but will.
  view.setAway(['b', 'c']);
  expect(returnObstacle(reach, view)).toMatch(/may lack/);
  view.setAway([]);
  reach.doubts.settle();
  reach.setPeerDoubts(reach.open('b') ?? 0, reach.doubts.bits);
  expect(returnObstacle(reach, view)).toMatch(/may lack/);
  // Nobody has gone on.
  reach.setPeerDoubts(reach.open('c') ?? 0, reach.doubts.bits);
  expect(returnObstacle(reach, view)).toBeUndefined();
  reach.setPeerDoubts(reach.open('c') ?? 0, 0);
  expect(returnObstacle(reach, view)).toMatch(/may lack/);
  reach.doubts.setBehind(false);
  expect(returnObstacle(reach, view)).toBeUndefined();
  // Who stood still for a moment goes on serving.
  reach.doubts.setBehind(true);
  expect(returnObstacle(reach, view)).toBeUndefined();
});

test('others are to wait for a node that has not taken up its roles', () => {
  const reach = Reach.create(1);
  const view = viewOf('primary-replica');
  expect(returnObstacle(reach, view)).toMatch(/others lead/);
  view.confirm(1);
  expect(returnObstacle(reach, view)).toBeUndefined();
  const passedOver = viewOf('chain', true);
  passedOver.confirm(1);
  expect(returnObstacle(reach, passedOver)).toMatch(/others lead/);
});
