/**
 * Read-your-writes across restarts: a watermark of a node's current run covers its earlier runs.
 */
import { expect, it } from 'vitest';
import { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

const RESPONSE_WAIT_MS = 250;
const CONVERGE_MS = 8 * SECOND_MS;

/** Sets up three nodes and a client with a token. `send` returns the status after a short wait. */
function setup() {
  const cluster = new ScriptedCluster('a', 'b', 'c');
  const token = new SessionToken();
  const send = (id: string, opcode: number, key: string): number | undefined => {
    let status: number | undefined;
    cluster.nodes.get(id)?.sendWithToken(token, { opcode, key }, (response) => {
      status = response.status;
    });
    cluster.world.run(RESPONSE_WAIT_MS);
    return status;
  };
  /** Writes on `a` and restarts it before the write is replicated to `to`. */
  const writeUnreplicated = (key: string, to: string): void => {
    cluster.cut('a', [to]);
    expect(send('a', OP_SET, key)).toBe(STATUS.OK);
    cluster.start('a');
    cluster.world.network.heal();
  };
  cluster.world.run(CONVERGE_MS);
  return { cluster, token, send, writeUnreplicated };
}

it.each([false, true])('reads see a write that a never sent to b (b restarts too: %s)', (both) => {
  const { cluster, send, writeUnreplicated } = setup();
  writeUnreplicated('before', 'b');
  if (both) cluster.start('b');
  send('a', OP_SET, 'after');
  const statuses = Array.from({ length: 12 }, () => send('b', OP_GET, 'before'));
  expect(statuses).not.toContain(STATUS.NOT_FOUND);
  expect(statuses.at(-1)).toBe(STATUS.OK);
});

it('reads see a write that a never sent to a joining node', () => {
  const { cluster, send, writeUnreplicated } = setup();
  cluster.admit('d');
  cluster.start('d');
  cluster.world.run(CONVERGE_MS);
  const migratesToD = (key: string): boolean => {
    const [, owners = []] = cluster.nodes.get('a')?.view.groupsOf(Buffer.from(key)) ?? [];
    return owners.filter(({ id }) => id === 'a' || id === 'd').length === 2;
  };
  const key = [...'abcdefghijkl'].find(migratesToD) ?? '';
  writeUnreplicated(key, 'd');
  cluster.world.run(CONVERGE_MS);
  send('a', OP_SET, 'after');
  cluster.commit();
  expect(send('d', OP_GET, key)).toBe(STATUS.OK);
});

it('merging a token from before a restart does not weaken a newer one', () => {
  const { cluster, token, send } = setup();
  send('a', OP_SET, 'before');
  send('b', OP_GET, 'before');
  const { watermarks } = token;
  cluster.start('a');
  cluster.world.run(CONVERGE_MS);
  cluster.cut('a', ['b']);
  send('a', OP_SET, 'after');
  for (const watermark of watermarks) token.record(watermark);
  expect(send('b', OP_GET, 'after')).not.toBe(STATUS.NOT_FOUND);
});

it("an old run's watermark does not block reads once a new run has one", () => {
  const { cluster, send, writeUnreplicated } = setup();
  writeUnreplicated('before', 'b');
  cluster.world.run(CONVERGE_MS);
  send('a', OP_SET, 'after');
  send('b', OP_GET, 'after');
  cluster.cut('b', ['a', 'c']);
  expect(send('b', OP_GET, 'before')).toBe(STATUS.OK);
});
