/** The strong keyspace of a single node process, through the client and through raw frames. */
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { type Client, connect, type Transaction } from '../../src/client/index.js';
import { lockRequest } from '../../src/protocol/lock.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { STATUS } from '../../src/protocol/status.js';
import * as wire from '../../src/protocol/wire.js';
import { RawSocket } from '../e2e/support/rawSocket.js';
import { startServer, type TestServer } from '../e2e/support/server.js';

let server: TestServer;
let client: Client;

beforeAll(async () => {
  server = await startServer({ flags: ['--strong-memory', '1mb', '--strong-shards', '2'] });
  client = connect(server.url, { timeoutMs: 60_000 });
});

afterAll(async () => {
  await client?.close();
  await server?.stop('SIGKILL');
});

describe('strong keys', () => {
  it('are separate from the cache, also in one frame, and survive a clear', async () => {
    const { strong } = client;
    await Promise.all([
      client.set('k', 'cache'),
      strong.set('k', { strong: true }),
      strong.incr('n', 5),
    ]);
    expect(await Promise.all([client.get('k'), strong.get('k')])).toEqual([
      'cache',
      { strong: true },
    ]);
    await client.clear();
    const { version = 0n } = (await strong.getWithMeta('n')) ?? {};
    expect(await strong.set('n', '6', { ifVersion: version + 1n })).toBe(false);
    expect(await strong.del('n', { ifVersion: version })).toBe(true);
    expect((await strong.setWithMeta('n', '1')).version).toBeGreaterThan(version);
  });

  it('are listed as bytes, and by more scans at once than one tick has time for', async () => {
    const { strong } = client;
    const keys = Array.from({ length: 400 }, (_, n) => Uint8Array.of(0xff, 1, n >> 8, n));
    await Promise.all(keys.map((key) => strong.set(key, '')));
    const list = async (): Promise<number> => {
      const found = new Set<string>();
      for await (const key of strong.scanBytes({ prefix: Uint8Array.of(0xff), pageSize: 1000 }))
        found.add(key.join());
      return found.size;
    };
    expect(new Set(await Promise.all(Array.from({ length: 100 }, list)))).toEqual(new Set([400]));
    await Promise.all(keys.map((key) => strong.del(key)));
  });

  it('expire without further writes', async () => {
    await client.strong.set('short', 'lived');
    expect(await client.strong.touch('short', 20)).toBe(true);
    await vi.waitFor(async () => expect(await client.strong.get('short')).toBeUndefined(), 30_000);
  });

  it('refuse writes over the quota, while deletes and locks that are held still work', async () => {
    const { strong } = client;
    const lock = await client.lock('{full}lock', { ttl: '1h' });
    const keys = Array.from({ length: 700 }, (_, n) => `{full}${n}`);
    const results = await Promise.allSettled(keys.map((key) => strong.set(key, 'x'.repeat(1000))));
    expect(results[0]).toEqual({ status: 'fulfilled', value: true });
    expect(results.at(-1)).toMatchObject({ reason: { code: 'NO_SPACE', outcome: 'none' } });
    expect(await strong.touch('{full}lock', '1h')).toBe(true);
    await lock.release();
    expect(await strong.get('{full}lock')).toBeUndefined();
    await Promise.all(keys.map((key) => strong.del(key)));
    expect(await strong.set('{full}again', 'x'.repeat(200_000))).toBe(true);
    await expect(strong.set('big', 'x'.repeat(262_144))).rejects.toMatchObject({
      code: 'TOO_LARGE',
    });
  });

  it.each([{ expiresAt: new Date(2e12) }, { level: 'all' }, { retryWrites: true }])(
    'refuse %o',
    async (options) => {
      await expect(client.strong.set('k', 1, options as object)).rejects.toMatchObject({
        code: 'INVALID_ARGUMENT',
      });
    },
  );
});

describe('a transaction', () => {
  it('runs one branch, whose operations see each other and share a version', async () => {
    const transaction: Transaction = {
      compare: [{ key: '{t}a', absent: true }],
      onSuccess: [
        { op: 'set', key: '{t}a', value: [1], ttl: '1h' },
        { op: 'incr', key: '{t}n', by: 2n ** 60n },
        { op: 'get', key: '{t}a' },
        { op: 'del', key: '{t}none' },
      ],
      onFailure: [{ op: 'incr', key: '{t}failures' }],
    };
    const { succeeded, results } = await client.strong.txn(transaction);
    const version = results[0]?.version ?? 0n;
    expect([succeeded, results]).toMatchObject([
      true,
      [
        { ok: true, ttlMs: 3_600_000 },
        { value: 2n ** 60n, version },
        { value: [1], version },
        { ok: false },
      ],
    ]);
    expect(await client.strong.txn(transaction)).toMatchObject({
      succeeded: false,
      results: [{ value: 1 }],
    });
    const holds = async (...compare: NonNullable<Transaction['compare']>): Promise<boolean> =>
      (await client.strong.txn({ compare })).succeeded;
    const key = '{t}a';
    expect(await holds({ key, version }, { key, value: [1] }, { key, absent: false })).toBe(true);
    expect(await holds({ key, version: version - 1n }, { key, value: [1] })).toBe(false);
    expect(await holds({ key: '{t}none', value: '' })).toBe(false);
  });

  it.each<[string, unknown]>([
    [
      'CROSS_SLOT',
      { onSuccess: [{ op: 'set', key: '{x}a', value: 1 }], onFailure: [{ op: 'get', key: '{y}' }] },
    ],
    [
      'NOT_A_NUMBER',
      {
        onSuccess: [
          { op: 'set', key: '{x}a', value: 'text' },
          { op: 'incr', key: '{x}a' },
        ],
      },
    ],
    ['INVALID_ARGUMENT', {}],
    ['INVALID_ARGUMENT', undefined],
    ['INVALID_ARGUMENT', { compare: [{ key: '{x}a' }] }],
    ['INVALID_ARGUMENT', { compare: [{ key: '{x}a', version: undefined }] }],
    ['INVALID_ARGUMENT', { onSuccess: [{ op: 'set', key: '{x}a', value: 1, ifAbsent: true }] }],
    ['INVALID_ARGUMENT', { onSuccess: [null] }],
    ['INVALID_ARGUMENT', { onSuccess: Array(129).fill({ op: 'incr', key: '{x}a' }) }],
  ])('fails with %s and changes nothing (%#)', async (code, transaction) => {
    await expect(client.strong.txn(transaction as Transaction)).rejects.toMatchObject({
      code,
      outcome: 'none',
    });
    expect(await client.strong.get('{x}a')).toBeUndefined();
  });
});

