import { describe, expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import type { Response } from '../../../src/protocol/response.js';
import { STATUS } from '../../../src/protocol/status.js';
import {
  ENCODING_UTF8,
  OP_CLEAR,
  OP_DELETE,
  OP_GET,
  OP_SET,
  RESPONSE_HAS_VALUE,
} from '../../../src/protocol/wire.js';
import { FakeEnvironment, type ReceivedRequest, track } from './support/fakeEnvironment.js';

const KEY = 'user:7';

/** A fake node that stores strings and treats every SET as `ifAbsent`. */
class FakeStore {
  readonly items = new Map<string, string>();

  respond({ id, opcode, key, value }: ReceivedRequest): Response {
    const respond = { id, opcode, status: STATUS.OK };
    const body = this.items.get(key);
    if (opcode === OP_CLEAR) this.items.clear();
    else if (opcode === OP_DELETE) this.items.delete(key);
    else if (opcode === OP_SET && body === undefined) this.items.set(key, value);
    else if (opcode === OP_SET) respond.status = STATUS.EXISTS;
    else if (opcode === OP_GET && body === undefined) respond.status = STATUS.NOT_FOUND;
    else
      return { ...respond, flags: RESPONSE_HAS_VALUE, encoding: ENCODING_UTF8, body: body ?? '' };
    return respond;
  }
}

/** A client with a pending load of `KEY` that will return the old row. */
async function setUp() {
  const env = new FakeEnvironment();
  const client = env.connectAndHandshake();
  const store = new FakeStore();
  const settle = async (): Promise<void> => {
    for (let tick = 0; tick < 5; tick++) {
      await env.tick();
      const requests = env.socket.requests();
      env.socket.frames.length = 0;
      if (requests.length > 0) env.socket.respond(...requests.map((one) => store.respond(one)));
    }
  };
  await settle();
  let release = (_row: string): void => {};
  const row = new Promise<string>((resolve) => {
    release = resolve;
  });
  const old = track(client.getOrSet(KEY, () => row));
  await settle();
  return { env, client, shelf: store, settle, old, release: () => release('old') };
}

const WRITES: readonly (readonly [string, (client: Client) => Promise<unknown>])[] = [
  ['del', (client) => client.del(KEY)],
  ['del of the same bytes', (client) => client.del(Buffer.from(KEY))],
  ['delWithMeta', (client) => client.delWithMeta(KEY)],
  ['delMany', (client) => client.delMany(['other', KEY])],
  ['clear', (client) => client.clear()],
];

describe('a read-through value', () => {
  test.each(WRITES)('is reloaded after %s, and only the new load is stored', async (_, change) => {
    const { client, shelf: store, settle, old, release } = await setUp();
    const changed = track(change(client));
    await settle();
    expect(changed.state).toBe('fulfilled');
    const read = track(client.getOrSet(KEY, async () => 'new'));
    const joined = track(client.getOrSet(KEY, async () => 'newer'));
    await settle();
    release();
    await settle();
    expect([old.value, read.value, joined.value]).toEqual(['old', 'new', 'new']);
    expect(store.items.get(KEY)).toBe('new');
  });

  test('is not stored if the key was deleted during the load', async () => {
    const { client, shelf: store, settle, old, release } = await setUp();
    void client.del(KEY);
    release();
    await settle();
    expect(old.value).toBe('old');
    expect(store.items.size).toBe(0);
  });

  test.each([
    ['set', (client: Client) => client.set(KEY, 'set')],
    ['setMany', (client: Client) => client.setMany([[KEY, 'set']])],
  ])('is the value that %s stored during the load', async (_, change) => {
    const { client, settle, release } = await setUp();
    void change(client);
    const read = track(client.getOrSet(KEY, async () => 'new'));
    release();
    await settle();
    expect(read.value).toBe('set');
  });

  test('is loaded once for all callers, despite writes to other keys', async () => {
    const { client, shelf: store, settle, release } = await setUp();
    void client.del('other');
    void client.delMany([Uint8Array.of(0xff)]);
    const joined = track(client.getOrSet(KEY, async () => 'new'));
    release();
    await settle();
    expect(joined.value).toBe('old');
    expect(store.items.get(KEY)).toBe('old');
  });

  test('is a separate copy for each caller', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ offlineQueue: false });
    env.socket.events.onClose(1006, '', undefined);
    const made = { n: 1, at: new Date(5) };
    const [first, second] = await Promise.all([
      client.getOrSet(KEY, () => made),
      client.getOrSet(KEY, () => made),
    ]);
    first.n = 2;
    expect(second).toEqual({ n: 1, at: new Date(5) });
  });

  test.each([{ ttl: 0 }, { ttl: 'soon' }, { expiresAt: Number.NaN }])(
    'is not loaded if the expiry %j is invalid',
    async (options) => {
      let made = 0;
      const result = track(
        new FakeEnvironment().connectAndHandshake().getOrSet(KEY, () => ++made, options),
      );
      await new FakeEnvironment().tick();
      expect(result.error).toMatchObject({ code: 'INVALID_ARGUMENT' });
      expect(made).toBe(0);
    },
  );

  test('is returned without waiting long for the write', async () => {
    const { env, old, release } = await setUp();
    release();
    await env.advance(250);
    expect(old.value).toBe('old');
  });
});

test('a hung load does not block its key forever', async () => {
  const { env, client, shelf: store, settle, old } = await setUp();
  const joined = track(client.getOrSet(KEY, () => 'too early'));
  for (let seconds = 0; seconds < 30; seconds++) await env.advance(1000).then(settle);
  const late = track(client.getOrSet(KEY, () => 'new'));
  await settle();
  expect([old.value, joined.value, late.value]).toEqual(['new', 'new', 'new']);
  expect(store.items.get(KEY)).toBe('new');
});
