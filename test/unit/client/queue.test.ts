import { describe, expect, test } from 'vitest';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

const keysOf = (env: FakeEnvironment): string[] =>
  env.socket.requests().map((request) => request.key);

describe('the queue', () => {
  test('is bounded in calls and fails with QUEUE_FULL', async () => {
    const env = new FakeEnvironment();
    const client = env.connect({ maxQueuedCalls: 2 });
    const results = ['a', 'b', 'c'].map((key) => track(client.get(key)));
    await env.tick();
    expect(results.map((result) => result.state)).toEqual(['pending', 'pending', 'rejected']);
    expect(results[2]?.error).toMatchObject({ code: 'QUEUE_FULL', outcome: 'none' });
  });

  test('is bounded in bytes, which are released when calls leave it', async () => {
    const env = new FakeEnvironment();
    const client = env.connect({ maxQueuedBytes: 1000, timeoutMs: 100 });
    const value = 'x'.repeat(600);
    const first = track(client.set('a', value));
    const second = track(client.set('b', value));
    await env.tick();
    expect(second.error).toMatchObject({ code: 'QUEUE_FULL' });
    await env.advance(110);
    expect(first.error).toMatchObject({ code: 'TIMEOUT' });
    const third = track(client.set('c', value));
    env.socket.handshake();
    await env.tick();
    expect(third.state).toBe('pending');
    expect(keysOf(env)).toEqual(['c']);
    env.socket.respondTo(env.socket.requests());
    env.socket.events.onClose(4503, '', undefined);
    const fourth = track(client.set('d', value));
    await env.tick();
    expect(fourth.state).toBe('pending');
  });

  test('holds calls beyond the in-flight limit, in order', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ maxInFlightCalls: 2 });
    const results = ['a', 'b', 'c', 'd', 'e'].map((key) => track(client.get(key)));
    await env.tick();
    expect(keysOf(env)).toEqual(['a', 'b']);
    env.socket.respondTo(env.socket.requests().slice(0, 1));
    await env.tick();
    expect(keysOf(env)).toEqual(['a', 'b', 'c']);
    env.socket.respondTo(env.socket.requests().slice(1, 3));
    await env.tick();
    expect(keysOf(env)).toEqual(['a', 'b', 'c', 'd', 'e']);
    env.socket.respondTo(env.socket.requests().slice(3));
    await env.tick();
    expect(results.map((result) => result.value)).toEqual(['a', 'b', 'c', 'd', 'e']);
  });

  test('bounds in-flight bytes but lets one large request through', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ maxInFlightBytes: 100 }, 10_000);
    track(client.set('a', 'x'.repeat(5000)));
    track(client.set('b', 'x'));
    await env.tick();
    expect(keysOf(env)).toEqual(['a']);
    env.socket.respondTo(env.socket.requests());
    await env.tick();
    expect(keysOf(env)).toEqual(['a', 'b']);
  });
});

describe('a batch', () => {
  test('respects the in-flight limit and returns values in key order', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ maxInFlightCalls: 10 });
    const keys = Array.from({ length: 35 }, (_, i) => `key ${i}`);
    const result = track(client.getMany(keys));
    let answered = 0;
    for (let tick = 0; tick < 10 && result.state === 'pending'; tick++) {
      await env.tick();
      const open = env.socket.requests().slice(answered);
      expect(open.length).toBeLessThanOrEqual(10);
      answered += open.length;
      env.socket.respondTo(open.reverse());
    }
    await env.tick();
    expect(result.value).toEqual(keys);
  });

  test('does not starve a single call', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ maxInFlightCalls: 100_000, maxInFlightBytes: 1e9 });
    const keys = Array.from({ length: 20_000 }, (_, i) => `key ${i}`);
    const batch = track(client.getMany(keys));
    const single = track(client.get('single'));
    await env.tick();
    await env.tick();
    const requests = env.socket.requests();
    expect(requests.length).toBe(20_001);
    expect(requests.findIndex((request) => request.key === 'single')).toBeLessThan(10_000);
    env.socket.respondTo(requests);
    await env.tick();
    expect(single.value).toBe('single');
    expect(batch.value).toEqual(keys);
  });

  test('of writes is not overtaken by a later write', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    track(client.setMany(Array.from({ length: 10_000 }, (_, i) => [`key ${i}`, 'old'])));
    track(client.set('key 9999', 'new'));
    await env.tick();
    await env.tick();
    expect(env.socket.requests().at(-1)).toMatchObject({ key: 'key 9999', value: 'new' });
  });

  test('fails once as a whole, and later responses are ignored', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const result = track(
      client.setMany([
        ['a', 1],
        ['b', 2],
        ['c', 3],
      ]),
    );
    await env.tick();
    const [a, b, c] = env.socket.requests();
    env.socket.respond({ id: b?.id ?? 0, opcode: 0x11, status: 23 });
    env.socket.respond(
      { id: c?.id ?? 0, opcode: 0x11, status: 23 },
      { id: a?.id ?? 0, opcode: 0x11, status: 0 },
    );
    await env.tick();
    expect(result.error).toMatchObject({ code: 'NO_SPACE', outcome: 'unknown' });
    expect(client.connected).toBe(true);
  });

  test('counts the applied writes', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const stored = track(
      client.setMany(
        new Map([
          ['a', 1],
          ['b', 2],
        ]),
        { ifAbsent: true },
      ),
    );
    const removed = track(client.delMany(['a', 'b', 'c']));
    await env.tick();
    const statuses = [0, 2, 0, 1, 0];
    const responses = env.socket.requests().map(({ id, opcode }, i) => ({
      id,
      opcode,
      status: statuses[i] ?? 99,
    }));
    env.socket.respond(...responses);
    await env.tick();
    expect([stored.value, removed.value]).toEqual([1, 2]);
  });

  test('that is empty resolves without a connection', async () => {
    const client = new FakeEnvironment().connect();
    expect(await client.getMany([])).toEqual([]);
    expect(await client.setMany({ [Symbol.iterator]: [][Symbol.iterator] })).toBe(0);
    expect(await client.delMany([])).toBe(0);
  });

  test('with an invalid item sends nothing and reports its index', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const good = Array.from({ length: 5000 }, (_, i) => [`${i}`, i] as const);
    const results = [
      track(client.setMany([...good, ['bad', undefined]])),
      track(client.setMany([...good, ['bad', { user: Promise.resolve('Ada') }]])),
      track(client.delMany([...good.map(([key]) => key), ''])),
    ];
    await env.tick();
    for (const { error } of results) {
      expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', outcome: 'none' });
      expect((error as Error).message).toContain('index 5000');
    }
    expect(env.socket.requests()).toEqual([]);
  });

  test('with an invalid item rejects with INVALID_ARGUMENT', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const results = [
      track(client.getMany(['a', ''])),
      track(client.setMany([['a', undefined]])),
      track(client.setMany([['k'.repeat(65_536), 1]])),
    ];
    await env.tick();
    expect(results.map((result) => (result.error as { code: string }).code)).toEqual([
      'INVALID_ARGUMENT',
      'INVALID_ARGUMENT',
      'INVALID_ARGUMENT',
    ]);
  });
});
