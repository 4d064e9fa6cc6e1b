/**
 * What a node answers that does not have a key, or does not have all of it yet, when those who have
 * it are slow or out of reach.
 */
import { expect, it } from 'vitest';
import type { Request } from '../../src/protocol/request.js';
import { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import { LEVEL_ONE, LEVEL_QUORUM, OP_GET, OP_INCR, OP_SET } from '../../src/protocol/wire.js';
import type { DataNode } from './dataNode.js';
import { Scene, SECOND_MS } from './scene.js';

const OWNERS = ['a', 'b', 'c'];

/** Three nodes with a key that `d` is getting, too. */
function moving(): { scene: Scene; key: string } {
  const scene = new Scene(...OWNERS);
  const keys = Array.from({ length: 20 }, (_, n) => `key ${n}`);
  for (const key of keys) scene.ask('a', OP_SET, key);
  scene.world.run(SECOND_MS);
  scene.admit('d');
  scene.start('d');
  scene.world.run(SECOND_MS / 10);
  const view = scene.nodes.get('d')?.view;
  const key = keys.find((one) => view?.owns(Buffer.from(one)));
  if (key === undefined) throw new Error('d gets none of the keys');
  return { scene, key };
}

it.each([
  ['nobody', OWNERS],
  ['one of them', ['b', 'c']],
])('a new owner that reaches %s acknowledges nothing at quorum', (_, others) => {
  const { scene, key } = moving();
  scene.cut('d', others);
  scene.cut('a', ['b', 'c']);
  scene.world.run(3 * SECOND_MS);
  const change = scene.ask('d', OP_SET, key, LEVEL_QUORUM);
  const read = scene.ask('d', OP_GET, key, LEVEL_QUORUM);
  scene.world.run(6 * SECOND_MS);
  expect([change.status, read.status]).toEqual([STATUS.UNAVAILABLE, STATUS.UNAVAILABLE]);
});

it('a new owner that is cut off does not begin to count anew', () => {
  const { scene, key } = moving();
  scene.cut('d', OWNERS);
  scene.world.run(3 * SECOND_MS);
  const count = scene.ask('d', OP_INCR, key, LEVEL_ONE);
  scene.world.run(6 * SECOND_MS);
  expect(count.status).toBe(STATUS.UNAVAILABLE);
});

it('a new owner does not say that there is nothing while the others are slow', () => {
  const { scene, key } = moving();
  for (const id of OWNERS) scene.world.host(id).pause(900);
  const read = scene.ask('d', OP_GET, key, LEVEL_ONE);
  scene.world.run(2 * SECOND_MS);
  expect(read.status).toBe(STATUS.OK);
});

it('a read that was asked of the next owner, too, takes the first answer there is', () => {
  const scene = new Scene(...OWNERS, 'd');
  const { world, nodes } = scene;
  const { view } = nodes.get('d') as DataNode;
  const keys = Array.from({ length: 50 }, (_, n) => `key ${n}`);
  const key = keys.find((one) => !view.owns(Buffer.from(one))) ?? '';
  world.run(SECOND_MS);
  for (const [n, { id }] of view.route(Buffer.from(key)).entries()) {
    world.host(id).pause(300 + n * 10 * SECOND_MS);
  }
  const read = scene.ask('d', OP_GET, key);
  world.run(400);
  expect(read.status).toBe(STATUS.NOT_FOUND);
});

it('a read in a session does not miss what it wrote where only that owner has it', () => {
  const scene = new Scene(...OWNERS, 'd');
  const { world, nodes } = scene;
  const keys = Array.from({ length: 50 }, (_, n) => `key ${n}`);
  const { view } = nodes.get('d') as DataNode;
  const key = keys.find((one) => !view.owns(Buffer.from(one))) ?? '';
  const [first = '', ...others] = view.route(Buffer.from(key)).map(({ id }) => id);
  const statuses: number[] = [];
  let token = new SessionToken();
  const ask = (id: string, request: Pick<Request, 'opcode' | 'value'>): void => {
    const asked = { key, deadlineMs: SECOND_MS, ...request };
    nodes.get(id)?.askInSession(token, asked, (response, next) => {
      statuses.push(response.status);
      token = next;
    });
    world.run(2 * SECOND_MS);
  };
  world.run(SECOND_MS);
  scene.cut(first, others);
  ask(first, { opcode: OP_SET, value: 'v' });
  scene.cut(first, ['d']);
  ask('d', { opcode: OP_GET });
  expect(statuses).toEqual([STATUS.OK, STATUS.UNAVAILABLE]);
});
