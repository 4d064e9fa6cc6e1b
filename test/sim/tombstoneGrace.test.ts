/**
 * Nodes that were down, or alone, for longer than the tombstone grace period: no data is lost and
 * no deleted key is resurrected. Clocks jump by days, and topology changes bypass consensus.
 */
import { expect, it } from 'vitest';
import { STATUS } from '../../src/protocol/status.js';
import { LEVEL_QUORUM, OP_CLEAR, OP_DELETE, OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

it('a node that was alone for a day keeps keys that a new node lacks', () => {
  const cluster = new ScriptedCluster('a');
  cluster.send('a', OP_SET, 'key');
  cluster.world.run(SECOND_MS);
  cluster.skipDay();
  cluster.admit('b');
  cluster.start('b').cluster.rebalancer.stop();
  cluster.world.run(10 * SECOND_MS);
  expect(cluster.nodesWith('key')).toEqual(['a']);
});

it('a key deleted in a one-node cluster is not resurrected by a rejoin', () => {
  const cluster = new ScriptedCluster('ab');
  cluster.send('a', OP_SET, 'deleted');
  cluster.send('a', OP_SET, 'kept');
  cluster.world.run(SECOND_MS);
  expect(cluster.nodesWith('deleted')).toEqual(['a', 'b']);
  cluster.world.host('b').crash(false);
  cluster.changeTopology({ kind: 'remove', id: 'b' });
  cluster.commit();
  cluster.send('a', OP_DELETE, 'deleted');
  // Write more than the feed can hold while there is no peer to replicate to.
  const results = Array.from({ length: 1_000 }, () => {
    cluster.world.run(1);
    return cluster.send('a', OP_SET, 'kept');
  });
  cluster.world.run(SECOND_MS);
  expect(new Set(results.map(({ status }) => status))).toEqual(new Set([STATUS.OK]));
  cluster.admit('b');
  cluster.start('b');
  cluster.commit();
  cluster.world.run(10 * SECOND_MS);
  expect([cluster.nodesWith('deleted'), cluster.nodesWith('kept')]).toEqual([[], ['a', 'b']]);
});

it('a key cleared in a one-node cluster is not resurrected by a rejoin', () => {
  const cluster = new ScriptedCluster('ab');
  cluster.send('a', OP_SET, 'cleared');
  cluster.world.run(SECOND_MS);
  cluster.world.host('b').crash(false);
  cluster.changeTopology({ kind: 'remove', id: 'b' });
  cluster.commit();
  cluster.send('a', OP_CLEAR, '');
  cluster.send('a', OP_SET, 'kept');
  cluster.world.run(SECOND_MS);
  cluster.admit('b');
  cluster.start('b');
  cluster.commit();
  cluster.world.run(10 * SECOND_MS);
  expect([cluster.nodesWith('cleared'), cluster.nodesWith('kept')]).toEqual([[], ['a', 'b']]);
});

it('a node down for a day joins no quorum until it drops deleted keys', () => {
  const cluster = new ScriptedCluster('abcde');
  const { world } = cluster;
  cluster.send('a', OP_SET, 'deleted');
  world.run(SECOND_MS);
  const [absent = '', neighbor = '', other = ''] = cluster.nodesWith('deleted');
  const rest = [...cluster.nodes.keys()].filter((id) => id !== absent);
  cluster.cut(absent, rest);
  cluster.send(neighbor, OP_DELETE, 'deleted');
  world.run(5 * SECOND_MS);
  // Restart the other nodes so that their hints are lost too.
  for (const id of rest) cluster.start(id);
  cluster.skipDay(absent);
  world.run(10 * SECOND_MS);
  expect(cluster.nodesWith('deleted')).toEqual([absent]);
  // The two connected nodes are a majority of the owners but not of the members.
  world.network.heal();
  cluster.cut(
    absent,
    rest.filter((id) => id !== neighbor),
  );
  cluster.cut(neighbor, [other]);
  world.run(3 * SECOND_MS);
  const early = cluster.send(neighbor, OP_GET, 'deleted', LEVEL_QUORUM);
  world.run(6 * SECOND_MS);
  world.network.heal();
  world.run(10 * SECOND_MS);
  const late = cluster.send(absent, OP_GET, 'deleted', LEVEL_QUORUM);
  world.run(SECOND_MS);
  expect([early.status, late.status]).toEqual([STATUS.UNAVAILABLE, STATUS.NOT_FOUND]);
  expect(cluster.nodesWith('deleted')).toEqual([]);
});
