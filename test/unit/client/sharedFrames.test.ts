import { describe, expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import { FakeCluster } from './support/fakeCluster.js';
import { FakeEnvironment, requestsIn, track } from './support/fakeEnvironment.js';

describe('the frame that follows the responses of one node', () => {
  /** Nodes a and b each have a read. The response to it leads to a read on node a. */
  async function setUp() {
    const env = new FakeEnvironment();
    const nodes = new FakeCluster(env, ['a', 'b'], 2);
    const client = await nodes.connect();
    const [onA = '', onB = ''] = ['a', 'b'].flatMap((id) => nodes.keysOf(id, 1));
    await nodes.connectAndRead(client, onB, 'b');
    for (const key of [onA, onB]) track(client.get(key).then(() => client.get(onA)));
    await env.tick();
    const { frames } = nodes.socket('a');
    const before = frames.length;
    return {
      env,
      respond: (id: string) => nodes.socket(id).respondTo(nodes.received(id).slice(-1)),
      frameSizes: () => frames.slice(before).map((frame) => requestsIn(frame).length),
    };
  }

  test('takes along the calls that follow the responses of the next tick', async () => {
    const { env, respond, frameSizes } = await setUp();
    for (const id of ['a', 'b']) {
      respond(id);
      await env.tick();
    }
    expect(frameSizes()).toEqual([2]);
  });

  test('leaves after one tick without responses', async () => {
    const { env, respond, frameSizes } = await setUp();
    respond('a');
    await env.tick();
    await env.tick();
    expect(frameSizes()).toEqual([1]);
  });

  test('leaves at the end of a long tick', async () => {
    const { env, respond, frameSizes } = await setUp();
    respond('a');
    await new Promise((resolve) => setImmediate(resolve));
    env.nowMs += 1;
    await env.tick();
    expect(frameSizes()).toEqual([1]);
  });
});

describe('a read of a tag', () => {
  const tags = ['t'];
  type Between = (client: Client, env: FakeEnvironment) => unknown;

  async function countReads(between: Between, options = {}): Promise<number> {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    track(client.get('a', { tags }));
    await between(client, env);
    track(client.get('b', { tags, ...options }));
    await env.tick();
    return env.socket.requests().filter(({ key }) => key === 'orlop:tag:t').length;
  }

  test('serves all calls of its frame', async () => {
    expect(await countReads((client) => track(client.get('other')))).toBe(1);
  });

  test.each<[string, Between]>([
    ['it has been sent', (_, env) => env.tick()],
    ['a write', (client) => track(client.clear())],
    ['a Redis command', (client) => track(client.call('DEL', 'other'))],
    [
      'a full frame',
      (client) => track(client.getMany(Array.from({ length: 200 }, (_, n) => `key:${n}`))),
    ],
    ['some time', (_, env) => (env.nowMs += 5)],
  ])('serves no further call after %s', async (_, between) => {
    expect(await countReads(between)).toBe(2);
  });

  test.each([{ level: 'quorum' }, { timeoutMs: 10 }, { signal: new AbortController().signal }])(
    'serves no call with %o',
    async (options) => {
      expect(await countReads(() => {}, options)).toBe(2);
    },
  );

  test('serves no further call once it has failed', async () => {
    const env = new FakeEnvironment();
    const client = env.connect({ offlineQueue: false });
    await expect(client.snapshotTags(tags)).rejects.toThrow();
    env.socket.handshake();
    const snapshot = track(client.snapshotTags(tags));
    await env.tick();
    expect(snapshot.state).toBe('pending');
  });
});
