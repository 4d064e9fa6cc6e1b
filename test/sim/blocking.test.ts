import { describe, expect, it } from 'vitest';
import { OP_CALL, RESPONSE_OPCODE_AT } from '../../src/protocol/wire.js';
import type { Strategy } from '../../src/topology/topology.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { RespSocket } from './respSocket.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

/** `a` leads `key`, `b` and `c` own it too, and `d` does not. */
class Cluster extends ScriptedCluster {
  readonly key: string;

  constructor(strategy: Strategy = 'multi-master') {
    super('abcd', { flags: { strategy } });
    this.key = this.keyWithOwners('a', 'b', 'c');
  }

  /** Signals between the parts of a thread are microtasks. */
  run(ms: number): Promise<void> {
    return this.world.runAsync(ms, 20);
  }

  async block(...ids: string[]): Promise<RespSocket[]> {
    const sockets = ids.map((id) => new RespSocket(this, id));
    for (const socket of sockets) {
      socket.write(['blpop', this.key, '0']);
      await this.run(200);
    }
    return sockets;
  }

  command(id: string, name: string, ...args: string[]): Promise<string> {
    return new RespSocket(this, id).send([name, this.key, ...args]);
  }
}

async function elementsOf(sockets: readonly RespSocket[]): Promise<string> {
  let elements = '';
  for (const socket of sockets) elements += (await socket.read()).at(-1);
  return elements;
}

describe.each(nightlyAfterFirst(['multi-master', 'primary-replica', 'chain']))(
  'under %s',
  (strategy) => {
    it.each(['one', 'quorum'] as const)(
      'waiters keep their order through renewals at %s',
      async (level) => {
        const cluster = new Cluster(strategy);
        for (const node of cluster.nodes.values()) node.setDefaultLevel(level);
        const sockets = await cluster.block('d', 'b', 'a', 'c', 'd');
        await cluster.run(15 * SECOND_MS);
        expect(await cluster.command('a', 'rpush', ...'123456')).toBe(':6');
        expect(await elementsOf(sockets)).toBe('12345');
        expect(await cluster.command('b', 'lrange', '0', '-1')).toBe('*1 $1 6');
      },
    );
  },
);

it('a waiter reaches its master through another node', async () => {
  const cluster = new Cluster();
  const sockets = await cluster.block('d', 'b');
  cluster.cut('d', ['a']);
  await cluster.run(10 * SECOND_MS);
  await cluster.command('a', 'rpush', '1', '2');
  expect(await elementsOf(sockets)).toBe('12');
});

it('a frozen node holds up the others only briefly, and its waiter goes on later', async () => {
  const cluster = new Cluster();
  const [frozen, next] = (await cluster.block('d', 'b')) as [RespSocket, RespSocket];
  cluster.world.host('d').pause(4 * SECOND_MS);
  await cluster.command('a', 'rpush', '1');
  await cluster.run(3 * SECOND_MS);
  expect([frozen.hasReply, next.hasReply]).toEqual([false, true]);
  await cluster.run(3 * SECOND_MS);
  await cluster.command('a', 'rpush', '2');
  expect(await elementsOf([next, frozen])).toBe('12');
});

it('a pop whose response is lost is not repeated', async () => {
  const cluster = new Cluster();
  const [socket] = (await cluster.block('d')) as [RespSocket];
  cluster.node('a').thread.pipeline.use((next) => ({
    response(session, responses, closeCode) {
      const isLost = session.isPeer && responses[RESPONSE_OPCODE_AT] === OP_CALL;
      return !isLost && next(session, responses, closeCode);
    },
  }));
  await cluster.command('a', 'rpush', '1', '2');
  expect(await socket.read()).toMatch(/^-ERR .*(unknown|may)/);
  await cluster.run(10 * SECOND_MS);
  expect(await cluster.command('a', 'lrange', '0', '-1')).toBe('*1 $1 2');
});

it('waiters follow their key to a node that joins @nightly', async () => {
  const cluster = new Cluster();
  const sockets = await cluster.block('d', 'a', 'b');
  const masterOf = () => cluster.node('d').view.masterOf(Buffer.from(cluster.key))?.id;
  for (const id of 'efghijkl') {
    if (masterOf() !== 'a') break;
    cluster.admit(id);
    cluster.start(id);
    await cluster.run(5 * SECOND_MS);
    cluster.commit();
    await cluster.run(5 * SECOND_MS);
  }
  expect(masterOf()).not.toBe('a');
  await cluster.command('c', 'rpush', ...'123');
  expect(await elementsOf(sockets)).toBe('123');
});
