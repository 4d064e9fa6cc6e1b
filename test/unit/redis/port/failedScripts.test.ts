/**
 * BullMQ 6.9 moves a job to `failed` if the script that completes it gets an error reply, and sends
 * the script again if the connection closes (`Worker.retryIfFailed`). A worker of Celery 5.6 ends
 * on any error reply to its BRPOP, and reconnects after a close.
 */
import { expect, it, vi } from 'vitest';
import { COUNTER } from '../../../../src/pipeline/sharedState.js';
import { connect, newNode, withoutDirectAccess } from './support/localNode.js';

async function connectTo(masks: { durable: number; unsharded: number }) {
  const node = withoutDirectAccess(newNode());
  for (const name of ['durable', 'unsharded'] as const)
    vi.spyOn(node.view, name, 'get').mockReturnValue(masks[name]);
  return { node, run: await connect(node) };
}

it.each([
  ['BRPOP OUTCOME_UNKNOWN 1', 1],
  ['LPUSH OUTCOME_UNKNOWN a', 1],
  ['SET OUTCOME_UNKNOWN a', 0],
  ['EVAL return 1 OUTCOME_UNKNOWN', 0],
])('%s closes its connection in a durable database', async (command, unsharded) => {
  const { node, run } = await connectTo({ durable: 1, unsharded });
  await expect(run(command)).rejects.toThrow('the connection closed');
  expect(node.counters[COUNTER.closedUnavailable]).toBe(1);
});

it.each(['NO_MASTER', 'TIMEOUT'])('a blocked command that gets %s goes on waiting', async (key) => {
  const { run } = await connectTo({ durable: 1, unsharded: 1 });
  expect(await run(`BRPOP ${key} 0.05`, `XREAD BLOCK 50 STREAMS ${key} $`)).toEqual(['*-1', '*-1']);
});

it.each(['UNAVAILABLE', 'NO_MASTER', 'TIMEOUT', 'SHUTTING_DOWN'])(
  'a script that gets %s in the database of a queue closes its connection',
  async (status) => {
    const { node, run } = await connectTo({ durable: 1, unsharded: 1 });
    const others = await run(`LPUSH ${status} a`, 'EVAL return 1 NO_SPACE', 'EVAL return 1 BUSY');
    expect(others.map((reply) => reply[0])).toEqual(['-', '-', '-']);
    await expect(run(`EVAL return 1 ${status}`)).rejects.toThrow('the connection closed');
    expect(node.counters[COUNTER.closedUnavailable]).toBe(1);
  },
);

it.each([
  { durable: 1, unsharded: 0 },
  { durable: 0, unsharded: 1 },
])('it gets an error in a database with %o', async (masks) => {
  const { run } = await connectTo(masks);
  expect(await run('EVAL return 1 NO_MASTER')).toEqual([expect.stringMatching(/^-CLUSTERDOWN/)]);
});
