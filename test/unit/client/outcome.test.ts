/** The `outcome` of an error describes the call that received it. */
import { expect, test } from 'vitest';
import { DisconnectedError, ValueError } from '../../../src/protocol/errors.js';
import { STATUS } from '../../../src/protocol/status.js';
import { ENCODING_MSGPACK, RESPONSE_HAS_VALUE } from '../../../src/protocol/wire.js';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

test('a failed batch does not change the outcome of a call that was never sent', async () => {
  const env = new FakeEnvironment();
  const client = env.connectAndHandshake({ offlineQueue: false });
  const [single, batch] = [track(client.set('a', 1)), track(client.setMany([['b', 1]]))];
  env.socket.events.onClose(1006, '', undefined);
  await env.tick();
  expect(single.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'none' });
  expect(batch.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
  expect(batch.error).toBeInstanceOf(DisconnectedError);
});

test.each([
  ['setWithMeta', STATUS.OK, 'unknown'],
  ['setWithMeta', STATUS.EXISTS, 'none'],
  ['delWithMeta', STATUS.OK, 'unknown'],
  ['delWithMeta', STATUS.VERSION_MISMATCH, 'none'],
])(
  '%s with status %i and an undecodable old value has outcome %s',
  async (name, status, outcome) => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const options = { returnOld: true };
    const result = track<unknown>(
      name === 'setWithMeta'
        ? client.setWithMeta('a', 1, options)
        : client.delWithMeta('a', options),
    );
    await env.tick();
    const old = { flags: RESPONSE_HAS_VALUE, encoding: ENCODING_MSGPACK, body: Uint8Array.of() };
    env.socket.respond(
      ...env.socket.requests().map(({ id, opcode }) => ({ id, opcode, status, ...old })),
    );
    await env.tick();
    expect(result.error).toBeInstanceOf(ValueError);
    expect(result.error).toMatchObject({ code: 'BAD_VALUE', outcome });
  },
);
