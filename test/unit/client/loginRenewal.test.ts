/** The client logs in again on an open connection before its token expires. */
import { expect, test } from 'vitest';
import type { ClientOptions } from '../../../src/client/options.js';
import { STATUS } from '../../../src/protocol/status.js';
import {
  ENCODING_UTF8,
  OP_HELLO,
  OP_LOCK,
  RESPONSE_HAS_VALUE,
} from '../../../src/protocol/wire.js';
import { FakeEnvironment, type FakeSocket, requestsIn, track } from './support/fakeEnvironment.js';

const LIFETIME_MS = 16_000;

function respondToLogin(socket: FakeSocket, id: number, status: number): void {
  const body = JSON.stringify({ expiresInMs: LIFETIME_MS });
  const fields = { flags: RESPONSE_HAS_VALUE, encoding: ENCODING_UTF8, body };
  socket.respond({ id, opcode: OP_HELLO, status, ...fields });
}

async function logIn(credentials: ClientOptions['credentials'], options?: ClientOptions) {
  const env = new FakeEnvironment();
  const client = env.connect({ credentials, ...options });
  await env.tick();
  const { socket } = env;
  const hellos = () =>
    socket.frames.flatMap(requestsIn).filter(({ opcode }) => opcode === OP_HELLO);
  const respond = (status: number): void =>
    respondToLogin(socket, hellos().at(-1)?.id ?? 0, status);
  socket.events.onOpen();
  await env.tick();
  respond(STATUS.OK);
  return { env, client, respond, tokens: () => hellos().map(({ value }) => value.slice(4)) };
}

test('renews halfway through each lifetime, until the client is closed', async () => {
  let calls = 0;
  const { env, client, respond, tokens } = await logIn(() => `token ${calls++}`);
  for (const count of [1, 2]) {
    await env.advance(LIFETIME_MS / 2 - 1);
    expect(tokens()).toHaveLength(count);
    await env.advance(1);
    respond(STATUS.OK);
  }
  expect(tokens()).toEqual(['token 0', 'token 1', 'token 2']);
  await client.close();
  await env.advance(LIFETIME_MS);
  expect([calls, env.sockets.length]).toEqual([3, 1]);
});

test.each<[string, () => Promise<string>]>([
  ['fails', () => Promise.reject(new Error('the provider is down'))],
  ['hangs', () => new Promise(() => {})],
  ['returns a token that the node refuses', async () => 'refused'],
])('keeps the connection and tries again if the function %s', async (_, second) => {
  let calls = 0;
  const { env, client, respond, tokens } = await logIn(() => (++calls === 2 ? second() : 'good'));
  await env.advance(LIFETIME_MS / 2);
  if (tokens().includes('refused')) respond(STATUS.UNAUTHENTICATED);
  await env.advance(LIFETIME_MS / 4);
  expect(tokens().filter((token) => token === 'good')).toHaveLength(2);
  expect([client.connected, env.sockets.length]).toEqual([true, 1]);
});

test('renews ahead of the calls that wait for room in flight', async () => {
  const { env, client, tokens } = await logIn(() => 'token', { maxInFlightBytes: 1 });
  for (const key of 'abc') track(client.set(key, 'v', { timeoutMs: 60_000 }));
  await env.advance(LIFETIME_MS / 2);
  expect([env.socket.requests().length, tokens().length]).toEqual([1, 2]);
});

test('renews on the connection of its locks too', async () => {
  const { env, client } = await logIn(() => 'token', { timeoutMs: 60_000 });
  track(client.lock('job', { ttl: '1h' }));
  await env.tick();
  const { socket } = env;
  socket.events.onOpen();
  await env.tick();
  respondToLogin(socket, 0, STATUS.OK);
  await env.advance(LIFETIME_MS / 2);
  const sent = socket.frames.flatMap(requestsIn).map(({ opcode }) => opcode);
  expect(sent).toEqual([OP_HELLO, OP_LOCK, OP_HELLO]);
});

test('does not send a fixed token again', async () => {
  const { env, tokens } = await logIn('fixed');
  await env.advance(LIFETIME_MS);
  expect(tokens()).toEqual(['fixed']);
});
