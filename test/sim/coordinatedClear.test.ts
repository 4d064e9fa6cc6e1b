/** A clear removes the writes before it and keeps those after it, although the clocks differ. */
import { describe, expect, test } from 'vitest';
import { STATUS } from '../../src/protocol/status.js';
import {
  LEVEL_ALL,
  LEVEL_ONE,
  LEVEL_QUORUM,
  OP_CLEAR,
  OP_GET,
  OP_INCR,
  OP_SET,
} from '../../src/protocol/wire.js';
import type { Strategy } from '../../src/topology/topology.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

const CLEAR = { opcode: OP_CLEAR };
const set = (key: string, level = LEVEL_ONE) => ({ opcode: OP_SET, key, value: 'v', level });

/** Four nodes with three copies of each key. By default, the clock of `a` is ahead. */
function start(strategy: Strategy = 'multi-master', skews: Record<string, number> = { a: 400 }) {
  const cluster = new ScriptedCluster('abcd', { flags: { strategy } });
  for (const [id, skewMs] of Object.entries(skews)) cluster.world.host(id).skewMs = skewMs;
  cluster.world.run(5 * SECOND_MS);
  // Node d never sees the versions of the first key, and node a those of the second.
  const keys = [cluster.keyWithOwners('a', 'b', 'c'), cluster.keyWithOwners('b', 'c', 'd')];
  const [fast = '', slow = ''] = keys;
  return { cluster, fast, slow };
}

describe.each(['multi-master', 'primary-replica', 'chain'] as const)('under %s', (strategy) => {
  const { cluster, fast, slow } = start(strategy);
  const levels = [LEVEL_ONE, LEVEL_QUORUM, LEVEL_ALL];

  test.each(levels)('no node has an acknowledged write at level %i after a clear', (level) => {
    expect(cluster.call('a', set(fast, level)).status).toBe(STATUS.OK);
    expect(cluster.call('d', { ...CLEAR, level }).status).toBe(STATUS.OK);
    expect(cluster.nodesWith(fast)).toEqual([]);
    cluster.world.run(SECOND_MS);
    expect(cluster.nodesWith(fast)).toEqual([]);
  });

  test('a write on a slower clock survives the clear that was acknowledged before it', () => {
    cluster.call('a', CLEAR);
    cluster.call('b', set(slow));
    cluster.world.run(SECOND_MS);
    expect(cluster.nodesWith(slow)).toEqual(['b', 'c', 'd']);
  });

  test.each(['a', 'd'])('the requests of a frame on %s stay in order around a clear', (id) => {
    for (const level of levels) {
      for (const [before, after] of [
        [fast, slow],
        [slow, fast],
      ] as const) {
        const read = { opcode: OP_GET, key: before };
        const frame = [CLEAR, set(before, level), CLEAR, read, set(after, level)];
        const statuses = cluster.callAll(id, frame).map(({ status }) => status);
        expect(statuses).toEqual([STATUS.OK, STATUS.OK, STATUS.OK, STATUS.NOT_FOUND, STATUS.OK]);
        cluster.world.run(SECOND_MS);
        expect([cluster.nodesWith(before).length, cluster.nodesWith(after).length]).toEqual([0, 3]);
      }
    }
  });
});

test.each([0, 30])('no edit carries a value across a clear that is %i ms late', (lateMs) => {
  const { cluster, fast } = start('multi-master', {});
  const { world } = cluster;
  const increment = (): number => Number(cluster.call('a', { opcode: OP_INCR, key: fast }).value);
  cluster.call('a', { opcode: OP_SET, key: fast, value: '1000000' });
  const cleared = cluster.send('d', OP_CLEAR, '');
  const { store } = cluster.node('d');
  while (store.clearVersions.every((version) => version === 0n)) world.run(0.1);
  // The master goes on editing while the clear is held up on its way.
  world.host('d').pause(lateMs);
  while (cleared.status === undefined) increment();
  expect(cleared.status).toBe(STATUS.OK);
  expect(increment()).toBeLessThan(1000000);
});

test('clears that start together on all nodes succeed', () => {
  const { cluster } = start('multi-master', {});
  const results = [...'abcd'].map((id) => cluster.send(id, OP_CLEAR, ''));
  cluster.world.run(SECOND_MS);
  expect(results).toEqual(Array(4).fill({ status: STATUS.OK }));
});

test('a write in a later frame waits for the clear', () => {
  const { cluster, slow } = start();
  const results = [cluster.send('d', OP_CLEAR, ''), cluster.send('d', OP_SET, slow)];
  cluster.world.run(SECOND_MS);
  expect(results).toEqual([{ status: STATUS.OK }, { status: STATUS.OK }]);
  expect(cluster.nodesWith(slow)).toEqual(['b', 'c', 'd']);
});

test('a clear waits for a clock that is too far behind the fastest to accept its version', () => {
  const { cluster, fast } = start('multi-master', { a: 400, c: -400 });
  cluster.call('b', set(fast, LEVEL_ALL));
  cluster.call('a', set(fast));
  expect(cluster.call('d', CLEAR).status).toBe(STATUS.OK);
  expect(cluster.nodesWith(fast)).toEqual([]);
});

test('a clear does not adopt the versions of a wrong clock', () => {
  const { cluster, fast, slow } = start();
  cluster.world.host('a').skewMs = 3600 * SECOND_MS;
  cluster.start('a');
  cluster.send('a', OP_SET, fast);
  cluster.world.run(5 * SECOND_MS);
  expect(cluster.call('a', CLEAR).status).toBe(STATUS.UNAVAILABLE);
  expect(cluster.call('d', CLEAR).status).toBe(STATUS.OK);
  expect(cluster.call('d', set(slow, LEVEL_ALL)).status).toBe(STATUS.OK);
});

test('a silent member makes the outcome unknown until it is known to be down', () => {
  const { cluster, fast } = start();
  cluster.call('a', set(fast, LEVEL_ALL));
  cluster.cut('c', ['a', 'b', 'd']);
  expect(cluster.call('d', { ...CLEAR, deadlineMs: 300 }).status).toBe(STATUS.OUTCOME_UNKNOWN);
  expect(cluster.nodesWith(fast)).toEqual(['c']);
  cluster.setDown(['c'], ['d']);
  expect(cluster.call('d', CLEAR).status).toBe(STATUS.OK);
  cluster.setDown([]);
  cluster.world.network.heal();
  cluster.world.run(10 * SECOND_MS);
  expect(cluster.nodesWith(fast)).toEqual([]);
});

test('a client learns of a silent member before its own deadline', () => {
  const { cluster } = start();
  cluster.cut('c', ['a', 'b', 'd']);
  const { clock } = cluster.world.host('d');
  const sentMs = clock.monotonicMs();
  expect(cluster.call('d', { ...CLEAR, deadlineMs: 2000 }).status).toBe(STATUS.OUTCOME_UNKNOWN);
  // The second round does not wait for a member that missed the first.
  expect(clock.monotonicMs() - sentMs).toBeLessThan(1100);
});

test('an invalid clear reaches no node', () => {
  const { cluster, fast } = start();
  cluster.call('a', set(fast, LEVEL_ALL));
  expect(cluster.call('d', { ...CLEAR, key: 'k' }).status).toBe(STATUS.BAD_REQUEST);
  expect(cluster.nodesWith(fast)).toEqual(['a', 'b', 'c']);
});
