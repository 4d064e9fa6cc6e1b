import { expect, test } from 'vitest';
import { nodeTimers } from '../../../src/client/nodeTimers.js';
import { repeatUntilTimeout, runNearStackLimit } from '../../support/interruptions.js';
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
