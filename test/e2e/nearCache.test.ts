/** The near cache against a real node. `nearCacheOracle.nightly.test.ts` adds faults. */
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import {
  type Client,
  type ClientOptions,
  ClosedError,
  SerializerMismatchError,
} from '../../src/client/index.js';
import { connect } from './support/patientClient.js';
import { PortForwarder } from './support/portForwarder.js';
import { keyOf, SecretFolder, usersFile } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';

const LIMIT = { timeout: 90_000, interval: 5 };
let server: TestServer;
let other: Client;
const clients: Client[] = [];

const folder = new SecretFolder();

function writeUsers(prefixes: string[]): string {
  const users = { admin: ['admin'], limited: ['limited'] };
  return folder.write('users.yaml', usersFile(users, { limited: [{ allow: ['read'], prefixes }] }));
}

beforeAll(async () => {
  server = await startServer({ flags: ['--users-file', writeUsers(['a:', 'b:'])] });
  other = connect(server.url, { token: keyOf('admin') });
});
afterEach(() => Promise.all(clients.splice(0).map((client) => client.close())));
afterAll(async () => {
  await other.close();
  await server.stop();
});

function open(options: ClientOptions = {}, url = server.url): Client {
  const client = connect(url, { nearCache: {}, token: keyOf('admin'), ...options });
  clients.push(client);
  return client;
}

/** Repeats `read` until the near cache has answered all of it, and returns that result. */
function cached<T>(client: Client, read: () => Promise<T>): Promise<T> {
  return vi.waitFor(async () => {
    const before = { ...client.nearCache };
    const result = await read();
    expect(client.nearCache?.misses).toBe(before.misses);
    expect(client.nearCache?.hits).not.toBe(before.hits);
    return result;
  }, LIMIT);
}

