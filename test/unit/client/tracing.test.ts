/** Which node the trace of a call names in a cluster. */
import { tracingChannel } from 'node:diagnostics_channel';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import { ChannelTracer } from '../../../src/client/telemetry/channelTracer.js';
import type { TraceMessage } from '../../../src/client/telemetry/tracing.js';
import { FakeCluster } from './support/fakeCluster.js';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

/** A client whose seed is node a, and a key whose master is node b. */
async function setUp() {
  const env = new FakeEnvironment();
  Object.assign(env.runtime, { createTracer: (url: string) => new ChannelTracer(url) });
  const nodes = new FakeCluster(env, ['a', 'b'], 2);
  const client = await nodes.connect({ timeoutMs: 200 });
  const [key = ''] = nodes.keysOf('b', 1);
  await nodes.connectAndRead(client, key, 'b');
  const named: string[] = [];
  const onEnd = (message: unknown): void => {
    const { node, serverPort } = message as TraceMessage;
    named.push(`${node}:${serverPort}`);
  };
  const { asyncEnd } = tracingChannel('orlop:call');
  asyncEnd.subscribe(onEnd);
  onTestFinished(() => void asyncEnd.unsubscribe(onEnd));
  const respond = (id: string) => nodes.socket(id).respondTo(nodes.received(id).slice(-1));
  return { env, nodes, client, key, named, respond };
}

describe.each<[string, (client: Client, key: string) => Promise<unknown>]>([
  ['get', (client, key) => client.get(key)],
  ['getMany', (client, key) => client.getMany([key])],
])('a hedged %s', (_, read) => {
  test.each([
    ['a', 'b', 'a:7001'],
    ['b', 'a', 'b:7002'],
  ])('names node %s if that responds before node %s', async (first, second, expected) => {
    const { env, client, key, named, respond } = await setUp();
    track(read(client, key));
    await env.advance(100);
    respond(first);
    respond(second);
    await expect.poll(() => named).toEqual([expected]);
  });
});

test('a batch that times out names the node that has not responded', async () => {
  const { env, nodes, client, key, named, respond } = await setUp();
  track(client.delMany([key, ...nodes.keysOf('a', 1)]));
  await env.tick();
  respond('a');
  await env.advance(300);
  await expect.poll(() => named).toEqual(['b:7002']);
});
