/** Writes at `quorum` or with a token, while the owners' clocks differ and a link is cut. */

import { describe, expect, test } from 'vitest';
import { purgeRequest } from '../../src/cluster/replication/replicaRequests.js';
import { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_IF_ABSENT,
  FLAG_RETURN_OLD,
  LEVEL_ALL,
  LEVEL_ONE,
  LEVEL_QUORUM,
  OP_CLEAR,
  OP_DELETE,
  OP_GET,
  OP_INCR,
  OP_SET,
} from '../../src/protocol/wire.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

const SKEW_MS = 200;
const level = LEVEL_QUORUM;

/** A running cluster in which the clock of `a` is ahead and `a` cannot reach `b`. */
function skewedAndCut(cluster = new ScriptedCluster('abc')): ScriptedCluster {
  cluster.world.host('a').skewMs = SKEW_MS;
  cluster.world.run(5 * SECOND_MS);
  cluster.cut('a', ['b']);
  cluster.world.run(3 * SECOND_MS);
  return cluster;
}

/** The key's value on each owner after the network has healed; `undefined` if it is absent. */
function finalValues(cluster: ScriptedCluster, key: string): (string | undefined)[] {
  cluster.world.network.heal();
  cluster.world.run(10 * SECOND_MS);
  return cluster.ownersOf(key).map((id) => {
    const { status, value } = cluster.node(id).peek(key);
    return status === STATUS.OK ? value : undefined;
  });
}

describe('a write supersedes an earlier one from a faster clock', () => {
  test.each([
    ['SET', { opcode: OP_SET, value: 'second' }, 'second'],
    ['DELETE', { opcode: OP_DELETE }, undefined],
  ])('%s at quorum', (_, second, expected) => {
    const cluster = skewedAndCut();
    const first = cluster.call('a', { opcode: OP_SET, key: 'k', value: 'first', level });
    expect(first.status).toBe(STATUS.OK);
    expect(cluster.call('b', { ...second, key: 'k', level }).status).toBe(STATUS.OK);
    expect(finalValues(cluster, 'k')).toEqual([expected, expected, expected]);
  });

  test('SET at quorum after a CLEAR that a majority has', () => {
    const cluster = skewedAndCut();
    cluster.call('a', { opcode: OP_CLEAR });
    cluster.world.run(50);
    const { status } = cluster.call('b', { opcode: OP_SET, key: 'k', value: 'v', level });
    expect(status).toBe(STATUS.OK);
    expect(finalValues(cluster, 'k')).toEqual(['v', 'v', 'v']);
  });

  test.each([LEVEL_ONE, LEVEL_QUORUM])('SET with a token, at level %i', (tokenLevel) => {
    const cluster = skewedAndCut();
    const token = new SessionToken();
    const write = { opcode: OP_SET, key: 'k', level: tokenLevel };
    expect(cluster.call('a', { ...write, value: 'first' }, token).status).toBe(STATUS.OK);
    expect(cluster.call('b', { ...write, value: 'second' }, token).status).toBe(STATUS.OK);
    expect(finalValues(cluster, 'k')).toEqual(['second', 'second', 'second']);
  });

  test('SET with a token, through a node that is no owner', () => {
    const cluster = skewedAndCut(new ScriptedCluster('abcd'));
    const key = cluster.keyWithOwners('b', 'a', 'c');
    const token = new SessionToken();
    for (const id of ['a', 'd'])
      expect(cluster.call(id, { opcode: OP_SET, key, value: id }, token).status).toBe(STATUS.OK);
    expect(finalValues(cluster, key)).toEqual(['d', 'd', 'd']);
  });

  test('a token with a time that no clock can show does not delay a write', () => {
    const cluster = skewedAndCut();
    const token = new SessionToken();
    token.record({ id: 'gone', run: '1'.repeat(16), round: 1, timeMs: 2 ** 42 - 1 });
    const write = { opcode: OP_SET, key: 'k', value: 'v', deadlineMs: 100 };
    expect(cluster.call('b', write, token).status).toBe(STATUS.OK);
  });
});