describe('a near cache', () => {
  it.each<[string, (client: Client, key: string) => Promise<unknown>, unknown]>([
    ['set', (client, key) => client.set(key, '2'), '2'],
    ['setMany', (client, key) => client.setMany([[key, '2']]), '2'],
    ['del', (client, key) => client.del(key), undefined],
    ['touch', (client, key) => client.touch(key, new Date(1)), undefined],
    ['call', (client, key) => client.call('DEL', 'another key', key), undefined],
    ['clear', (client) => client.clear(), undefined],
  ])('sees its own %s at once, and that of another client', async (name, write, expected) => {
    const client = open();
    const key = `\ufeffwrite é ${name}`;
    for (const writer of [client, other]) {
      await client.set(key, '1');
      expect(await cached(client, () => client.get(key))).toBe('1');
      await write(writer, key);
      if (writer === client) expect(await client.get(key)).toBe(expected);
      else await expect.poll(() => client.get(key), LIMIT).toBe(expected);
    }
  });

  it('answers getMany, getWithMeta and getOrSet', async () => {
    const client = open();
    const { version } = await other.setWithMeta('a', 1, { ttl: '1h' });
    await other.set('b', 2);
    expect(await cached(client, () => client.getMany(['b', 'a']))).toEqual([2, 1]);
    const meta = await cached(client, () => client.getWithMeta('a'));
    expect(meta).toEqual({ value: 1, version, ttlMs: expect.closeTo(3_600_000, -6) });
    expect((await cached(client, () => client.getWithMeta('b')))?.ttlMs).toBeUndefined();
    const load = vi.fn(() => 3);
    expect(await cached(client, () => client.getOrSet('c', load))).toBe(3);
    expect(load).toHaveBeenCalledOnce();
  });

  it('answers for a tagged entry until one of its tags is invalidated', async () => {
    const client = open();
    for (const writer of [client, other]) {
      await client.set('tagged', 1, { tags: ['t'] });
      expect(await cached(client, () => client.get('tagged'))).toBe(1);
      expect(await cached(client, () => client.get('tagged', { tags: ['t'] }))).toBe(1);
      expect(await cached(client, () => client.getMany(['tagged']))).toEqual([1]);
      expect(await client.get('tagged', { tags: ['u'] })).toBeUndefined();
      await writer.invalidateTags(['t']);
      if (writer === client) expect(await client.get('tagged')).toBeUndefined();
      else await expect.poll(() => client.get('tagged'), LIMIT).toBeUndefined();
    }
  });

  it.each(['user:', 'user'])('serves each of 300 namespaces, named %s1 and so on', async (name) => {
    const client = open({ nearCache: undefined });
    const nearCache = { maxItems: 1 };
    const all = Array.from({ length: 300 }, (_, n) => client.namespace(name + n, { nearCache }));
    const read = () => Promise.all(all.map((it) => it.get('cart')));
    for (const [writer, value] of [
      [client, 'old'],
      [other, 'new'],
    ] as const) {
      await writer.setMany(all.map((it) => [`${it.name}:cart`, value]));
      await vi.waitFor(async () => {
        const before = all.map((it) => it.nearCache?.hits);
        expect(new Set(await read())).toEqual(new Set([value]));
        expect(all.filter((it, n) => it.nearCache?.hits === before[n])).toHaveLength(0);
      }, LIMIT);
    }
    await client.watch('room is left').ready;
  });

  it('of a namespace sees the writes of its own database, through any view', async () => {
    const client = open({ nearCache: undefined });
    const items = client.namespace('item', { database: 4, nearCache: true });
    const writers = [client, other].map((it) => it.namespace('item', { database: 4 }));
    const watcher = client.watch('item:');
    await watcher.ready;
    for (const writer of writers) {
      await items.set(1, 'old');
      await vi.waitFor(async () => {
        const { hits } = { ...items.nearCache };
        await items.get(1);
        expect(items.nearCache?.hits).not.toBe(hits);
      }, LIMIT);
      await writer.set(1, 'new');
      if (writer === writers[0]) expect(await items.get(1)).toBe('new');
      else await expect.poll(() => items.get(1), LIMIT).toBe('new');
    }
    await using direct = connect(server.url, { token: keyOf('admin'), database: 4 });
    await direct.clear();
    await expect.poll(() => items.get(1), LIMIT).toBeUndefined();
    await other.set('item:2', 'in database 0');
    expect((await watcher.next()).value).toMatchObject({ type: 'set', key: 'item:2' });
    expect([client.nearCache, typeof client.session?.token]).toEqual([undefined, 'string']);
  });

  it('holds the token of a tag outside its prefix, and notices its invalidation', async () => {
    const client = open({ nearCache: { prefix: 'page:' } });
    await other.set('page:1', 1, { tags: ['pages'] });
    expect(await cached(client, () => client.get('page:1'))).toBe(1);
    const { hits = 0, items } = { ...client.nearCache };
    await client.get('page:1');
    expect([client.nearCache?.hits, items]).toEqual([hits + 1, 2]);
    await other.invalidateTags(['pages']);
    await expect.poll(() => client.get('page:1'), LIMIT).toBeUndefined();
  });

  it('sees the value that its own getOrSet has put in place of an invalidated one', async () => {
    const client = open();
    const read = (value: number) => client.getOrSet('loaded', () => value, { tags: ['loads'] });
    expect(await cached(client, () => read(1))).toBe(1);
    await client.invalidateTags(['loads']);
    expect([await read(2), await read(3), await client.get('loaded')]).toEqual([2, 2, 2]);
  });

  it.each(['del', 'tag'])("gives no older load to a call after another's %s", async (name) => {
    const client = open();
    const options = { tags: [`late ${name}`] };
    let late: Promise<string> | undefined;
    const load = async (): Promise<string> => {
      await cached(client, () => client.get(`orlop:tag:late ${name}`));
      await (name === 'del' ? other.del(name) : other.invalidateTags(options.tags));
      late = client.getOrSet(name, () => 'new', options);
      return 'old';
    };
    expect([await client.getOrSet(name, load, options), await late]).toEqual(['old', 'new']);
  });

  it('keeps its contents over a reconnect, except for what was written meanwhile', async () => {
    const forwarder = new PortForwarder();
    onTestFinished(() => forwarder.close());
    const host = '127.0.0.1';
    const port = await forwarder.forwardTcp({ host, port: 0 }, { host, port: server.port });
    const client = open({}, `ws://${host}:${port}`);
    await other.setMany(Object.entries({ kept: 1, changed: 1 }));
    await cached(client, () => client.getMany(['kept', 'changed']));
    forwarder.cut();
    await other.set('changed', 2);
    forwarder.heal();
    await expect.poll(() => client.get('changed'), LIMIT).toBe(2);
    await cached(client, () => client.get('changed'));
    const misses = client.nearCache?.misses;
    expect(await client.get('kept')).toBe(1);
    expect(client.nearCache?.misses).toBe(misses);
  });

  it('works for a role with prefixes, and forgets keys that the role loses', async () => {
    const client = open({ token: keyOf('limited') });
    await other.setMany(Object.entries({ 'a:1': 1, 'b:1': 1 }));
    await cached(client, () => client.getMany(['a:1', 'b:1']));
    await other.set('a:1', 2);
    await expect.poll(() => client.get('a:1'), LIMIT).toBe(2);
    writeUsers(['a:']);
    const read = () => client.get('b:1').catch(({ code }) => code);
    await expect.poll(read, LIMIT).toBe('FORBIDDEN');
  });

  it('gives each caller a value of its own', async () => {
    const client = open();
    const values = {
      plain: () => ({ list: [{ n: 1 }], at: new Date(5), none: null }),
      proto: () => JSON.parse('{"__proto__":{"n":1}}'),
      bytes: () => Buffer.from('abc'),
      mixed: () => ({ bytes: Buffer.from('abc'), map: new Map([[1, { n: 1 }]]) }),
    };
    const damage = (value: unknown): void => {
      if (value instanceof Uint8Array) value.fill(0);
      else if (value instanceof Date) value.setTime(0);
      else if (value instanceof Map) value.clear();
      else if (typeof value === 'object' && value !== null) {
        Object.values(value).forEach(damage);
        Object.assign(value, { n: 2 });
      }
    };
    for (const [key, make] of Object.entries(values)) {
      await other.set(key, make());
      for (let round = 0; round < 3; round++) {
        const value = await cached(client, () => client.get(key));
        expect(value).toEqual(make());
        damage(value);
      }
    }
  });

  it('is shared with the views of other serializers', async () => {
    const client = open();
    await other.set('text', 'abc');
    await cached(client, () => client.get('text'));
    const raw = await cached(client, () => client.withSerializer('raw').get('text'));
    expect(raw).toEqual({ encoding: 'text', data: new TextEncoder().encode('abc') });
    const json = client.withSerializer('json');
    await expect(json.get('text')).rejects.toThrow(SerializerMismatchError);
    expect(await client.get('text')).toBe('abc');
    await json.set('text', [1]);
    expect(await client.get('text')).toEqual([1]);
  });

  it('leaves other prefixes, higher levels and strong keys to the node', async () => {
    const client = open({ nearCache: { prefix: 'in:' } });
    await other.setMany(Object.entries({ 'in:1': 1, 'out:1': 2 }));
    await cached(client, () => client.get('in:1'));
    const before = { ...client.nearCache };
    expect(await client.get('out:1')).toBe(2);
    expect(await client.get('in:1', { level: 'quorum' })).toBe(1);
    expect(await client.get('in:1', { nearCache: false })).toBe(1);
    expect(await client.strong.get('in:1')).toBeUndefined();
    expect(client.nearCache).toMatchObject({ hits: before.hits, misses: before.misses });
  });

  it('is not used by default if the level of the client is higher', async () => {
    const client = open({ level: 'quorum' });
    await other.set('level', 1);
    await cached(client, () => client.get('level', { level: 'one' }));
    const hits = client.nearCache?.hits;
    await client.get('level');
    expect(client.nearCache?.hits).toBe(hits);
  });

  it('serves nothing after close', async () => {
    const client = open();
    await other.set('closed', 1);
    await cached(client, () => client.get('closed'));
    void client.close();
    await expect(client.get('closed')).rejects.toThrow(ClosedError);
  });
});
