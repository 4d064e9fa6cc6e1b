/** The races and time limits of the near cache, with scripted nodes. */
import { describe, expect, it } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import type { NearCacheOptions } from '../../../src/client/nearCache/options.js';
import { SYNC_MS } from '../../../src/client/watch/nodeChangeStream.js';
import { toBase64Url } from '../../../src/protocol/base64Url.js';
import {
  CHANGE_HEADER_BYTES,
  CHANGE_KEY_LENGTH_AT,
  CHANGE_RESET,
  CHANGE_SET,
} from '../../../src/protocol/changes.js';
import { InvalidArgumentError } from '../../../src/protocol/errors.js';
import { SessionToken } from '../../../src/protocol/sessionToken.js';
import { STATUS } from '../../../src/protocol/status.js';
import { TAG_KEY_PREFIX, TOKEN_LENGTH } from '../../../src/protocol/taggedEntry.js';
import {
  ENCODING_UTF8,
  LEVEL_QUORUM,
  OP_CHANGES,
  OP_GET,
  OP_PING,
  OP_SYNC_CHANGES,
  OP_WATCH,
  RESPONSE_HAS_VALUE,
  RESPONSE_TTL,
} from '../../../src/protocol/wire.js';
import { FakeCluster, identityOf } from './support/fakeCluster.js';
import { FakeEnvironment, type FakeSocket, track } from './support/fakeEnvironment.js';

/** The node's end of a change stream. */
class Stream {
  readonly #env: FakeEnvironment;
  readonly socket: FakeSocket;

  constructor(env: FakeEnvironment, hello: object = {}) {
    this.#env = env;
    this.socket = env.socket;
    this.socket.handshake(1024, hello);
  }

  async respond(opcode: number, status: number = STATUS.OK, body?: Uint8Array): Promise<void> {
    await this.#env.tick();
    const request = this.socket.requests().findLast((request) => request.opcode === opcode);
    if (request === undefined) throw new Error(`no request with opcode ${opcode}`);
    this.socket.respond({ id: request.id, opcode, status, flags: 0, body: body ?? '' });
    await this.#env.tick();
  }

  async confirm(missed?: Uint8Array): Promise<this> {
    await this.respond(OP_WATCH);
    await this.respond(OP_CHANGES, STATUS.OK, missed);
    await this.respond(OP_SYNC_CHANGES);
    return this;
  }
}

function change(kind: number, key = ''): Uint8Array {
  const header = Buffer.alloc(CHANGE_HEADER_BYTES);
  header[0] = kind;
  header.writeUInt16LE(key.length, CHANGE_KEY_LENGTH_AT);
  return Buffer.concat([header, Buffer.from(key)]);
}

function answerGet(socket: FakeSocket, body: string, ttlMs?: number): void {
  const id = socket.requests().findLast(({ opcode }) => opcode === OP_GET)?.id ?? 0;
  const flags = RESPONSE_HAS_VALUE | (ttlMs === undefined ? 0 : RESPONSE_TTL);
  const fields = { flags, encoding: ENCODING_UTF8, body, ttlMs: ttlMs ?? 0 };
  socket.respond({ id, opcode: OP_GET, status: STATUS.OK, ...fields });
}

/** Whether the near cache answers a read. If not, the read stays pending. */
function isHit(client: Client, key: string): boolean {
  const hits = client.nearCache?.hits;
  track(client.get(key));
  return client.nearCache?.hits !== hits;
}

async function standalone(nearCache: NearCacheOptions = {}) {
  const env = new FakeEnvironment();
  const client = env.connectAndHandshake({ nearCache });
  const node = env.socket;
  const read = async (key: string, meanwhile?: () => unknown, ttlMs?: number): Promise<void> => {
    const result = client.get(key);
    await env.tick();
    await meanwhile?.();
    answerGet(node, key, ttlMs);
    expect(await result).toBe(key);
  };
  await read('first');
  return { env, client, node, read, stream: new Stream(env) };
}

async function watching(nearCache: NearCacheOptions = {}) {
  const rig = await standalone(nearCache);
  await rig.stream.confirm();
  return rig;
}

it('serves nothing while a call has found the node silent', async () => {
  const { env, client, read, stream } = await watching();
  await read('k');
  track(client.set('other', 'v', { timeoutMs: 300 }));
  await env.advance(300);
  expect(isHit(client, 'k')).toBe(false);
  await stream.respond(OP_PING);
  expect(isHit(client, 'k')).toBe(true);
});

it("answers a read without a level only while the node's default is one", async () => {
  const { env, client, read, stream } = await watching();
  const reportDefault = async (encoding: number): Promise<void> => {
    await env.advance(SYNC_MS);
    const { id = 0 } = stream.socket.requests().at(-1) ?? {};
    stream.socket.respond({ id, opcode: OP_SYNC_CHANGES, status: STATUS.OK, flags: 0, encoding });
  };
  await read('k');
  await reportDefault(LEVEL_QUORUM);
  expect(isHit(client, 'k')).toBe(false);
  expect(await client.get('k', { level: 'one' })).toBe('k');
  await reportDefault(0);
  expect(isHit(client, 'k')).toBe(true);
});

