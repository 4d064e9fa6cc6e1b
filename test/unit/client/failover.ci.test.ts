/** A client's writes and `getOrSet` while a node is slow, dead, or refuses them. */
import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import type { Client } from '../../../src/client/client.js';
import { PING_ID } from '../../../src/client/connection/keepalive.js';
import type { ClientOptions } from '../../../src/client/options.js';
import { STATUS } from '../../../src/protocol/status.js';
import { TAG_KEY_PREFIX } from '../../../src/protocol/taggedEntry.js';
import {
  OP_FILL,
  OP_GET,
  OP_LEASE,
  OP_PING,
  OP_SET,
  OP_WATCH_TOPOLOGY,
  RESPONSE_VERSION,
} from '../../../src/protocol/wire.js';
import { applyChange } from '../../../src/topology/change.js';
import { effort, seed } from '../../support/seed.js';
import { FakeCluster, identityOf } from './support/fakeCluster.js';
import {
  FakeEnvironment,
  type FakeSocket,
  type ReceivedRequest,
  track,
} from './support/fakeEnvironment.js';

const NODES = ['a', 'b', 'c'];
const LEASE = { flags: RESPONSE_VERSION, version: 7n };

/** Three connected nodes. The owners of `key` and `otherKey` are b, a and c. */
async function setUp(options: ClientOptions = {}) {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, NODES, 3);
  const client = await nodes.connect(options);
  for (const id of ['b', 'c']) await nodes.connectAndRead(client, nodes.keysOf(id, 1)[0] ?? '', id);
  for (const id of NODES) nodes.socket(id).frames.length = 0;
  const keys = nodes.keysOf('b', 20).filter((it) => nodes.ownersOf(it)[1] === 'a');
  const [key = '', otherKey = ''] = keys;
  /** Removes and returns what a node has received. It responds to its pings. */
  const take = (id: string): ReceivedRequest[] => {
    const [socket, requests] = [nodes.socket(id), nodes.received(id)];
    const isPinged = socket.requests().some((request) => request.id === PING_ID);
    socket.frames.length = 0;
    if (isPinged) socket.respond({ id: PING_ID, opcode: OP_PING, status: STATUS.OK });
    return requests;
  };
  const respond = (id: string, request: ReceivedRequest | undefined, status: number, more = {}) =>
    nodes
      .socket(id)
      .respond({ id: request?.id ?? -1, opcode: request?.opcode ?? 0, status, ...more });
  const demote = (id: string): void =>
    nodes.push('a', applyChange(nodes.topology, { kind: 'demote', ids: [id] }));
  return { env, nodes, client, key, otherKey, take, respond, demote };
}

type Write = (client: Client, key: string, value: string, options?: object) => Promise<unknown>;
const WRITES: [string, Write][] = [
  ['set', (client, key, value, options) => client.set(key, value, options)],
  ['setMany', (client, key, value, options) => client.setMany([[key, value]], options)],
];

