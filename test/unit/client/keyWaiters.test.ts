/** A waiting pop with a scripted node, whose change stream never connects. */
import { describe, expect, it } from 'vitest';
import { STATUS } from '../../../src/protocol/status.js';
import {
  CLOSE_GOING_AWAY,
  OP_CALL,
  OP_GET,
  RESPONSE_HAS_VALUE,
  RESPONSE_VERSION,
} from '../../../src/protocol/wire.js';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

const NOTHING = '_\r\n';
const JOB = '$3\r\njob\r\n';

async function waiting(wait: number) {
  const env = new FakeEnvironment();
  const client = env.connectAndHandshake();
  const { socket } = env;
  const result = track(client.lists.shift('jobs', { wait }));
  await env.tick();
  const sent = (opcode: number) => socket.requests().filter((it) => it.opcode === opcode);
  const lastId = (opcode: number) => sent(opcode).at(-1)?.id ?? -1;
  return {
    env,
    socket,
    result,
    pops: () => sent(OP_CALL).length,
    async answerPop(body: string) {
      const flags = RESPONSE_HAS_VALUE;
      socket.respond({ id: lastId(OP_CALL), opcode: OP_CALL, status: STATUS.OK, flags, body });
      await env.tick();
    },
    async answerNextPoll(version?: bigint) {
      await env.advance(1000);
      const found = version && { status: STATUS.OK, flags: RESPONSE_VERSION, version };
      socket.respond({ id: lastId(OP_GET), opcode: OP_GET, status: STATUS.NOT_FOUND, ...found });
      await env.tick();
    },
  };
}

describe('an idle waiter', () => {
  it('pops only once its key exists, and again only once that has changed', async () => {
    const { result, pops, answerPop, answerNextPoll } = await waiting(Infinity);
    await answerPop(NOTHING);
    await answerNextPoll();
    expect(pops()).toBe(1);
    await answerNextPoll(7n);
    await answerPop(NOTHING);
    await answerNextPoll(7n);
    expect(pops()).toBe(2);
    await answerNextPoll(8n);
    await answerPop(JOB);
    expect(result.value).toBe('job');
  });

  it('outlasts a node that hangs until its connection is dropped', async () => {
    const { env, socket, result, pops, answerPop } = await waiting(Infinity);
    await answerPop(NOTHING);
    await env.advance(20_000);
    expect([socket.terminated, pops(), result.state]).toEqual([true, 1, 'pending']);
  });
});

describe.each([100, Infinity])('a pop that was sent, with a wait of %d ms,', (wait) => {
  it('returns an element that arrives after its timeout', async () => {
    const { env, socket, result, answerPop } = await waiting(wait);
    expect(socket.requests()).toMatchObject([{ opcode: OP_CALL, deadlineMs: 0 }]);
    await env.advance(8000);
    await answerPop(JOB);
    expect(result.value).toBe('job');
  });

  it('reports an unknown outcome once the silent connection is dropped', async () => {
    const { env, result } = await waiting(wait);
    await env.advance(13_000);
    expect(result.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
  });
});

it('a late pop that a stopping node has not run times out without effect', async () => {
  const { env, socket, result } = await waiting(100);
  await env.advance(6000);
  socket.events.onClose(CLOSE_GOING_AWAY, '', undefined);
  await env.advance(6000);
  expect(result.error).toMatchObject({ code: 'TIMEOUT', outcome: 'none' });
});
