/** Client behaviour while a node is down but still in the topology. */
import { expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import { STATUS } from '../../../src/protocol/status.js';
import { applyChange } from '../../../src/topology/change.js';
import { connectToFirst, FakeCluster } from './support/fakeCluster.js';
import { FakeEnvironment, type ReceivedRequest, track } from './support/fakeEnvironment.js';

/** Two nodes that own all keys, and a client connected to both. */
async function setUp() {
  const { env, nodes, client, key } = await connectToFirst(['a', 'b'], 2, 'b', { timeoutMs: 2400 });
  expect(await nodes.connectAndRead(client, key, 'b')).toBe(key);
  for (const id of ['a', 'b']) nodes.socket(id).frames.length = 0;
  return { env, nodes, client };
}

/** Responds UNAVAILABLE to everything for `durationMs` and returns the requests received. */
async function rejectAll(
  { env, nodes }: Awaited<ReturnType<typeof setUp>>,
  durationMs: number,
): Promise<ReceivedRequest[]> {
  const received: ReceivedRequest[] = [];
  for (const endMs = env.nowMs + durationMs; env.nowMs < endMs; await env.advance(5)) {
    for (const id of ['a', 'b', 'a']) {
      const requests = nodes.received(id);
      nodes.socket(id).frames.length = 0;
      const responses = requests.map((one) => ({ ...one, status: STATUS.UNAVAILABLE }));
      if (responses.length > 0) nodes.socket(id).respond(...responses);
      received.push(...requests);
      await env.tick();
    }
  }
  return received;
}

test.each([
  ['one key', (client: Client) => client.incr('k')],
  ['many keys', (client: Client) => client.setMany([['k', 1]], { ifAbsent: true })],
])('a call for %s that all nodes reject is retried with backoff', async (_, call) => {
  const fixture = await setUp();
  const result = track<unknown>(call(fixture.client));
  // Early retries are quick, because most failures are brief.
  expect((await rejectAll(fixture, 100)).length).toBeGreaterThanOrEqual(6);
  expect((await rejectAll(fixture, 2000)).length).toBeLessThanOrEqual(20);
  // A topology change triggers an immediate retry.
  const { nodes } = fixture;
  nodes.topology = applyChange(nodes.topology, { kind: 'setWeight', id: 'b', weight: 2 });
  nodes.push('a', nodes.topology);
  expect((await rejectAll(fixture, 5)).length).toBeGreaterThan(0);
  await rejectAll(fixture, 400);
  expect(result.state).toBe('rejected');
});

test('calls fail over as soon as their node refuses the connection', async () => {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b'], 2);
  const client = await nodes.connect();
  const [key = ''] = nodes.keysOf('b', 1);
  const results = [track<unknown>(client.del(key)), track<unknown>(client.delMany([key]))];
  await env.tick();
  nodes.socket('b').events.onClose(1006, '', undefined);
  await env.tick();
  nodes.socket('a').respondTo(nodes.received('a'));
  await env.tick();
  expect(results.map(({ value }) => value)).toEqual([true, 1]);
});
