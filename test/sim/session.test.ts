/** Sessions across restarts: the mark of a node's present run stands for the runs before, too. */
import { expect, it } from 'vitest';
import { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { Scene, SECOND_MS } from './scene.js';

const MOMENT_MS = 250;
const CALM_MS = 8 * SECOND_MS;

/** Three nodes, and a client with a session that tells the status that it gets in a moment. */
function begin() {
  const scene = new Scene('a', 'b', 'c');
  const token = new SessionToken();
  const ask = (id: string, opcode: number, key: string): number | undefined => {
    let status: number | undefined;
    scene.nodes.get(id)?.askInSession(token, { opcode, key }, (response) => {
      status = response.status;
    });
    scene.world.run(MOMENT_MS);
    return status;
  };
  /** Has a write at a which it never tells `to`, for it is started anew. */
  const writeUntold = (key: string, to: string): void => {
    scene.cut('a', [to]);
    expect(ask('a', OP_SET, key)).toBe(STATUS.OK);
    scene.start('a');
    scene.world.network.mend();
  };
  scene.world.run(CALM_MS);
  return { scene, token, ask, writeUntold };
}

it.each([false, true])('a session sees what a had not told b; b restarts, too: %s', (both) => {
  const { scene, ask, writeUntold } = begin();
  writeUntold('before', 'b');
  if (both) scene.start('b');
  ask('a', OP_SET, 'after');
  const statuses = Array.from({ length: 12 }, () => ask('b', OP_GET, 'before'));
  expect(statuses).not.toContain(STATUS.NOT_FOUND);
  expect(statuses.at(-1)).toBe(STATUS.OK);
});

it('a session sees what a had not told a node that was joining', () => {
  const { scene, ask, writeUntold } = begin();
  scene.admit('d');
  scene.start('d');
  scene.world.run(CALM_MS);
  const comesToD = (key: string): boolean => {
    const [, owners = []] = scene.nodes.get('a')?.view.groupsOf(Buffer.from(key)) ?? [];
    return owners.filter(({ id }) => id === 'a' || id === 'd').length === 2;
  };
  const key = [...'abcdefghijkl'].find(comesToD) ?? '';
  writeUntold(key, 'd');
  scene.world.run(CALM_MS);
  ask('a', OP_SET, 'after');
  scene.settle();
  expect(ask('d', OP_GET, key)).toBe(STATUS.OK);
});

it('a token from before a restart takes nothing from a session', () => {
  const { scene, token, ask } = begin();
  ask('a', OP_SET, 'before');
  ask('b', OP_GET, 'before');
  const { marks } = token;
  scene.start('a');
  scene.world.run(CALM_MS);
  scene.cut('a', ['b']);
  ask('a', OP_SET, 'after');
  for (const mark of marks) token.note(mark);
  expect(ask('b', OP_GET, 'after')).not.toBe(STATUS.NOT_FOUND);
});

it('a mark of a run that is over costs nothing once the present run has set one', () => {
  const { scene, ask, writeUntold } = begin();
  writeUntold('before', 'b');
  scene.world.run(CALM_MS);
  ask('a', OP_SET, 'after');
  ask('b', OP_GET, 'after');
  scene.cut('b', ['a', 'c']);
  expect(ask('b', OP_GET, 'before')).toBe(STATUS.OK);
});
