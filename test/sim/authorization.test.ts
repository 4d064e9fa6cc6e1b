/** An owner executes a forwarded request as a peer, so the receiving node must authorize it. */

import { expect, it } from 'vitest';
import { PERMISSION } from '../../src/protocol/commands.js';
import type { ResponseReader } from '../../src/protocol/responseReader.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  LEVEL_ALL,
  LEVEL_ONE,
  LEVEL_QUORUM,
  OP_DELETE,
  OP_GET,
  OP_INCR,
  OP_SET,
  OP_TOUCH,
} from '../../src/protocol/wire.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

/** Four nodes and a stored key of which node `a` is not an owner. */
function setup() {
  const cluster = new ScriptedCluster('abcd');
  const key = cluster.keyWithOwners('b', 'c', 'd');
  const statusOf = (permissions: number, opcode: number, level: number, value = '') => {
    let status: number | undefined;
    const onResponse = (response: ResponseReader): void => {
      status = response.status;
    };
    cluster
      .node('a')
      .send({ opcode, key, level, value }, onResponse, { kind: 'client', permissions });
    cluster.world.run(SECOND_MS);
    return status;
  };
  expect(statusOf(PERMISSION.set, OP_SET, LEVEL_ALL, '1')).toBe(STATUS.OK);
  expect(cluster.nodesWith(key)).toEqual(['b', 'c', 'd']);
  const replicas = () => cluster.all.map((replica) => replica.peek(key));
  return { statusOf, replicas };
}

const LEVELS = [LEVEL_ONE, LEVEL_QUORUM, LEVEL_ALL];

it.each(LEVELS)('a read-only principal cannot write through a non-owner at level %i', (level) => {
  const { statusOf, replicas } = setup();
  const before = replicas();
  expect(statusOf(PERMISSION.get, OP_SET, level, '2')).toBe(STATUS.FORBIDDEN);
  for (const opcode of [OP_DELETE, OP_TOUCH, OP_INCR]) {
    expect(statusOf(PERMISSION.get, opcode, level)).toBe(STATUS.FORBIDDEN);
  }
  expect(replicas()).toEqual(before);
  expect(statusOf(PERMISSION.get, OP_GET, level)).toBe(STATUS.OK);
});

it.each(LEVELS)('a write-only principal cannot read through a non-owner at level %i', (level) => {
  expect(setup().statusOf(PERMISSION.set, OP_GET, level)).toBe(STATUS.FORBIDDEN);
});
