import { describe, expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import { nodeTimers } from '../../../src/client/platform/nodeTimers.js';
import { repeatUntilTimeout, runNearStackLimit } from '../../support/interruptions.js';
import { FakeCluster } from './support/fakeCluster.js';
import { FakeEnvironment, type TrackedPromise, track } from './support/fakeEnvironment.js';

/** Responds to every request with its key, also on the connection that replaces a dropped one. */
async function serve(env: FakeEnvironment): Promise<void> {
  await env.tick();
  if (env.socket.terminated) {
    await env.advance(200);
    env.socket.handshake();
  }
  for (
    let requests = env.socket.requests();
    requests.length > 0;
    requests = env.socket.requests()
  ) {
    env.socket.frames.length = 0;
    env.socket.respondTo(requests);
    await env.tick();
  }
}

test('after a timeout of node:vm, each call gets its own response', async () => {
  for (let round = 0, dropped = 0; round < 50 || dropped < 20; round++) {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ maxInFlightCalls: 100_000, maxFrameBytes: 1000 });
    const calls: [string, TrackedPromise<unknown>][] = [];
    const get = (key: string): void => void calls.push([key, track(client.get(key))]);
    repeatUntilTimeout(1, () => get(`key ${calls.length}`));
    get('next');
    await serve(env);
    expect(calls.filter(([key, { value }]) => value !== key)).toEqual([]);
    dropped += env.sockets.length - 1;
  }
});

// Node.js prints "Exception in PromiseRejectCallback" for each overflow that this test provokes.
test('a task that was scheduled without an error runs, however little stack was left', async () => {
  const counts = { scheduled: 0, run: 0 };
  const task = (): void => void counts.run++;
  const schedule = (): void => {
    nodeTimers.soon(task);
    counts.scheduled++;
  };
  schedule();
  for (let words = 0; words < 500; words++) runNearStackLimit(words, schedule);
  await expect.poll(() => counts.run).toBeGreaterThanOrEqual(counts.scheduled);
});

test('a frame whose sending overflows the stack is not sent again on that connection', async () => {
  const env = new FakeEnvironment();
  const client = env.connectAndHandshake({ maxFrameBytes: 100 });
  const first = env.socket;
  const send = first.send.bind(first);
  first.send = (frame) => {
    first.send = send;
    send(frame);
    throw new RangeError('Maximum call stack size exceeded');
  };
  track(client.get('k'.repeat(100)));
  const next = track(client.get('next'));
  await serve(env);
  expect(first.requests().map(({ key }) => key.length)).toEqual([100]);
  expect(next.value).toBe('next');
});

/** Overflows the stack after `count` uses of the clock, timers and sockets. False if it has not. */
function overflowAfter(env: FakeEnvironment, count: number, work: () => void): boolean {
  let left = count;
  const step = (): void => {
    if (left-- === 0) throw new RangeError('Maximum call stack size exceeded');
  };
  const intercept = (target: object, name: string): void => {
    const original = Reflect.get(target, name).bind(target);
    Reflect.set(target, name, (...values: unknown[]) => {
      if (name !== 'send') step();
      const result = original(...values);
      if (name === 'send') step();
      return result;
    });
  };
  intercept(env.clock, 'monotonicMs');
  intercept(env.timers, 'after');
  intercept(env.timers, 'soon');
  for (const socket of env.sockets) intercept(socket, 'send');
  work();
  const hasOverflowed = left < 0;
  left = -1;
  return hasOverflowed;
}

const KEY = 'k'.repeat(100);

describe.each<[string, (client: Client) => Promise<unknown>]>([
  ['set', (client) => client.set(KEY, 'old', { timeoutMs: 100 })],
  ['setMany', (client) => client.setMany([[KEY, 'old']], { timeoutMs: 100 })],
])('after an overflow at any step of %s', (_, write) => {
  /** Yields an idle client for each step, which is connected to the key's first owner. */
  async function* interrupted(count: number) {
    for (let step = 0; ; step++) {
      const env = new FakeEnvironment();
      const ids = ['a', 'b', 'c'].slice(0, count);
      const nodes = new FakeCluster(env, ids, count);
      const gzip = { compress: () => undefined, decompress: () => undefined };
      Object.assign(env.runtime, { gzip });
      const client = await nodes.connect({ maxFrameBytes: 100, compress: {} });
      for (const id of ids.slice(1))
        await nodes.connectAndRead(client, nodes.keysOf(id, 1)[0] ?? '', id);
      await env.advance(6000);
      let result: TrackedPromise<unknown> | undefined;
      if (!overflowAfter(env, step, () => (result = track(write(client))))) return;
      await env.tick();
      yield { env, nodes, client, result };
    }
  }

  test.each([1, 3])('all calls settle by their deadlines, with %d nodes', async (count) => {
    for await (const { env, client, result } of interrupted(count)) {
      const next = track(client.get(KEY));
      await env.advance(5100);
      expect([result?.state, next.state]).toEqual(['rejected', 'rejected']);
    }
  });

  test('a write that has left does not claim to have had no effect', async () => {
    for await (const { env, result } of interrupted(1)) {
      if (env.sockets[0]?.requests().some(({ value }) => value === 'old'))
        expect(result?.error).toMatchObject({ outcome: 'unknown' });
    }
  });

  test('the next write of its key fails over', async () => {
    for await (const { env, nodes, client } of interrupted(3)) {
      const [first = '', second = ''] = nodes.ownersOf(KEY);
      nodes.socket(first).events.onClose(1006, '', undefined);
      track(client.set(KEY, 'new'));
      await env.advance(1000);
      expect(nodes.received(second).map(({ value }) => value)).toContain('new');
    }
  });
});

test('an overflow at any step of connecting loses no node, and leaks no connection', async () => {
  for (let step = 0, hasOverflowed = true; hasOverflowed; step++) {
    const env = new FakeEnvironment();
    const { openSocket } = env.runtime;
    const open: typeof openSocket = (url, events) => {
      // This makes the opening a step.
      env.clock.monotonicMs();
      return openSocket(url, events);
    };
    Object.assign(env.runtime, { openSocket: open });
    const nodes = new FakeCluster(env, ['a', 'b'], 1);
    const client = await nodes.connect();
    const [key = ''] = nodes.keysOf('b', 1);
    hasOverflowed = overflowAfter(env, step, () => track(client.set(key, 'old')));
    await env.tick();
    track(client.set(key, 'new'));
    await env.advance(6000);
    expect(env.sockets.filter((it) => it.url.includes(':7002') && !it.terminated)).toHaveLength(1);
    track(client.close({ drainMs: 0 }));
    await env.advance(6000);
    expect(env.sockets.filter((it) => !it.terminated)).toEqual([]);
  }
});
