/** Read-your-writes when the node that took a write restarts or is declared dead. */
import { describe, expect, it } from 'vitest';
import { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

const RESPONSE_WAIT_MS = 250;
const CONVERGE_MS = 8 * SECOND_MS;

/** Sets up three nodes and a client with a token. `send` returns the status after a short wait. */
function setup() {
  const cluster = new ScriptedCluster('abc');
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
  cluster.start('d').cluster.rebalancer.stop();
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

describe.each(['multi-master', 'primary-replica'] as const)(
  'a is declared dead: %s',
  (strategy) => {
    const OTHERS = ['b', 'c', 'd'];

    /** The key belongs to a, b and c. The session's reads go to each of the other nodes. */
    function start() {
      const cluster = new ScriptedCluster(['a', ...OTHERS], { flags: { strategy } });
      const token = new SessionToken();
      const key = cluster.keyWithOwners('a', 'b', 'c');
      const write = (value: string, through = 'a'): void =>
        expect(cluster.call(through, { opcode: OP_SET, key, value }, token).status).toBe(STATUS.OK);
      const declareDead = (): void => {
        cluster.cut('a', OTHERS);
        if (strategy === 'multi-master') cluster.setDown(['a']);
        else cluster.setFailed(['a']);
      };
      const reads = (): (string | number)[] =>
        OTHERS.map((id) => {
          const { status, value } = cluster.call(id, { opcode: OP_GET, key }, token);
          return status === STATUS.OK ? value : status;
        });
      write('old');
      cluster.world.run(SECOND_MS);
      return { cluster, write, declareDead, reads };
    }

    it('reads fail while only a has the write, which is kept when a returns', () => {
      const { cluster, write, declareDead, reads } = start();
      cluster.cut('a', OTHERS);
      write('new');
      declareDead();
      cluster.world.run(CONVERGE_MS);
      expect(reads()).toEqual(OTHERS.map(() => STATUS.UNAVAILABLE));
      cluster.world.network.heal();
      cluster.setDown([]);
      cluster.world.run(CONVERGE_MS);
      expect(reads()).toEqual(['new', 'new', 'new']);
    });

    it.each(['a', 'd'])('reads see a write through %s that only c has received', (through) => {
      const { cluster, write, declareDead, reads } = start();
      cluster.cut('a', ['b']);
      write('new', through);
      cluster.world.run(SECOND_MS);
      declareDead();
      expect(reads()).toEqual(['new', 'new', 'new']);
    });

    it('reads see the last writes before a shutdown', async () => {
      const { cluster, write, declareDead, reads } = start();
      write('newer');
      write('newest');
      let isPrepared = false;
      void cluster
        .node('a')
        .thread.delivery?.prepareStop()
        .then(() => {
          isPrepared = true;
        });
      for (let ms = 0; !isPrepared && ms < SECOND_MS; ms++) await cluster.world.run(1);
      declareDead();
      expect(reads()).toEqual(['newest', 'newest', 'newest']);
    });
  },
);