describe('a new master that missed writes at quorum', () => {
  /** Runs `request` on the leader `a`, which `b` cannot see, and then lets `b` take over. */
  function afterTakeover(request: { opcode: number; flags?: number; value?: string }) {
    const cluster = skewedAndCut();
    const full = { ...request, key: cluster.keyWithOwners('a', 'b', 'c'), level };
    expect(cluster.call('a', full).status).toBe(STATUS.OK);
    cluster.world.host('a').crash(false);
    cluster.setFailed(['a']);
    // The hand-over has repaired the key, so it is removed again.
    const successor = cluster.node('b');
    const purge = purgeRequest(Buffer.from(full.key), successor.peek(full.key).version);
    successor.stopRepairs();
    successor.thread.pipeline.callLocal(purge, () => {});
    cluster.world.run(1);
    expect(successor.peek(full.key).status).toBe(STATUS.NOT_FOUND);
    return { cluster, full };
  }

  test('does not grant ifAbsent again', () => {
    const { cluster, full } = afterTakeover({ opcode: OP_SET, flags: FLAG_IF_ABSENT, value: 'v' });
    expect(cluster.call('c', full).status).toBe(STATUS.EXISTS);
  });

  test('continues a counter', () => {
    const { cluster, full } = afterTakeover({ opcode: OP_INCR });
    expect(cluster.call('b', full).status).toBe(STATUS.OK);
    expect(cluster.call('c', { opcode: OP_GET, key: full.key, level }).value).toBe('2');
  });

  test('returns the replaced value', () => {
    const { cluster, full } = afterTakeover({ opcode: OP_SET, value: 'old' });
    // Long enough for the old version to be in the past, so that it is not fetched for its time.
    cluster.world.run(2 * SKEW_MS);
    const swap = { ...full, flags: FLAG_RETURN_OLD, value: 'new' };
    expect(cluster.call('b', swap)).toMatchObject({ status: STATUS.OK, value: 'old' });
  });
});

test('a quorum write that cannot read a majority changes nothing', () => {
  const cluster = new ScriptedCluster('abc');
  cluster.cut('a', ['b', 'c']);
  const { status } = cluster.call('a', { opcode: OP_SET, key: 'k', value: 'v', level });
  expect(status).toBe(STATUS.UNAVAILABLE);
  expect(finalValues(cluster, 'k')).toEqual([undefined, undefined, undefined]);
});

describe.each([
  ['quorum with two copies', 2, LEVEL_QUORUM],
  ['all', 3, LEVEL_ALL],
])('when a node joins, a request at %s', (_, replicas, requestLevel) => {
  /** `d` has just been admitted, and no link to it is up. The key migrates to it. */
  function justAdmitted() {
    const cluster = new ScriptedCluster('abc', { flags: { replicas } });
    const earlier = cluster.topology;
    cluster.admit('d');
    const migrates = (key: string): boolean =>
      cluster
        .node('a')
        .view.route(Buffer.from(key))
        .some(({ id }) => id === 'd');
    const key = [...'abcdefghijklmnop'].find(migrates) ?? '';
    return { cluster, key, earlier };
  }

  test.each(nightlyAfterFirst(['c', 'a', 'b']))(
    'through %s waits until the new owner takes part',
    (id) => {
      const { cluster, key } = justAdmitted();
      const write = cluster.send(id, OP_SET, key, requestLevel);
      const read = cluster.send(id, OP_GET, key, requestLevel);
      cluster.world.run(100);
      expect(write.status).toBeUndefined();
      cluster.start('d');
      cluster.world.run(3 * SECOND_MS);
      expect([write.status, read.status]).toEqual([STATUS.OK, STATUS.OK]);
      expect(cluster.nodesWith(key)).toContain('d');
    },
  );

  test('reads once the new owner knows the topology', () => {
    const { cluster, key, earlier } = justAdmitted();
    cluster.start('d', {}, earlier);
    const [owner = ''] = cluster.ownersOf(key);
    const read = cluster.send(owner, OP_GET, key, requestLevel);
    cluster.world.run(100);
    cluster.tell('d');
    cluster.world.run(SECOND_MS);
    expect(read.status).toBe(STATUS.NOT_FOUND);
  });

  test('fails without effect if the new owner stays away, and later fails at once', () => {
    const { cluster, key } = justAdmitted();
    const [owner = ''] = cluster.ownersOf(key);
    const write = { opcode: OP_SET, key, value: 'v', level: requestLevel };
    expect(cluster.call(owner, { ...write, deadlineMs: 500 }).status).toBe(STATUS.UNAVAILABLE);
    cluster.world.run(5 * SECOND_MS);
    const later = cluster.send(owner, OP_SET, key, requestLevel);
    cluster.world.run(100);
    expect([later.status, cluster.nodesWith(key)]).toEqual([STATUS.UNAVAILABLE, []]);
  });
});
