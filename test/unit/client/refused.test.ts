/** Nodes that refuse the token of a client which other nodes may take. */
import { expect, test } from 'vitest';
import { type Client, connectThrough } from '../../../src/client/client.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_HELLO } from '../../../src/protocol/wire.js';
import { Nodes } from './support/nodes.js';
import { fateOf, World } from './support/world.js';

/** Two nodes, a client that is connected to the first, and a key that only the second owns. */
async function stage(): Promise<{ world: World; nodes: Nodes; client: Client; key: string }> {
  const world = new World();
  const nodes = new Nodes(world, ['a', 'b'], 1);
  const client = await nodes.connect();
  const [key = ''] = nodes.keysOf('b', 1);
  return { world, nodes, client, key };
}

test.each([
  ['by its answer', STATUS.UNAUTHENTICATED, undefined],
  ['by a close code', undefined, 4401],
  ['for its version', STATUS.UNSUPPORTED_VERSION, undefined],
])('it is asked again after a long while when it refuses %s', async (_, status, code) => {
  const { world, nodes, client, key } = await stage();
  const fate = fateOf(client.get(key));
  await world.tick();
  const socket = nodes.socket('b');
  socket.events.opened();
  if (status !== undefined) socket.response({ id: 0, opcode: OP_HELLO, status });
  if (code !== undefined) socket.events.closed(code, 'no', undefined);
  await world.tick();
  // The other node passes on what it does not own.
  nodes.socket('a').responseTo(nodes.asked('a'));
  await world.tick();
  expect(fate.value).toBe(key);
  expect(world.events.at(-1)).toMatchObject({ type: 'disconnected', retryInMs: 2500 });

  await world.pass(2499);
  expect(nodes.socket('b')).toBe(socket);
  await world.pass(1);
  expect(nodes.socket('b')).not.toBe(socket);
  nodes.greet('b');
  await world.tick();
  const later = fateOf(client.get(key));
  await world.tick();
  nodes.socket('b').responseTo(nodes.asked('b'));
  await world.tick();
  expect(later.value).toBe(key);
});

test('calls say why when no other node is left', async () => {
  const { world, nodes, client, key } = await stage();
  nodes.socket('a').events.closed(4401, '', undefined);
  const fate = fateOf(client.get(key));
  for (const id of ['b', 'a']) {
    await world.tick();
    expect(fate.state).toBe('open');
    nodes.socket(id).events.closed(4401, '', undefined);
  }
  await world.tick();
  expect(fate.error).toMatchObject({ code: 'UNAUTHENTICATED', outcome: 'none' });
});

test('one of several addresses that refuses is not the end, but all of them are', async () => {
  const world = new World();
  const client = connectThrough(world.runtime, ['ws://one:1', 'ws://two:1'], {});
  const early = fateOf(client.get('k'));
  world.socket.events.opened();
  world.socket.response({ id: 0, opcode: OP_HELLO, status: STATUS.UNAUTHENTICATED });
  await world.pass(50);
  expect(world.socket.url).toBe('ws://two:1/v1');
  world.socket.greet();
  await world.tick();
  world.socket.responseTo(world.socket.requests());
  await world.tick();
  expect(early.value).toBe('k');

  world.socket.events.closed(1006, '', undefined);
  const late = fateOf(client.get('k'));
  for (const _ of ['two', 'one']) {
    await world.pass(100);
    expect(late.state).toBe('open');
    world.socket.events.closed(4401, '', undefined);
  }
  await world.tick();
  expect(late.error).toMatchObject({ code: 'UNAUTHENTICATED', outcome: 'none' });
  expect(world.awake).toBe(false);
});

test('a node that has as many connections as it may is left alone for a while', () => {
  const world = new World();
  world.connect();
  world.socket.events.closed(1013, 'full', undefined);
  expect(world.events.at(-1)).toMatchObject({ type: 'disconnected', retryInMs: 2500 });
});
