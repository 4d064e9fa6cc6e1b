/** What a client of a cluster does between `close` and its end. */
import { expect, test } from 'vitest';
import { type Client, connectThrough } from '../../../src/client/client.js';
import { STATUS } from '../../../src/protocol/status.js';
import { Nodes, SEED } from './support/nodes.js';
import { fateOf, World } from './support/world.js';

interface Stage {
  readonly world: World;
  readonly nodes: Nodes;
  readonly client: Client;
  /** A key of the first node. */
  readonly key: string;
}

/** Three nodes with two owners for each key, and a client that is connected to the first. */
async function stage(): Promise<Stage> {
  const world = new World();
  const nodes = new Nodes(world, ['a', 'b', 'c'], 2);
  const client = await nodes.connect();
  const [key = ''] = nodes.keysOf('a', 1);
  return { world, nodes, client, key };
}

/** Lets time pass in which nobody may be connected to. */
async function passAlone(world: World, spanMs: number): Promise<void> {
  await world.pass(spanMs);
  expect(world.sockets.length).toBe(1);
}

test('a read that lingers is not asked of a node that would have to be connected to', async () => {
  const { world, nodes, client, key } = await stage();
  const fates = [fateOf<unknown>(client.get(key)), fateOf<unknown>(client.getMany([key]))];
  await world.tick();
  const closing = fateOf(client.close());
  await passAlone(world, 1000);
  expect(fates.map(({ state }) => state)).toEqual(['open', 'open']);
  nodes.socket('a').responseTo(nodes.asked('a'));
  await passAlone(world, 60_000);
  expect(fates.map(({ value }) => value)).toEqual([key, [key]]);
  expect(closing.state).toBe('kept');
  expect(world.awake).toBe(false);
});

test('what a node refuses ends there', async () => {
  const { world, nodes, client, key } = await stage();
  const fates = [fateOf<unknown>(client.set(key, 1)), fateOf<unknown>(client.setMany([[key, 1]]))];
  await world.tick();
  const closing = fateOf(client.close());
  const status = STATUS.SHUTTING_DOWN;
  nodes.socket('a').response(...nodes.asked('a').map(({ id, opcode }) => ({ id, opcode, status })));
  await passAlone(world, 10);
  for (const { error } of fates) expect(error).toMatchObject({ code: 'CLOSED' });
  expect(closing.state).toBe('kept');
  await passAlone(world, 60_000);
  expect(world.awake).toBe(false);
});

test('a read is not given up because its second node takes nothing more', async () => {
  const { world, nodes, client, key } = await stage();
  const [, second = ''] = nodes.ownersOf(key);
  const [other = ''] = nodes.keysOf(second, 1);
  expect(await nodes.readAnew(client, other, second)).toBe(other);
  const fates = [fateOf(client.get(key)), fateOf(client.get(other))];
  await world.tick();
  const closing = fateOf(client.close());
  await world.pass(1000);
  expect(fates.map(({ state }) => state)).toEqual(['open', 'open']);
  for (const id of ['a', second]) nodes.socket(id).responseTo(nodes.asked(id).slice(-1));
  await world.tick();
  expect(fates.map(({ value }) => value)).toEqual([key, other]);
  expect(closing.state).toBe('kept');
});

test('what goes to nodes that are being connected to arrives there', async () => {
  const { world, nodes, client } = await stage();
  const keys = ['a', 'b', 'c'].flatMap((id) => nodes.keysOf(id, 1));
  const fates = keys.map((key) => fateOf(client.set(key, 1)));
  await world.tick();
  const closing = fateOf(client.close());
  for (const id of ['b', 'c']) nodes.greet(id);
  for (const id of ['a', 'b', 'c']) nodes.socket(id).responseTo(nodes.asked(id));
  await world.tick();
  expect(fates.map(({ value }) => value)).toEqual([true, true, true]);
  expect(closing.state).toBe('kept');
});

test('a client that has not met its cluster yet leaves everything to the first node', async () => {
  const world = new World();
  const nodes = new Nodes(world, ['a', 'b', 'c'], 2);
  const client = connectThrough(world.runtime, `ws://${SEED}:7001`, {});
  const fates = nodes.keysOf('b', 3).map((key) => fateOf(client.set(key, 1)));
  const closing = fateOf(client.close());
  nodes.greet('a');
  await world.tick();
  nodes.socket('a').responseTo(nodes.asked('a'));
  await passAlone(world, 10);
  expect(fates.map(({ value }) => value)).toEqual([true, true, true]);
  expect(closing.state).toBe('kept');
});

test('a scan that begins asks nobody', async () => {
  const { world, client, key } = await stage();
  void client.get(key);
  void client.close();
  const first = fateOf(client.scan().next());
  await passAlone(world, 10);
  expect(first.error).toMatchObject({ code: 'CLOSED' });
});

test.each([
  ['is taken elsewhere no more', ['b', 'c']],
  ['opens no connection to its other owner', ['c', 'b']],
])('a call whose node is being connected to %s', async (_, owners) => {
  const { world, nodes, client } = await stage();
  const names = Array.from({ length: 1000 }, (_, n) => `key:${n}`);
  const key = names.find((name) => `${nodes.ownersOf(name)}` === `${owners}`) ?? '';
  const fates = [fateOf<unknown>(client.incr(key)), fateOf<unknown>(client.delMany([key]))];
  await world.tick();
  const { length } = world.sockets;
  const closing = fateOf(client.close());
  await world.pass(60_000);
  for (const { error } of fates) expect(error).toMatchObject({ code: 'CLOSED', outcome: 'none' });
  expect(closing.state).toBe('kept');
  expect(world.sockets.length).toBe(length);
  expect(world.awake).toBe(false);
});