describe('filling', () => {
  it('stores only what was requested after the watch was confirmed', async () => {
    const { client, read, stream } = await standalone();
    await read('early', () => stream.confirm());
    await read('late');
    expect([isHit(client, 'early'), isHit(client, 'late')]).toEqual([false, true]);
  });

  it.each([
    ['a change', change(CHANGE_SET, 'k')],
    ['a reset', change(CHANGE_RESET)],
  ])('does not store a response that %s has overtaken', async (_, message) => {
    const { client, read, stream } = await watching();
    await read('k', () => stream.respond(OP_CHANGES, STATUS.OK, message));
    expect(isHit(client, 'k')).toBe(false);
  });

  const writes: [string, (client: Client) => Promise<unknown>][] = [
    ['incr', (client) => client.incr('k')],
    ['setMany', (client) => client.setMany([['k', 1]])],
    ['clear', (client) => client.clear()],
  ];

  it.each(writes)('does not store a response from before its own %s', async (_, write) => {
    const { client, read } = await watching();
    await read('k', () => void track(write(client)));
    expect(isHit(client, 'k')).toBe(false);
  });

  it.each(writes)('drops a response that overtook its own %s', async (_, write) => {
    const { env, client, node, read } = await watching();
    const written = write(client);
    await env.tick();
    const requests = node.requests().slice(-1);
    await read('k');
    node.respondTo(requests, () => '1');
    await written;
    expect(isHit(client, 'k')).toBe(false);
  });

  it('reads from the node while the watch is refused, and asks again later', async () => {
    const { env, client, read, stream } = await standalone();
    await stream.respond(OP_WATCH, STATUS.NO_SPACE);
    await read('k');
    expect(client.nearCache).toMatchObject({ items: 0, watchError: { code: 'NO_SPACE' } });
    await env.advance(10_000);
    await read('k');
    await stream.confirm();
    await read('k');
    expect(client.nearCache).toMatchObject({ items: 1, watchError: undefined });
  });
});

describe('own writes', () => {
  const tags = new Map([['t', 'x'.repeat(TOKEN_LENGTH)]]);
  const key = `${TAG_KEY_PREFIX}k`;

  // The scripted node reports no changes, so only the client can have removed the entry.
  it.each<[string, (client: Client) => Promise<unknown>]>([
    ['set', (client) => client.set(key, 1)],
    ['set with bytes as the key', (client) => client.set(Buffer.from(key), 1)],
    ['set with tags', (client) => client.set(key, 1, { tags })],
    ['set of another serializer', (client) => client.withSerializer('json').set(key, 1)],
    ['setWithMeta', (client) => client.setWithMeta(key, 1)],
    ['setMany', (client) => client.setMany([[key, 1]])],
    ['del', (client) => client.del(key)],
    ['delWithMeta', (client) => client.delWithMeta(key)],
    ['delMany', (client) => client.delMany([key])],
    ['touch', (client) => client.touch(key, 1)],
    ['incr', (client) => client.incr(key)],
    ['decr', (client) => client.decr(key)],
    ['rateLimit', (client) => client.rateLimit(key, { limit: 1, window: 1000 })],
    ['putSibling', (client) => client.putSibling(key, 1, '')],
    ['HSET', (client) => client.call('HSET', key, 'field', 1)],
    ['RENAME', (client) => client.call('RENAME', 'source', key)],
    ['EVAL', (client) => client.call('EVAL', 'return 1', 2, 'source', key)],
    ['invalidateTags', (client) => client.invalidateTags(['k'])],
  ])('%s removes the entry of its key, and no other', async (_, write) => {
    const { client, read } = await watching();
    await read(key);
    await read('other');
    expect(isHit(client, key)).toBe(true);
    track(write(client));
    expect([isHit(client, key), isHit(client, 'other')]).toEqual([false, true]);
  });

  it('leaves the entry to writes of the strong key with the same name', async () => {
    const { client, read } = await watching();
    await read('k');
    track(client.strong.set('k', 1));
    track(client.strong.del('k'));
    track(client.lock('k'));
    expect(isHit(client, 'k')).toBe(true);
  });

  it('turns read-your-writes on, unless the session option says otherwise', () => {
    const env = new FakeEnvironment();
    expect(env.connect({ nearCache: {} }).session).toBeDefined();
    expect(env.connect({ nearCache: {}, session: false }).session).toBeUndefined();
  });
});