it('a lock excludes others, and closing its client releases it', async () => {
  const other = connect(server.url, { timeoutMs: 60_000 });
  const first = await other.lock('job', { ttl: '1h' });
  await expect(client.lock('job', { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
  const waiting = client.lock('job', { ttl: '1h' });
  await other.close();
  expect(first.signal.aborted).toBe(true);
  expect((await waiting).token).toBeGreaterThan(first.token);
});

it('a waiter leaves the queue when its client closes', async () => {
  const waiters = async (): Promise<number> => {
    const text = await (await fetch(`${server.url.replace('ws', 'http')}/metrics`)).text();
    const counts = text.matchAll(/^orlop_strong_lock_waiters\S* (\d+)/gm);
    return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
  };
  const held = await client.lock('queue', { ttl: '1h' });
  const other = connect(server.url, { timeoutMs: 60_000 });
  const closed = other.lock('queue', { ttl: '1h' }).catch(({ code }) => code);
  await expect.poll(waiters).toBe(1);
  await other.close();
  expect(await closed).toBe('CLOSED');
  await held.release();
  expect(await client.strong.get('queue')).toBeUndefined();
});

it('an invalid request in the strong namespace gets its error status', async () => {
  const { OP_GET, OP_SET, OP_TXN, OP_COMPARE } = wire;
  const txn = (...steps: Request[]) => ({
    opcode: OP_TXN,
    key: 'k',
    value: Buffer.concat(steps.map(requestFrame)),
  });
  const get = { id: 1, opcode: OP_GET, key: 'k' };
  const cases: [Omit<Request, 'id'>, number][] = [
    [{ opcode: wire.OP_SCAN, flags: wire.FLAG_WITH_META }, STATUS.BAD_REQUEST],
    [{ opcode: wire.OP_SCAN, value: '?'.repeat(1025) }, STATUS.TOO_LARGE],
    [{ opcode: wire.OP_CLEAR }, STATUS.BAD_NAMESPACE],
    [{ opcode: OP_COMPARE, key: 'k' }, STATUS.UNSUPPORTED],
    [{ opcode: wire.OP_RAFT, value: 'x' }, STATUS.FORBIDDEN],
    [{ opcode: wire.OP_DUMP_SHARD }, STATUS.FORBIDDEN],
    [{ opcode: OP_GET }, STATUS.BAD_REQUEST],
    [{ ...get, flags: wire.FLAG_PEEK }, STATUS.BAD_REQUEST],
    [{ ...get, encoding: wire.TYPE_SIBLINGS }, STATUS.BAD_REQUEST],
    [{ opcode: OP_SET, key: 'k', flags: wire.FLAG_EXPIRY, expiryMs: 2e12 }, STATUS.BAD_REQUEST],
    [{ opcode: OP_TXN, key: 'k', value: 'not a frame of requests' }, STATUS.BAD_REQUEST],
    [txn({ ...get, id: 3 }), STATUS.BAD_REQUEST],
    [txn({ ...get, id: 0 }), STATUS.BAD_REQUEST],
    [txn(get, { id: 0, opcode: OP_COMPARE, key: 'k' }), STATUS.BAD_REQUEST],
    [txn({ id: 1, ...txn(get) }), STATUS.BAD_REQUEST],
    [txn({ ...get, opcode: OP_SET, flags: wire.FLAG_IF_ABSENT }), STATUS.BAD_REQUEST],
    [txn(...Array<Request>(129).fill(get)), STATUS.TOO_LARGE],
    [txn({ ...lockRequest('k', 'owner', 1), id: 1, namespace: 0 }), STATUS.BAD_REQUEST],
    [{ ...lockRequest('k', 'owner', 1), flags: 0 }, STATUS.BAD_REQUEST],
    [lockRequest('k', '', 1), STATUS.BAD_REQUEST],
    [lockRequest('k', 'x'.repeat(65), 1), STATUS.BAD_REQUEST],
    [txn(get), STATUS.OK],
  ];
  const socket = await RawSocket.connect(server.url);
  for (const [id, [request, status]] of cases.entries()) {
    const response = await socket.request({ ...request, id, namespace: wire.NAMESPACE_STRONG });
    expect([id, response.status]).toEqual([id, status]);
  }
  await socket.close();
});
