import { describe, expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import type { ClientOptions } from '../../../src/client/options.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { STATUS } from '../../../src/protocol/status.js';
import {
  OP_GET,
  OP_SCAN,
  OP_SET,
  OP_SYNC_EVICTIONS,
  RESPONSE_CURSOR,
} from '../../../src/protocol/wire.js';
import { applyChange } from '../../../src/topology/change.js';
import type { Member } from '../../../src/topology/topology.js';
import { encodeScanPage } from '../../support/scanPage.js';
import { firstTopology } from '../cluster/support/clusters.js';
import { FakeCluster, members } from './support/fakeCluster.js';
import { FakeEnvironment, type FakeSocket, track } from './support/fakeEnvironment.js';

interface Fixture {
  readonly env: FakeEnvironment;
  readonly nodes: FakeCluster;
  readonly client: Client;
  /** A key with its first and second owner. */
  readonly key: string;
  readonly first: string;
  readonly second: string;
}

/** Three connected nodes with two owners per key; the first owner of `key` is b. */
async function setUp(options: ClientOptions = {}): Promise<Fixture> {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b', 'c'], 2);
  const client = await nodes.connect(options);
  for (const id of ['b', 'c']) {
    const [key = ''] = nodes.keysOf(id, 1);
    expect(await nodes.connectAndRead(client, key, id)).toBe(key);
  }
  for (const id of ['a', 'b', 'c']) nodes.socket(id).frames.length = 1;
  const [key = ''] = nodes.keysOf('b', 1);
  const [first = '', second = ''] = nodes.ownersOf(key);
  return { env, nodes, client, key, first, second };
}

const { OK, SHUTTING_DOWN, UNAVAILABLE } = STATUS;

describe('a call in a cluster', () => {
  test('goes to the first owner of its key, with its consistency level', async () => {
    const { env, nodes, client, key, first, second } = await setUp();
    const results = [client.set(key, 'v', { level: 'quorum' }), client.get(key)].map(track);
    track(client.get(key, { level: 'one' }));
    await env.tick();
    const requests = nodes.received(first);
    expect(requests.map(({ opcode, level }) => [opcode, level])).toEqual([
      [OP_SET, 2],
      [OP_GET, 0],
      [OP_GET, 1],
    ]);
    expect(nodes.received(second)).toEqual([]);
    nodes.socket(first).respondTo(requests, () => 'v');
    await env.tick();
    expect(results.map(({ value }) => value)).toEqual([true, 'v']);
    await expect(client.get(key, { level: 'most' as 'all' })).rejects.toThrow(/level/);
  });

  test('hedges a slow read on a second owner and takes the first response', async () => {
    const { env, nodes, client, key, first, second } = await setUp();
    const result = track(client.get(key));
    await env.advance(200);
    expect(nodes.received(second)).toEqual([]);
    await env.advance(100);
    const [again] = nodes.received(second);
    expect(again).toMatchObject({ opcode: OP_GET, key });
    nodes.socket(second).respondTo(again ? [again] : []);
    await env.tick();
    expect(result).toEqual({ state: 'fulfilled', value: key });
    nodes.socket(first).respondTo(nodes.received(first), () => 'late');
    await env.tick();
    expect(result.value).toBe(key);
  });

  test('never sends a write twice without retryWrites', async () => {
    const { env, nodes, client, key, second } = await setUp({ timeoutMs: 1000 });
    const results = [track<unknown>(client.set(key, 1)), track<unknown>(client.incr(key))];
    await env.advance(900);
    expect(nodes.received(second)).toEqual([]);
    // The node is now silent, so new calls go to the next owner.
    const other = nodes.keysOf('b', 20).findLast((it) => nodes.ownersOf(it)[1] === second) ?? '';
    const later = track(client.set(other, 2));
    await env.tick();
    expect(nodes.received(second).map(({ opcode }) => opcode)).toEqual([OP_SET]);
    nodes.socket(second).respondTo(nodes.received(second));
    await env.advance(200);
    expect(later.value).toBe(true);
    for (const { error } of results)
      expect(error).toMatchObject({ code: 'TIMEOUT', outcome: 'unknown' });
  });

  test('reports an unknown outcome if a repeated write fails', async () => {
    const { env, nodes, client, key, first, second } = await setUp({ retryWrites: true });
    const result = track(client.set(key, 1));
    await env.tick();
    nodes.socket(first).events.onClose(1006, '', undefined);
    await env.tick();
    const [request] = nodes.received(second);
    if (request === undefined) throw new Error('no second attempt');
    nodes.socket(second).respond({ id: request.id, opcode: OP_SET, status: STATUS.TIMEOUT });
    await env.tick();
    expect(result.error).toMatchObject({ code: 'TIMEOUT', outcome: 'unknown' });
  });

  test('fails over to the next owner when the connection is lost', async () => {
    const { env, nodes, client, key, first, second } = await setUp();
    const [read, write] = [track(client.get(key)), track(client.set(key, 1))];
    await env.tick();
    nodes.socket(first).events.onClose(1006, '', undefined);
    await env.tick();
    expect(write.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
    const next = track(client.set(key, 2));
    await env.tick();
    expect(nodes.received(second).map(({ opcode }) => opcode)).toEqual([OP_GET, OP_SET]);
    nodes.socket(second).respondTo(nodes.received(second));
    await env.tick();
    expect([read.value, next.value]).toEqual([key, true]);
  });

  test('fails over on shutdown and retries transient errors until its deadline', async () => {
    const { env, nodes, client, key, first, second } = await setUp({ timeoutMs: 1000 });
    const result = track(client.set(key, 1));
    const reject = (id: string, status: number): void => {
      const requests = nodes.received(id);
      nodes.socket(id).frames.length = 1;
      nodes.socket(id).respond(...requests.map((one) => ({ id: one.id, opcode: OP_SET, status })));
    };
    await env.tick();
    reject(first, SHUTTING_DOWN);
    await env.tick();
    expect(nodes.received(second).length).toBe(1);
    for (let poll = 0; poll < 50 && result.state === 'pending'; poll++) {
      for (let hop = 0; hop < 3; hop++) {
        for (const id of ['a', 'b', 'c']) reject(id, UNAVAILABLE);
        await env.tick();
      }
      await env.advance(25);
    }
    expect(result.error).toMatchObject({ code: 'UNAVAILABLE', outcome: 'none' });
  });

  test('waits while all nodes are down, then times out', async () => {
    const { env, nodes, client, key } = await setUp({ timeoutMs: 400 });
    for (const id of ['a', 'b', 'c']) nodes.socket(id).events.onClose(1006, '', undefined);
    const result = track(client.get(key));
    await env.advance(500);
    expect(result.error).toMatchObject({ code: 'TIMEOUT', outcome: 'none' });
    await client.close({ drainMs: 1 });
    expect(env.keepsProcessAlive).toBe(false);
  });

  test('keeps the process alive while parked, also for consecutive calls', async () => {
    const { env, client, key } = await setUp();
    const refused = new Set<FakeSocket>();
    // Each timeout is longer than the outage so far, or the call would fail at once.
    for (const timeoutMs of [100, 200, 400]) {
      const result = track(client.get(key, { timeoutMs }));
      while (result.state === 'pending') {
        for (const socket of env.sockets.filter((one) => !refused.has(one))) {
          refused.add(socket);
          socket.events.onClose(1006, '', undefined);
        }
        expect(env.keepsProcessAlive).toBe(true);
        await env.advance(5);
      }
      expect(result.error).toMatchObject({ code: 'TIMEOUT', outcome: 'none' });
    }
  });

  test('keeps its consistency level when queued across a reconnect', async () => {
    const env = new FakeEnvironment();
    const nodes = new FakeCluster(env, ['a'], 2);
    const client = await nodes.connect();
    nodes.socket('a').events.onClose(1006, '', undefined);
    const calls = [
      client.set('k', 'v', { level: 'quorum' }),
      client.delMany(['k'], { level: 'all' }),
    ];
    for (const call of calls) track<unknown>(call);
    await env.advance(1000);
    nodes.socket('a').handshake();
    await env.tick();
    expect(nodes.received('a').map(({ level }) => level)).toEqual([2, 3]);
  });
});

describe('multi-key calls', () => {
  test('are split by node, and reads on a silent node are hedged', async () => {
    const { env, nodes, client } = await setUp();
    const keys = ['a', 'b', 'c'].flatMap((id) => nodes.keysOf(id, 5));
    const result = track(client.getMany(keys));
    await env.tick();
    for (const id of ['a', 'c']) nodes.socket(id).respondTo(nodes.received(id));
    expect(nodes.received('b').map(({ key }) => key)).toEqual(nodes.keysOf('b', 5));
    for (const id of ['a', 'c']) nodes.socket(id).frames.length = 1;
    await env.advance(300);
    const moved = ['a', 'c'].flatMap((id) => nodes.received(id).map(({ key }) => key));
    expect(moved.sort()).toEqual(nodes.keysOf('b', 5).sort());
    for (const id of ['a', 'c']) nodes.socket(id).respondTo(nodes.received(id));
    await env.tick();
    expect(result.value).toEqual(keys);
  });

  test('have an unknown outcome if a node with in-flight writes is lost', async () => {
    const { env, nodes, client } = await setUp();
    const entries = ['a', 'b', 'c']
      .flatMap((id) => nodes.keysOf(id, 2))
      .map((key) => [key, 1] as const);
    const result = track(client.setMany(entries));
    await env.tick();
    nodes.socket('c').events.onClose(1006, '', undefined);
    await env.tick();
    expect(result.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
    const next = track(client.setMany(entries));
    await env.tick();
    for (const id of ['a', 'b']) nodes.socket(id).respondTo(nodes.received(id));
    await env.tick();
    expect(next.value).toBe(entries.length);
  });
});

describe('the topology', () => {
  test('is watched, and a removed member gets no more requests', async () => {
    const { env, nodes, client } = await setUp();
    const left = nodes.socket('c');
    const two = firstTopology(members('a', 'b'), 2);
    nodes.topology = { ...two, cluster: nodes.topology.cluster, version: 9, epoch: 9 };
    nodes.push('a', nodes.topology);
    await env.tick();
    expect(left.closedWith).toBe(1000);
    expect(env.events.at(-1)).toMatchObject({ type: 'topology', version: 9, nodes: ['a', 'b'] });
    const results = Array.from({ length: 20 }, (_, n) => track(client.get(`key:${n}`)));
    await env.tick();
    for (const id of ['a', 'b']) nodes.socket(id).respondTo(nodes.received(id));
    await env.tick();
    expect(results.every(({ state }) => state === 'fulfilled')).toBe(true);
  });

  test('with one node is treated as standalone until a second joins', async () => {
    const env = new FakeEnvironment();
    const nodes = new FakeCluster(env, ['a'], 2);
    const client = await nodes.connect();
    const alone = track(client.get('k'));
    await env.tick();
    nodes.socket('a').respondTo(nodes.received('a'));
    await env.tick();
    expect(alone.value).toBe('k');
    expect(env.events.filter(({ type }) => type === 'topology')).toEqual([]);
    const b = members('a', 'b').at(-1) as Member;
    const joined = applyChange(nodes.topology, { kind: 'admit', member: b });
    nodes.topology = applyChange(joined, { kind: 'commit', version: joined.version });
    nodes.push('a', nodes.topology);
    const [key = ''] = nodes.keysOf('b', 1);
    expect(await nodes.connectAndRead(client, key, 'b')).toBe(key);
  });
});

describe('a scan', () => {
  /** Responds to all scans on a connection with one page. */
  function respondWithPage(socket: FakeSocket, keys: readonly string[], cursor = 0n): void {
    const scans = socket.requests().filter(({ opcode }) => opcode === OP_SCAN);
    socket.frames.length = 1;
    const writer = new FrameWriter();
    encodeScanPage(writer, keys);
    const body = writer.frame();
    const found = { opcode: OP_SCAN, status: OK, flags: RESPONSE_CURSOR, cursor, body };
    if (scans.length > 0) socket.respond(...scans.map(({ id }) => ({ id, ...found })));
  }

  function page(nodes: FakeCluster, id: string, keys: readonly string[]): void {
    respondWithPage(nodes.socket(id), keys);
  }

  test('of every copy lists a key that its first owner has evicted', async () => {
    const { env, nodes, client } = await setUp();
    const [key = ''] = nodes.keysOf('a', 1);
    const listing = collect(client.scan({ everyCopy: true }));
    await env.tick();
    for (const id of ['a', 'b', 'c']) page(nodes, id, id === nodes.ownersOf(key)[1] ? [key] : []);
    await env.tick();
    for (const socket of ['a', 'b', 'c'].map((id) => nodes.socket(id))) {
      const { id = -1, opcode } = socket.requests().at(-1) ?? {};
      expect(opcode).toBe(OP_SYNC_EVICTIONS);
      socket.respond({ id, opcode: OP_SYNC_EVICTIONS, status: OK });
    }
    expect(await listing).toEqual([key]);
  });

  test('takes each key from its first owner, or the next if that one fails', async () => {
    const { env, nodes, client } = await setUp();
    const keys = ['a', 'b', 'c'].flatMap((id) => nodes.keysOf(id, 4));
    const found: string[] = [];
    const scanning = (async () => {
      for await (const key of client.scan()) found.push(key);
    })();
    const result = track(scanning);
    await env.tick();
    const held = (id: string): string[] => keys.filter((key) => nodes.ownersOf(key).includes(id));
    for (const id of ['a', 'c']) page(nodes, id, held(id));
    await env.tick();
    expect(found.sort()).toEqual([...nodes.keysOf('a', 4), ...nodes.keysOf('c', 4)].sort());
    nodes.socket('b').events.onClose(1006, '', undefined);
    await env.tick();
    for (const id of ['a', 'c']) page(nodes, id, held(id));
    await env.tick();
    expect(result.state).toBe('fulfilled');
    expect(found.sort()).toEqual(keys.sort());
  });

  test('does not wait for a node that is reconnecting after a failure', async () => {
    const { env, nodes, client } = await setUp();
    const lost = nodes.socket('b');
    lost.events.onClose(1006, '', undefined);
    await env.advance(100);
    expect(nodes.socket('b')).not.toBe(lost);
    const keys = ['a', 'b', 'c'].flatMap((id) => nodes.keysOf(id, 4));
    const result = track(collect(client.scan()));
    await env.tick();
    for (const id of ['a', 'c']) {
      page(
        nodes,
        id,
        keys.filter((key) => nodes.ownersOf(key).includes(id)),
      );
    }
    await env.tick();
    expect(result.value?.sort()).toEqual(keys.sort());
  });

  test.each([
    ['does not wait for a node that refuses the first connection', 2, 'fulfilled'],
    ['waits for a node that refuses the first connection and has the only copy', 1, 'pending'],
  ])('%s', async (_, copies, state) => {
    const env = new FakeEnvironment();
    const nodes = new FakeCluster(env, ['a', 'b'], copies);
    const result = track(collect((await nodes.connect()).scan()));
    await env.tick();
    nodes.socket('b').events.onClose(1006, '', undefined);
    const keys = ['a', 'b'].flatMap((id) => nodes.keysOf(id, 1));
    for (let round = 0; round < 2; round++) {
      page(nodes, 'a', keys);
      await env.tick();
    }
    expect([result.state, result.value]).toEqual([state, copies > 1 ? keys : undefined]);
  });

  test('fails when some keys have no reachable owner', async () => {
    const { env, nodes, client } = await setUp();
    const scanning = (async () => {
      for await (const key of client.scan()) void key;
    })();
    const result = track(scanning);
    await env.tick();
    for (const id of ['b', 'c']) nodes.socket(id).events.onClose(1006, '', undefined);
    await env.tick();
    expect(result.error).toMatchObject({ code: 'DISCONNECTED' });
  });

  test('takes the keys of a node that is being decommissioned from that node', async () => {
    const { env, nodes, client } = await setUp();
    const keys = ['a', 'b', 'c'].flatMap((id) => nodes.keysOf(id, 4));
    nodes.push('a', applyChange(nodes.topology, { kind: 'setWeight', id: 'b', weight: 0 }));
    await env.tick();
    const result = track(collect(client.scan()));
    await env.tick();
    const held = (id: string): string[] => keys.filter((key) => nodes.ownersOf(key).includes(id));
    for (const id of ['a', 'b', 'c']) page(nodes, id, held(id));
    await env.tick();
    expect(result.value?.sort()).toEqual(keys.sort());
  });

  test('fails if the only other owner of some keys is demoted', async () => {
    const { env, nodes, client } = await setUp();
    const withPrimaries = { ...nodes.topology, strategy: 'primary-replica' } as const;
    nodes.push('a', applyChange(withPrimaries, { kind: 'setDemoted', id: 'c', demoted: true }));
    await env.tick();
    const result = track(collect(client.scan()));
    await env.tick();
    nodes.socket('b').events.onClose(1006, '', undefined);
    await env.tick();
    expect(result.error).toMatchObject({ code: 'DISCONNECTED' });
  });

  /** Collects the remaining keys of a scan. */
  async function collect(scan: AsyncIterable<string>): Promise<string[]> {
    const keys: string[] = [];
    for await (const key of scan) keys.push(key);
    return keys;
  }

  test('starts over if its request was queued across a node restart', async () => {
    const env = new FakeEnvironment();
    const client = env.connect();
    env.socket.handshake(1024, { run: '1' });
    const scan = client.scan();
    const first = scan.next();
    await env.tick();
    respondWithPage(env.socket, ['a'], 7n);
    expect(await first).toEqual({ value: 'a', done: false });
    env.socket.events.onClose(1006, '', undefined);
    const result = track(collect(scan));
    await env.advance(1000);
    env.socket.handshake(1024, { run: '2' });
    for (const keys of [['b'], ['a', 'b']]) {
      await env.tick();
      respondWithPage(env.socket, keys);
    }
    await env.tick();
    expect(result.value).toEqual(['b', 'a', 'b']);
  });

  test('covers all nodes if a standalone node joins a cluster meanwhile', async () => {
    const env = new FakeEnvironment();
    const nodes = new FakeCluster(env, ['a'], 1);
    const client = await nodes.connect();
    const result = track(collect(client.scan()));
    await env.tick();
    const two = firstTopology(members('a', 'b'), 1);
    nodes.topology = { ...two, cluster: nodes.topology.cluster, version: 9, epoch: 9 };
    nodes.push('a', nodes.topology);
    const [[one = ''], [other = '']] = [nodes.keysOf('a', 1), nodes.keysOf('b', 1)];
    page(nodes, 'a', [one]);
    await env.tick();
    page(nodes, 'a', [one]);
    nodes.handshake('b');
    page(nodes, 'b', [other]);
    await env.tick();
    expect(new Set(result.value)).toEqual(new Set([one, other]));
  });
});
