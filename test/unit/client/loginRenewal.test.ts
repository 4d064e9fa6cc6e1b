/** The client logs in again on an open connection before its token expires. */
import { expect, test } from 'vitest';
import type { ClientOptions } from '../../../src/client/options.js';
import { STATUS } from '../../../src/protocol/status.js';
import { ENCODING_UTF8, OP_HELLO, RESPONSE_HAS_VALUE } from '../../../src/protocol/wire.js';
import { FakeEnvironment, requestsIn } from './support/fakeEnvironment.js';

const LIFETIME_MS = 16_000;

async function logIn(credentials: ClientOptions['credentials']) {
  const env = new FakeEnvironment();
  const client = env.connect({ credentials });
  const { socket } = env;
  const hellos = () =>
    socket.frames.flatMap(requestsIn).filter(({ opcode }) => opcode === OP_HELLO);
  const respond = (status: number): void => {
    const body = JSON.stringify({ expiresInMs: LIFETIME_MS });
    const fields = { flags: RESPONSE_HAS_VALUE, encoding: ENCODING_UTF8, body };
    socket.respond({ id: hellos().at(-1)?.id ?? 0, opcode: OP_HELLO, status, ...fields });
  };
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

test('does not send a fixed token again', async () => {
  const { env, tokens } = await logIn('fixed');
  await env.advance(LIFETIME_MS);
  expect(tokens()).toEqual(['fixed']);
});