describe.each(WRITES)('%s', (_, write) => {
  test.each([{}, { timeoutMs: 100 }, { retryWrites: true }])(
    'waits for an earlier write of its key on a slow node, which has %o',
    async (options) => {
      const { env, client, key, otherKey, take, respond } = await setUp();
      track(write(client, key, 'old', options));
      await env.advance(300);
      track(write(client, key, 'new'));
      track(write(client, otherKey, 'other'));
      await env.advance(100);
      expect(take('a')).toMatchObject([{ value: 'other' }]);
      respond('b', take('b')[0], STATUS.OK);
      await env.advance(25);
      expect(take('b')).toMatchObject([{ value: 'new' }]);
    },
  );

  test('ends when its silent node is declared dead, and later writes go on in order', async () => {
    const { env, client, key, take, demote } = await setUp();
    const lost = track(write(client, key, 'lost'));
    track(write(client, key, 'repeated', { retryWrites: true }));
    await env.advance(2400);
    track(write(client, key, 'later'));
    expect(lost.state).toBe('pending');
    demote('b');
    await env.advance(25);
    expect(lost.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
    expect(take('a').map(({ value }) => value)).toEqual(['repeated', 'later']);
  });

  test('is not tried again once a later write of its key has run', async () => {
    const { env, client, key, otherKey, take, respond } = await setUp();
    const refused = track(write(client, key, 'old'));
    track(write(client, key, 'new'));
    track(write(client, otherKey, 'other'));
    await env.tick();
    const [old, later, other] = take('b');
    respond('b', old, STATUS.BUSY);
    respond('b', later, STATUS.OK);
    respond('b', other, STATUS.BUSY);
    await env.advance(25);
    expect(refused.error).toMatchObject({ code: 'UNAVAILABLE' });
    expect(take('a')).toMatchObject([{ value: 'other' }]);
  });

  test('follows its key to a new master after the pending writes, and before a read', async () => {
    const { env, client, key, take, respond, demote } = await setUp();
    track(write(client, key, 'old'));
    await env.tick();
    demote('b');
    track(write(client, key, 'new'));
    track(client.get(key));
    track(client.getMany([key]));
    await env.advance(50);
    expect(take('a')).toEqual([]);
    respond('b', take('b')[0], STATUS.OK);
    await env.advance(25);
    expect(take('a').map(({ opcode }) => opcode)).toEqual([OP_SET, OP_GET, OP_GET]);
  });
});

test('a node that holds edits and responds to pings keeps getting them', async () => {
  const { env, nodes, client, take } = await setUp();
  const keys = nodes.keysOf('b', 200).filter((key) => nodes.ownersOf(key)[1] === 'a');
  let held = 0;
  for (const key of keys.slice(0, 40)) {
    track(client.incr(key));
    await env.advance(50);
    held += take('a').length;
  }
  expect([nodes.received('b').length, held]).toEqual([3, 37]);
});

test('a client whose only connection is silent opens another, to hear of a death', async () => {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, NODES, 3);
  const client = await nodes.connect();
  const result = track(client.incr(nodes.keysOf('a', 1)[0] ?? ''));
  await env.advance(300);
  nodes.handshake('b', applyChange(nodes.topology, { kind: 'demote', ids: ['a'] }));
  await env.advance(1300);
  expect(result.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
});

describe('the loader of getOrSet', () => {
  test('waits for a silent master, which may be busy, until that is declared dead', async () => {
    const { env, client, key, take, respond, demote } = await setUp();
    const result = track(client.getOrSet(key, () => 'loaded'));
    await env.tick();
    respond('b', take('b')[0], STATUS.NOT_FOUND);
    await env.advance(1200);
    expect(result.state).toBe('pending');
    demote('b');
    await env.advance(50);
    expect(result.value).toBe('loaded');
    // The node was only slow, and other clients must not wait for a lease that is never filled.
    respond('b', take('b')[0], STATUS.OK, LEASE);
    await env.tick();
    expect(take('a')).toMatchObject([{ opcode: OP_FILL, value: '' }]);
  });

  test.each([
    ['the lease', false],
    ['the token of a tag', true],
  ])('does so if another node holds the request for %s', async (_, isTagged) => {
    const { env, nodes, client, key, take, respond, demote } = await setUp();
    const tag = Array.from({ length: 20 }, (_, n) => `tag${n}`).find(
      (it) => nodes.ownersOf(TAG_KEY_PREFIX + it)[0] === 'b',
    );
    const loaded = isTagged ? (nodes.keysOf('a', 1)[0] ?? '') : key;
    const result = track(
      client.getOrSet(loaded, () => 'loaded', { tags: isTagged ? [tag ?? ''] : [] }),
    );
    const held: ReceivedRequest[] = [];
    for (let ms = 0; ms < 475; ms += 25) {
      await env.advance(25);
      for (const id of ['a', 'c']) {
        for (const request of take(id)) {
          if (request.opcode === OP_GET) respond(id, request, STATUS.NOT_FOUND);
          else if (nodes.ownersOf(request.key)[0] === 'b') held.push(request);
          else respond(id, request, STATUS.OK, LEASE);
        }
      }
    }
    expect(result.state).toBe('pending');
    demote('b');
    // The release of the key's own lease gets no response here.
    await env.advance(50).then(() => env.advance(250));
    expect([held.length, result.value]).toEqual([1, 'loaded']);
  });

  test('waits for the lease of a master that is only far away', async () => {
    const env = new FakeEnvironment();
    const nodes = new FakeCluster(env, NODES, 3);
    const client = await nodes.connect({ connectTimeoutMs: 10_000 });
    const [key = ''] = nodes.keysOf('b', 1);
    track(client.get(key));
    await env.advance(1000);
    nodes.socket('b').events.onOpen();
    await env.advance(500);
    nodes.socket('b').respondToHello(1024, identityOf('b', nodes.topology));
    const result = track(client.getOrSet(key, () => 'loaded'));
    await env.tick();
    const [{ id } = { id: -1 }] = nodes.received('b');
    nodes.socket('b').respond({ id, opcode: OP_GET, status: STATUS.NOT_FOUND });
    await env.advance(500);
    expect(nodes.received('b').at(-1)).toMatchObject({ opcode: OP_LEASE });
    expect(result.state).toBe('pending');
  });
});

/** A node that runs its requests in order, whenever the test lets it, and may refuse some. */
function serve(nodes: FakeCluster, socket: FakeSocket, run: (it: ReceivedRequest) => number): void {
  const id = NODES.find((it) => nodes.socket(it) === socket);
  if (id !== undefined && !socket.isGreeted) socket.handshake(1024, identityOf(id, nodes.topology));
  const requests = socket.requests().filter(({ opcode }) => opcode !== OP_WATCH_TOPOLOGY);
  socket.frames.length = 0;
  for (const request of requests) {
    const status = request.opcode === OP_PING ? STATUS.OK : run(request);
    socket.respond({ id: request.id, opcode: request.opcode, status });
  }
}

test('writes run once and in order while nodes pause, refuse and disconnect', async () => {
  const random = seededRandom(seed);
  const { env, nodes, client } = await setUp({ maxInFlightCalls: 4 });
  const keys = Array.from({ length: 6 }, (_, n) => `key:${n}`);
  const stored = new Map<string, number>();
  const resumesMs = new Map(NODES.map((id) => [id, 0]));
  let faultShare = 0.02;
  const run = ({ key, value }: ReceivedRequest): number => {
    if (random.fraction() < 3 * faultShare) return STATUS.BUSY;
    expect(Number(value)).toBeGreaterThan(stored.get(key) ?? 0);
    stored.set(key, Number(value));
    return STATUS.OK;
  };
  const step = async (): Promise<void> => {
    await env.advance(25);
    for (const id of NODES) {
      if (random.fraction() < faultShare) resumesMs.set(id, env.nowMs + random.below(800));
      const socket = nodes.socket(id);
      if (socket.terminated || env.nowMs < (resumesMs.get(id) ?? 0)) continue;
      if (random.fraction() < faultShare) socket.events.onClose(1006, '', undefined);
      else serve(nodes, socket, run);
    }
  };
  for (let n = 1; n <= 1500 * effort; n++) {
    const options = { timeoutMs: random.below(4) === 0 ? 100 : 2000 };
    const some = keys.filter(() => random.below(3) === 0);
    if (random.below(3) > 0) track(client.set(some[0] ?? 'key:0', `${n}`, options));
    else
      track(
        client.setMany(
          some.map((key) => [key, `${n}`]),
          options,
        ),
      );
    if (random.below(2) === 0) await step();
  }
  faultShare = 0;
  for (let n = 0; n < 100; n++) await step();
  // A write that was counted as pending for ever would keep its key from every other node.
  for (const [n, down] of NODES.entries()) {
    for (let steps = 0; steps < 60; steps++) await step();
    nodes.socket(down).events.onClose(1006, '', undefined);
    const last = track(client.setMany(keys.map((key) => [key, `${1e9 + n}`])));
    await env.tick();
    for (const id of NODES) if (id !== down) serve(nodes, nodes.socket(id), run);
    for (let steps = 0; steps < 3; steps++) await step();
    expect(last.value).toBe(keys.length);
  }
});
