/**
 * Responses of a node that does not own a key, or is still receiving it in a migration, while the
 * owners are slow or unreachable.
 */
import { expect, it } from 'vitest';
import type { Request } from '../../src/protocol/request.js';
import { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import { LEVEL_ONE, LEVEL_QUORUM, OP_GET, OP_INCR, OP_SET } from '../../src/protocol/wire.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

const OWNERS = ['a', 'b', 'c'];

/** Sets up three nodes and a key that is migrating to a fourth, `d`. */
function startMigration(): { cluster: ScriptedCluster; key: string } {
  const cluster = new ScriptedCluster(OWNERS);
  const keys = Array.from({ length: 20 }, (_, n) => `key ${n}`);
  for (const key of keys) cluster.send('a', OP_SET, key);
  cluster.world.run(SECOND_MS);
  cluster.admit('d');
  const { view, cluster: services } = cluster.start('d');
  services.rebalancer.stop();
  cluster.world.run(SECOND_MS / 10);
  const key = keys.find((candidate) => view.owns(Buffer.from(candidate)));
  if (key === undefined) throw new Error('none of the keys migrates to d');
  return { cluster, key };
}

it.each([
  ['no old owner', OWNERS],
  ['one old owner', ['b', 'c']],
])('a new owner that reaches %s acknowledges nothing at quorum', (_, others) => {
  const { cluster, key } = startMigration();
  cluster.cut('d', others);
  cluster.cut('a', ['b', 'c']);
  cluster.world.run(3 * SECOND_MS);
  const write = cluster.send('d', OP_SET, key, LEVEL_QUORUM);
  const read = cluster.send('d', OP_GET, key, LEVEL_QUORUM);
  cluster.world.run(6 * SECOND_MS);
  expect([write.status, read.status]).toEqual([STATUS.UNAVAILABLE, STATUS.UNAVAILABLE]);
});

it('a partitioned new owner does not restart a counter from zero', () => {
  const { cluster, key } = startMigration();
  cluster.cut('d', OWNERS);
  cluster.world.run(3 * SECOND_MS);
  const count = cluster.send('d', OP_INCR, key, LEVEL_ONE);
  cluster.world.run(6 * SECOND_MS);
  expect(count.status).toBe(STATUS.NO_MASTER);
});

it('a new owner does not report a miss while the old owners are slow', () => {
  const { cluster, key } = startMigration();
  for (const id of OWNERS) cluster.world.host(id).pause(900);
  const read = cluster.send('d', OP_GET, key, LEVEL_ONE);
  cluster.world.run(2 * SECOND_MS);
  expect(read.status).toBe(STATUS.OK);
});

it('a hedged read returns the first response', () => {
  const cluster = new ScriptedCluster([...OWNERS, 'd']);
  const { world } = cluster;
  const { view } = cluster.node('d');
  const keys = Array.from({ length: 50 }, (_, n) => `key ${n}`);
  const key = keys.find((candidate) => !view.owns(Buffer.from(candidate))) ?? '';
  for (const [n, { id }] of view.route(Buffer.from(key)).entries()) {
    world.host(id).pause(300 + n * 10 * SECOND_MS);
  }
  const read = cluster.send('d', OP_GET, key);
  world.run(400);
  expect(read.status).toBe(STATUS.NOT_FOUND);
});

it('a read with a token does not miss a write on an unreachable owner', () => {
  const cluster = new ScriptedCluster([...OWNERS, 'd']);
  const { world, nodes } = cluster;
  const keys = Array.from({ length: 50 }, (_, n) => `key ${n}`);
  const { view } = cluster.node('d');
  const key = keys.find((candidate) => !view.owns(Buffer.from(candidate))) ?? '';
  const [first = '', ...others] = view.route(Buffer.from(key)).map(({ id }) => id);
  const statuses: number[] = [];
  let token = new SessionToken();
  const send = (id: string, request: Pick<Request, 'opcode' | 'value'>): void => {
    const fullRequest = { key, deadlineMs: SECOND_MS, ...request };
    nodes.get(id)?.sendWithToken(token, fullRequest, (response, next) => {
      statuses.push(response.status);
      token = next;
    });
    world.run(2 * SECOND_MS);
  };
  cluster.cut(first, others);
  send(first, { opcode: OP_SET, value: 'v' });
  cluster.cut(first, ['d']);
  send('d', { opcode: OP_GET });
  expect(statuses).toEqual([STATUS.OK, STATUS.UNAVAILABLE]);
});

it('a forwarded write with a token succeeds if the owner pauses after it has responded', () => {
  const cluster = new ScriptedCluster([...OWNERS, 'd']);
  const { world } = cluster;
  const key = cluster.keyWithOwners(...OWNERS);
  let status: number | undefined;
  cluster.node('d').sendWithToken(new SessionToken(), { opcode: OP_SET, key }, (response) => {
    status = response.status;
  });
  for (let step = 0; step < 10_000 && cluster.nodesWith(key).length === 0; step++) world.run(0.01);
  for (const id of OWNERS) world.host(id).pause(Number.POSITIVE_INFINITY);
  world.run(SECOND_MS / 2);
  // The request for the write's watermark is still unanswered.
  expect(status).toBeUndefined();
  for (const id of OWNERS) world.host(id).resume();
  world.run(SECOND_MS);
  expect(status).toBe(STATUS.OK);
});