describe('serving', () => {
  it('stops 2 s after the last sign of the node, even if no timer has run', async () => {
    const { env, client, read } = await watching();
    await read('k');
    env.nowMs += 1999;
    expect(isHit(client, 'k')).toBe(true);
    env.nowMs += 1;
    expect(isHit(client, 'k')).toBe(false);
  });

  it.each([
    ['TTL', {}, 1001],
    ['maximum age', { maxAgeMs: 1000 }, undefined],
  ])('stops at the %s, counted from the request', async (_, options, ttlMs) => {
    const { env, client, read } = await watching(options);
    await read('k', () => env.advance(300), ttlMs);
    env.nowMs += 699;
    expect(isHit(client, 'k')).toBe(true);
    env.nowMs += 1;
    expect(isHit(client, 'k')).toBe(false);
  });

  it('counts the TTL down', async () => {
    const { env, client, read } = await watching();
    await read('k', undefined, 1001);
    env.nowMs += 400;
    expect((await client.getWithMeta('k'))?.ttlMs).toBe(600);
  });

  it.each([
    ['keeps what did not change', change(CHANGE_SET, 'b'), [true, false]],
    ['keeps nothing after a reset', change(CHANGE_RESET), [false, false]],
  ])('pauses during a reconnect, and %s', async (_, missed, expected) => {
    const { env, client, read, stream } = await watching();
    await read('a');
    await read('b');
    stream.socket.close(1006);
    expect(isHit(client, 'a')).toBe(false);
    await env.advance(100);
    await new Stream(env).confirm(missed);
    expect([isHit(client, 'a'), isHit(client, 'b')]).toEqual(expected);
  });

  it('drops everything when the session gains the writes of another client', async () => {
    const { client, read } = await watching();
    await read('k');
    client.session?.merge(client.session.token);
    expect(isHit(client, 'k')).toBe(true);
    const token = new SessionToken();
    token.record({ id: 'a', run: '0'.repeat(16), round: 1, timeMs: 1 });
    client.session?.merge(toBase64Url(token.encode()));
    expect(isHit(client, 'k')).toBe(false);
  });
});

describe('in a cluster', () => {
  async function clustered() {
    const env = new FakeEnvironment();
    const cluster = new FakeCluster(env, ['a', 'b'], 2);
    const client = await cluster.connect({ nearCache: {} });
    const [key, next] = cluster.keysOf('a', 2) as [string, string];
    const a = cluster.socket('a');
    track(client.touch(cluster.keysOf('b', 1)[0] as string, 'never'));
    cluster.handshake('b');
    await env.tick();
    cluster.socket('b').respondTo(cluster.received('b'));
    track(client.get(key));
    await new Stream(env, identityOf('a', cluster.topology)).confirm();
    answerGet(a, 'v');
    track(client.get(key));
    await env.tick();
    answerGet(a, 'v');
    expect(isHit(client, key)).toBe(true);
    return { env, cluster, client, key, next };
  }

  it('drops everything with a new topology', async () => {
    const { cluster, client, key } = await clustered();
    cluster.push('b', { ...cluster.topology, version: cluster.topology.version + 1 });
    expect(isHit(client, key)).toBe(false);
  });

  it('does not store the response of another owner', async () => {
    const { env, cluster, client, next } = await clustered();
    const result = client.get(next);
    await env.advance(400);
    answerGet(cluster.socket('b'), 'hedged');
    expect(await result).toBe('hedged');
    expect(isHit(client, next)).toBe(false);
  });
});

describe('limits', () => {
  it('evicts beyond maxItems, and keeps a key that is read again', async () => {
    const { client, read } = await watching({ maxItems: 3 });
    await read('hot');
    for (let n = 0; n < 10; n++) {
      expect(isHit(client, 'hot')).toBe(true);
      await read(`cold ${n}`);
    }
    expect(client.nearCache?.items).toBe(3);
  });

  it('evicts beyond maxBytes, and skips a value that cannot fit', async () => {
    const { client, read } = await watching({ maxBytes: 500 });
    for (const letter of 'abc') await read(letter.repeat(100));
    await read('x'.repeat(300));
    expect([...'abc'].map((letter) => isHit(client, letter.repeat(100)))).toEqual([
      false,
      true,
      true,
    ]);
    track(client.delMany([...'bc'].map((letter) => letter.repeat(100))));
    expect(client.nearCache).toMatchObject({ items: 0, bytes: 0 });
  });

  it('refuses the same options of getMany as without a near cache', async () => {
    const { client } = await watching();
    await expect(client.getMany(['k'], { tags: ['t'] } as object)).rejects.toThrow(/tags/);
  });

  it.each([
    true,
    null,
    { maxItems: 0 },
    { maxItems: 2 ** 24 },
    { maxBytes: '1mb' },
    { maxAgeMs: Number.NaN },
    { prefix: 7 },
    { prefix: '\ud800' },
    { max: 5 },
  ])('refuses the option %j', (nearCache) => {
    const options = { nearCache: nearCache as NearCacheOptions };
    expect(() => new FakeEnvironment().connect(options)).toThrow(InvalidArgumentError);
  });
});
