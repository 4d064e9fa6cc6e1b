/** A token has one mark for each node: that of a new run has to stand for the runs before, too. */
import { expect, it } from 'vitest';
import { STATUS } from '../../src/protocol/status.js';
import { OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { SessionToken } from '../../src/replication/session.js';
import { Scene, SECOND_MS } from './scene.js';

const MOMENT_MS = 250;

it.each([[['a']], [['a', 'b']]])(
  'a session sees what a had not told b, after %j restart',
  (ids) => {
    const scene = new Scene('a', 'b', 'c');
    const token = new SessionToken();
    const statuses: number[] = [];
    const ask = (id: string, opcode: number, key: string): void => {
      scene.nodes
        .get(id)
        ?.askInSession(token, { opcode, key }, ({ status }) => statuses.push(status));
      scene.world.run(MOMENT_MS);
    };
    scene.world.run(5 * SECOND_MS);
    scene.cut('a', ['b']);
    ask('a', OP_SET, 'before');
    for (const id of ids) scene.start(id);
    scene.world.network.mend();
    ask('a', OP_SET, 'after');
    ask('b', OP_GET, 'before');
    expect(statuses).toEqual([STATUS.OK, STATUS.OK, STATUS.OK]);
  },
);
