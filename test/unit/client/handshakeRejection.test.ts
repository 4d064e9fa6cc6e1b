/** Nodes that reject a client's handshake while other nodes may accept it. */
import { expect, test } from 'vitest';
import { createClient } from '../../../src/client/client.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_HELLO } from '../../../src/protocol/wire.js';
import { connectToFirst } from './support/fakeCluster.js';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

/** Two nodes, a client connected to the first, and a key that only the second owns. */
const setUp = () => connectToFirst(['a', 'b'], 1, 'b');

test.each([
  ['the token by status', STATUS.UNAUTHENTICATED, undefined],
  ['the token by close code', undefined, 4401],
  ['the protocol version', STATUS.UNSUPPORTED_VERSION, undefined],
])('a node that rejects %s is retried after a long delay', async (_, status, code) => {
  const { env, nodes, client, key } = await setUp();
  const result = track(client.set(key, 'v'));
  await env.tick();
  const socket = nodes.socket('b');
  socket.events.onOpen();
  if (status !== undefined) socket.respond({ id: 0, opcode: OP_HELLO, status });
  if (code !== undefined) socket.events.onClose(code, 'no', undefined);
  await env.tick();
  // The other node forwards requests for keys that it does not own.
  nodes.socket('a').respondTo(nodes.received('a'));
  await env.tick();
  expect(result.value).toBe(true);
  expect(env.events.at(-1)).toMatchObject({ type: 'disconnected', retryInMs: 2500 });

  await env.advance(2499);
  expect(nodes.socket('b')).toBe(socket);
  await env.advance(1);
  expect(nodes.socket('b')).not.toBe(socket);
  nodes.handshake('b');
  await env.tick();
  const later = track(client.get(key));
  await env.tick();
  nodes.socket('b').respondTo(nodes.received('b'));
  await env.tick();
  expect(later.value).toBe(key);
});

test('calls fail with the rejection when no other node is left', async () => {
  const { env, nodes, client, key } = await setUp();
  nodes.socket('a').events.onClose(4401, '', undefined);
  const result = track(client.get(key));
  for (const id of ['b', 'a']) {
    await env.tick();
    expect(result.state).toBe('pending');
    nodes.socket(id).events.onClose(4401, '', undefined);
  }
  await env.tick();
  expect(result.error).toMatchObject({ code: 'UNAUTHENTICATED', outcome: 'none' });
});

test('the client fails permanently only when all seed URLs reject it', async () => {
  const env = new FakeEnvironment();
  const client = createClient(env.runtime, ['ws://one:1', 'ws://two:1'], {});
  const early = track(client.get('k'));
  env.socket.events.onOpen();
  env.socket.respond({ id: 0, opcode: OP_HELLO, status: STATUS.UNAUTHENTICATED });
  await env.advance(50);
  expect(env.socket.url).toBe('ws://two:1/v1');
  env.socket.handshake();
  await env.tick();
  env.socket.respondTo(env.socket.requests());
  await env.tick();
  expect(early.value).toBe('k');

  env.socket.events.onClose(1006, '', undefined);
  const late = track(client.get('k'));
  for (const _ of ['two', 'one']) {
    await env.advance(100);
    expect(late.state).toBe('pending');
    env.socket.events.onClose(4401, '', undefined);
  }
  await env.tick();
  expect(late.error).toMatchObject({ code: 'UNAUTHENTICATED', outcome: 'none' });
  expect(env.keepsProcessAlive).toBe(false);
});

test('a node at its connection limit is retried after a long delay', () => {
  const env = new FakeEnvironment();
  env.connect();
  env.socket.events.onClose(1013, 'full', undefined);
  expect(env.events.at(-1)).toMatchObject({ type: 'disconnected', retryInMs: 2500 });
});
