import { describe, expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import type { Response } from '../../../src/protocol/answer.js';
import { STATUS } from '../../../src/protocol/status.js';
import {
  ENCODING_UTF8,
  OP_CLEAR,
  OP_DELETE,
  OP_GET,
  OP_SET,
  RESPONSE_HAS_VALUE,
} from '../../../src/protocol/wire.js';
import { fateOf, type SeenRequest, World } from './support/world.js';

const KEY = 'user:7';

/** A node that stores text, and stores nothing over what is there. */
class Shelf {
  readonly items = new Map<string, string>();

  response({ id, opcode, key, value }: SeenRequest): Response {
    const response = { id, opcode, status: STATUS.OK };
    const body = this.items.get(key);
    if (opcode === OP_CLEAR) this.items.clear();
    else if (opcode === OP_DELETE) this.items.delete(key);
    else if (opcode === OP_SET && body === undefined) this.items.set(key, value);
    else if (opcode === OP_SET) response.status = STATUS.EXISTS;
    else if (opcode === OP_GET && body === undefined) response.status = STATUS.NOT_FOUND;
    else
      return { ...response, flags: RESPONSE_HAS_VALUE, encoding: ENCODING_UTF8, body: body ?? '' };
    return response;
  }
}

/** A client whose call for `KEY` has read the old row and is still at it. */
async function stage() {
  const world = new World();
  const client = world.greeted();
  const shelf = new Shelf();
  const settle = async (): Promise<void> => {
    for (let turn = 0; turn < 5; turn++) {
      await world.tick();
      const requests = world.socket.requests();
      world.socket.frames.length = 0;
      if (requests.length > 0) world.socket.response(...requests.map((one) => shelf.response(one)));
    }
  };
  await settle();
  let release = (_row: string): void => {};
  const row = new Promise<string>((resolve) => {
    release = resolve;
  });
  const old = fateOf(client.getOrSet(KEY, () => row));
  await settle();
  return { world, client, shelf, settle, old, release: () => release('old') };
}

const CHANGES: readonly (readonly [string, (client: Client) => Promise<unknown>])[] = [
  ['del', (client) => client.del(KEY)],
  ['del of the same bytes', (client) => client.del(Buffer.from(KEY))],
  ['delWithMeta', (client) => client.delWithMeta(KEY)],
  ['delMany', (client) => client.delMany(['other', KEY])],
  ['clear', (client) => client.clear()],
];

describe('what is read through the cache', () => {
  test.each(CHANGES)('is read anew after %s, and only that is kept', async (_, change) => {
    const { client, shelf, settle, old, release } = await stage();
    const changed = fateOf(change(client));
    await settle();
    expect(changed.state).toBe('kept');
    const read = fateOf(client.getOrSet(KEY, async () => 'new'));
    const joined = fateOf(client.getOrSet(KEY, async () => 'newer'));
    await settle();
    release();
    await settle();
    expect([old.value, read.value, joined.value]).toEqual(['old', 'new', 'new']);
    expect(shelf.items.get(KEY)).toBe('new');
  });

  test('is not stored when it was removed meanwhile', async () => {
    const { client, shelf, settle, old, release } = await stage();
    void client.del(KEY);
    release();
    await settle();
    expect(old.value).toBe('old');
    expect(shelf.items.size).toBe(0);
  });

  test.each([
    ['set', (client: Client) => client.set(KEY, 'set')],
    ['setMany', (client: Client) => client.setMany([[KEY, 'set']])],
  ])('is what %s has stored since', async (_, change) => {
    const { client, settle, release } = await stage();
    void change(client);
    const read = fateOf(client.getOrSet(KEY, async () => 'new'));
    release();
    await settle();
    expect(read.value).toBe('set');
  });

  test('is made once for all, whatever becomes of other keys', async () => {
    const { client, shelf, settle, release } = await stage();
    void client.del('other');
    void client.delMany([Uint8Array.of(0xff)]);
    const joined = fateOf(client.getOrSet(KEY, async () => 'new'));
    release();
    await settle();
    expect(joined.value).toBe('old');
    expect(shelf.items.get(KEY)).toBe('old');
  });

  test('belongs to each caller alone', async () => {
    const world = new World();
    const client = world.greeted({ offlineQueue: false });
    world.socket.events.closed(1006, '', undefined);
    const made = { n: 1, at: new Date(5) };
    const [first, second] = await Promise.all([
      client.getOrSet(KEY, () => made),
      client.getOrSet(KEY, () => made),
    ]);
    first.n = 2;
    expect(second).toEqual({ n: 1, at: new Date(5) });
  });

  test.each([{ ttl: 0 }, { ttl: 'soon' }, { expiresAt: Number.NaN }])(
    'is not made when it can not be stored for %j',
    async (options) => {
      let made = 0;
      const fate = fateOf(new World().greeted().getOrSet(KEY, () => ++made, options));
      await new World().tick();
      expect(fate.error).toMatchObject({ code: 'INVALID_ARGUMENT' });
      expect(made).toBe(0);
    },
  );

  test('does not wait for long until it is stored', async () => {
    const { world, old, release } = await stage();
    release();
    await world.pass(250);
    expect(old.value).toBe('old');
  });
});

test('what is never made does not hold its key for good', async () => {
  const { world, client, shelf, settle, old } = await stage();
  const joined = fateOf(client.getOrSet(KEY, () => 'too early'));
  for (let seconds = 0; seconds < 30; seconds++) await world.pass(1000).then(settle);
  const late = fateOf(client.getOrSet(KEY, () => 'new'));
  await settle();
  expect([old.value, joined.value, late.value]).toEqual(['new', 'new', 'new']);
  expect(shelf.items.get(KEY)).toBe('new');
});
