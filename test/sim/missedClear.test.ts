/** A node returns with keys that were cleared while it was away. */

import { expect, it } from 'vitest';
import { clearTarget } from '../../src/base/databases.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_VERSION,
  LEVEL_ALL,
  LEVEL_QUORUM,
  OP_CLEAR,
  OP_DELETE,
  OP_GET,
  OP_MERGE,
  OP_SET,
} from '../../src/protocol/wire.js';
import { PEER } from '../../src/security/principal.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

function join(cluster: ScriptedCluster, id: string): void {
  cluster.admit(id);
  cluster.start(id);
  cluster.commit();
  cluster.world.run(10 * SECOND_MS);
}

function leave(cluster: ScriptedCluster, id: string): void {
  cluster.world.host(id).crash(false);
  cluster.changeTopology({ kind: 'remove', id });
  cluster.commit();
}

function startWithKey(): ScriptedCluster {
  const cluster = new ScriptedCluster('abc');
  cluster.send('a', OP_SET, 'cleared');
  cluster.world.run(5 * SECOND_MS);
  expect(cluster.nodesWith('cleared')).toEqual(['a', 'b', 'c']);
  return cluster;
}

it.each(['restarted', 'been replaced'])('it drops them after the others have %s', (fate) => {
  const cluster = startWithKey();
  leave(cluster, 'c');
  cluster.send('a', OP_CLEAR, '');
  cluster.send('a', OP_SET, 'kept');
  cluster.world.run(SECOND_MS);
  for (const id of ['a', 'b']) cluster.start(id);
  for (const id of fate === 'restarted' ? [] : ['a', 'b']) {
    join(cluster, `${id}2`);
    leave(cluster, id);
    cluster.start(`${id}2`);
  }
  join(cluster, 'c');
  expect(cluster.nodesWith('cleared')).toEqual([]);
  expect(cluster.nodesWith('kept')).toContain('c');
});

it('a clear whose node crashed before replicating it reaches the others', () => {
  const cluster = startWithKey();
  cluster.cut('a', ['b', 'c']);
  expect(cluster.call('a', { opcode: OP_CLEAR }).status).toBe(STATUS.OUTCOME_UNKNOWN);
  expect(cluster.nodesWith('cleared')).toEqual(['b', 'c']);
  cluster.start('a');
  cluster.world.network.heal();
  cluster.world.run(10 * SECOND_MS);
  expect(cluster.nodesWith('cleared')).toEqual([]);
});

/** Node c has just returned with the key, and has not learned of the clear yet. */
function returnAfterClear(): ScriptedCluster {
  const cluster = startWithKey();
  cluster.world.host('c').crash(false);
  cluster.send('a', OP_CLEAR, '');
  // The sweep removes the cleared items, and the restarts lose the queued clear.
  cluster.world.run(10 * SECOND_MS);
  for (const id of ['a', 'b', 'c']) cluster.start(id);
  cluster.world.run(500);
  expect(cluster.nodesWith('cleared')).toEqual(['c']);
  return cluster;
}

it.each(['a', 'c'])('until it learns of the clear, a quorum read on %s misses', (id) => {
  const cluster = returnAfterClear();
  const read = cluster.call(id, { opcode: OP_GET, key: 'cleared', level: LEVEL_QUORUM });
  expect(read).toEqual({ status: STATUS.NOT_FOUND, value: '' });
  expect(cluster.nodesWith('cleared')).toEqual(['c']);
});

it('until it learns of the clear, a quorum write on it does not find them', () => {
  const cluster = returnAfterClear();
  const removal = cluster.call('c', { opcode: OP_DELETE, key: 'cleared', level: LEVEL_QUORUM });
  expect(removal.status).toBe(STATUS.NOT_FOUND);
});

it('a clear from before a node had peers does not spread, also after a restart', () => {
  const alone = new ScriptedCluster('a');
  alone.send('a', OP_CLEAR, '');
  alone.world.run(SECOND_MS);
  // The newcomer's key is older than the clear.
  alone.admit('b');
  alone.world.host('b').skewMs = -5 * SECOND_MS;
  alone.start('b');
  alone.commit();
  alone.send('b', OP_SET, 'key');
  alone.world.run(5 * SECOND_MS);
  alone.start('a');
  alone.world.run(5 * SECOND_MS);
  const read = alone.send('a', OP_GET, 'key', LEVEL_QUORUM);
  alone.world.run(SECOND_MS);
  expect([alone.nodesWith('key'), read.status]).toEqual([['a', 'b'], STATUS.OK]);
});

it.each(['hints', 'repair'])('it learns the clear of each database from %s', (source) => {
  const cluster = new ScriptedCluster('abc');
  const [key, databases] = ['k', [0, 1, 2, 3]];
  for (const database of databases)
    cluster.call('a', { opcode: OP_SET, database, key, value: 'v' });
  cluster.world.run(5 * SECOND_MS);
  cluster.world.host('c').crash(false);
  for (const database of [1, 3])
    cluster.call('a', { opcode: OP_CLEAR, encoding: clearTarget(database) });
  cluster.world.run(10 * SECOND_MS);
  for (const id of source === 'repair' ? ['a', 'b', 'c'] : ['c']) cluster.start(id);
  cluster.world.run(10 * SECOND_MS);
  for (const id of ['a', 'b', 'c']) {
    const isStored = (database: number): boolean =>
      cluster.call(id, { opcode: OP_GET, database, key, level: LEVEL_QUORUM }).status === STATUS.OK;
    expect(databases.filter(isStored)).toEqual([0, 2]);
    expect(cluster.node(id).store.clearVersions).toEqual(cluster.node('a').store.clearVersions);
  }
});

it('the clear of a database does not keep a write to another from being repaired', () => {
  const cluster = new ScriptedCluster('abc');
  // A write from a peer is not replicated further, so only `a` has it.
  const version = BigInt(Math.floor(cluster.world.host('a').clock.nowMs())) << 22n;
  const missed = { opcode: OP_MERGE, flags: FLAG_VERSION, key: 'k', value: 'v', version };
  cluster.node('a').send(missed, () => {}, PEER);
  cluster.world.run(SECOND_MS);
  cluster.call('a', { opcode: OP_SET, level: LEVEL_ALL, database: 1, key: 'k', value: 'newer' });
  cluster.call('a', { opcode: OP_CLEAR, encoding: clearTarget(1) });
  // The sweep removes the cleared item, which has the same slot.
  cluster.world.run(6 * SECOND_MS);
  expect(cluster.nodesWith('k')).toEqual(['a']);
  for (const id of ['b', 'c']) cluster.start(id);
  cluster.world.run(10 * SECOND_MS);
  expect(cluster.nodesWith('k')).toEqual(['a', 'b', 'c']);
});
