/** Requests for one key on one connection take effect in order, wherever they are routed. */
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
import { nightlyAfterFirst } from '../support/sets.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

/** Four nodes, and a key whose first owner is `a` and that `d` does not own. */
function setUp() {
  const cluster = new ScriptedCluster('abcd');
  return { cluster, key: cluster.keyWithOwners('a', 'b', 'c') };
}

describe.each(
  nightlyAfterFirst([
    ['a node that is no owner', 'd'],
    ['the first owner', 'a'],
    ['another owner', 'b'],
  ]),
)('on %s', (_, id) => {
  test.each([LEVEL_ONE, LEVEL_QUORUM, LEVEL_ALL])('a frame at level %i runs in order', (level) => {
    const { cluster, key } = setUp();
    const get = { opcode: OP_GET, key, level };
    const set = (value: string) => ({ opcode: OP_SET, key, value, level });
    const incr = { opcode: OP_INCR, key, level };
    const results = cluster.callAll(id, [set('5'), incr, get, set('1'), get, incr, incr, get]);
    expect(results.map(({ status }) => status)).toEqual(results.map(() => STATUS.OK));
    expect([2, 4, 7].map((n) => results[n]?.value)).toEqual(['6', '1', '3']);
    const isRelayed = id === 'd' && level === LEVEL_ONE;
    expect(cluster.node(id).relayed).toBe(isRelayed ? results.length : 0);
  });

  test('consecutive calls at level one see each other', () => {
    const { cluster, key } = setUp();
    cluster.call(id, { opcode: OP_SET, key, value: '5' });
    cluster.call(id, { opcode: OP_INCR, key });
    expect(cluster.call(id, { opcode: OP_GET, key }).value).toBe('6');
  });
});

test.each([
  [LEVEL_ONE, LEVEL_QUORUM],
  [LEVEL_QUORUM, LEVEL_ONE],
])('writes at level %i and reads at level %i stay in order', (writeLevel, readLevel) => {
  const { cluster, key } = setUp();
  const values = ['1', '2', '3'];
  const requests = values.flatMap((value) => [
    { opcode: OP_SET, key, value, level: writeLevel },
    { opcode: OP_GET, key, level: readLevel },
  ]);
  const reads = cluster.callAll('b', requests).filter((_, n) => n % 2 === 1);
  expect(reads.map(({ value }) => value)).toEqual(values);
});

test('a clear removes an earlier quorum write, and keeps a later one', () => {
  const { cluster } = setUp();
  const [before, after] = ['{k}before', '{k}after'];
  const [id = ''] = cluster.ownersOf(before);
  const set = { opcode: OP_SET, value: 'v', level: LEVEL_QUORUM };
  cluster.callAll(id, [{ ...set, key: before }, { opcode: OP_CLEAR }, { ...set, key: after }]);
  cluster.world.run(SECOND_MS);
  expect(cluster.nodesWith(before)).toEqual([]);
  expect(cluster.nodesWith(after)).toHaveLength(3);
});

test('a request that waits for other nodes does not delay other keys', () => {
  const { cluster, key } = setUp();
  cluster.cut('b', ['a', 'c']);
  const stuck = cluster.send('b', OP_SET, key, LEVEL_QUORUM);
  const sameKey = cluster.send('b', OP_GET, key);
  const otherKey = cluster.send('b', OP_GET, cluster.keyWithOwners('b', 'a', 'c'));
  cluster.world.run(10);
  const statuses = (): unknown[] => [stuck, sameKey, otherKey].map(({ status }) => status);
  expect(statuses()).toEqual([undefined, undefined, STATUS.NOT_FOUND]);
  cluster.world.run(4 * SECOND_MS);
  expect(statuses()).toEqual([STATUS.UNAVAILABLE, STATUS.NOT_FOUND, STATUS.NOT_FOUND]);
});
