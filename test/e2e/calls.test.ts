/** CALL requests on the I/O threads of one node. Consecutive connections use different threads. */
import { afterAll, beforeAll, describe, expect, expectTypeOf, it } from 'vitest';
import {
  type Client,
  InvalidArgumentError,
  type Multi,
  type ScoredMember,
} from '../../src/client/index.js';
import type { Request } from '../../src/protocol/request.js';
import { NAMESPACE_STRONG, OP_INCR } from '../../src/protocol/wire.js';
import { callRequest, outcomeOf, sendCall } from '../support/calls.js';
import { bySet } from '../support/sets.js';
import { testValueProperties } from '../support/values.js';
import { connect } from './support/patientClient.js';
import { get, RawSocket } from './support/rawSocket.js';
import { startServer, type TestServer } from './support/server.js';

const ROUNDS = bySet({ ci: 20, nightly: 1000 });
const DEPTH = 50;
const THREADS = 3;

let server: TestServer;
let sockets: RawSocket[];
beforeAll(async () => {
  server = await startServer({ flags: ['--threads', String(THREADS), '--arenas', '2'] });
  sockets = [];
  for (let n = 0; n < THREADS; n++) sockets.push(await RawSocket.connect(server.url));
});
afterAll(async () => void (await server.stop('SIGKILL')));

const at = (n: number): RawSocket => sockets[n] as RawSocket;

/** Sends `ROUNDS` frames of `DEPTH` steps, and returns the outcomes of all requests in order. */
async function repeat(socket: RawSocket, step: (n: number) => Request[]): Promise<string[]> {
  const outcomes: string[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const requests = Array.from({ length: DEPTH }, (_, n) => step(round * DEPTH + n)).flat();
    socket.send(...requests.map((request, id) => ({ ...request, id })));
    const responses = await socket.take(requests.length);
    outcomes.push(...responses.sort((a, b) => a.id - b.id).map(outcomeOf));
  }
  return outcomes;
}

it('no update of one key is lost between calls and native increments', async () => {
  const incr = { id: 0, opcode: OP_INCR, key: 'n' };
  const results = await Promise.all([
    repeat(at(0), () => [callRequest(0, ['incr n']), callRequest(0, ['hincrby h f 1'])]),
    repeat(at(1), () => [callRequest(0, ['incr n', 'hincrby h f 1'])]),
    repeat(at(2), () => [incr, callRequest(0, ['hincrby h f 1'])]),
  ]);
  expect(results.flat().filter((outcome) => !/^[:\d ]+$/.test(outcome))).toEqual([]);
  const total = 3 * ROUNDS * DEPTH;
  expect(await sendCall(at(0), 'incrby n 0', 'hincrby h f 0')).toBe(`:${total} :${total}`);
});

it('transfers between accounts keep their sum, also beside native writes', async () => {
  const accounts = Array.from({ length: 8 }, (_, n) => `account${n}`);
  const account = (n: number): string => accounts[n % accounts.length] as string;
  const audit = callRequest(
    0,
    accounts.map((key) => `incrby ${key} 0`),
  );
  const sumOf = (outcome: string): number =>
    outcome.split(' ').reduce((sum, reply) => sum + Number(reply.slice(1)), 0);
  const transfer = (n: number): Request =>
    callRequest(0, [`decrby ${account(n)} ${n}`, `incrby ${account(3 * n + 1)} ${n}`]);
  const [, mixed] = await Promise.all([
    repeat(at(0), (n) => [transfer(n)]),
    repeat(at(1), (n) => [transfer(n), { id: 0, opcode: OP_INCR, key: account(n) }, audit]),
  ]);
  // Only the auditing session deposits, one unit before each audit.
  const sums = mixed.filter((_, n) => n % 3 === 2).map(sumOf);
  expect(sums).toEqual(sums.map((_, n) => n + 1));
});

it('native reads never see part of an MSET', async () => {
  const keys = Array.from({ length: 20 }, (_, n) => `part${n}`);
  const mset = (n: number) => callRequest(0, [`mset ${keys.map((k) => `${k} ${n}`).join(' ')}`]);
  await at(0).request(mset(0));
  const firstAndLast = Array.from({ length: 10 }, () => [get(0, 'part0'), get(0, 'part19')]).flat();
  const [, reads] = await Promise.all([
    repeat(at(0), (n) => [mset(n)]),
    repeat(at(1), () => firstAndLast),
  ]);
  // The keys are written in order, so within a section the last would be behind the first.
  const values = reads.map(Number);
  expect(values.filter((value, n) => !(value >= (values[n - 1] ?? 0)))).toEqual([]);
});

it('the strong keyspace refuses calls', async () => {
  const request = { ...callRequest(1, ['set strong 1']), namespace: NAMESPACE_STRONG };
  expect(outcomeOf(await at(0).request(request))).toBe('BAD_NAMESPACE');
  expect(await sendCall(at(0), 'exists strong')).toBe(':0');
});

it('a register of siblings can be deleted by a call, but not read, changed or moved', async () => {
  const client = connect(server.url);
  await client.putSibling('cart', 'a', '');
  for (const command of ['get cart', 'append cart x', 'sadd cart x', 'rename cart other'])
    expect(await sendCall(at(0), command)).toMatch(/^-WRONGTYPE/);
  expect((await client.getSiblings('cart')).values).toEqual(['a']);
  expect(await sendCall(at(0), 'del cart', 'sadd cart x')).toBe(':1 :1');
  await expect(client.putSibling('cart', 'b', '')).rejects.toMatchObject({
    name: 'WrongTypeError',
  });
  await client.close();
});

describe('the typed methods of the client', () => {
  let cache: Client;
  beforeAll(() => {
    cache = connect(server.url);
    return () => cache.close();
  });

  it('work on hashes', async () => {
    const { hashes } = cache;
    expect(await hashes.getAll('user')).toEqual({});
    expect(await hashes.set('user', { name: 'Ada', visits: 1 })).toBe(2);
    expect(await hashes.set('user', new Map([['__proto__', 'x']]))).toBe(1);
    expect(await hashes.incr('user', 'visits')).toBe(2);
    expect(await hashes.get('user', 'age')).toBeUndefined();
    expect(await hashes.getMany('user', ['age', 'name'])).toEqual([undefined, 'Ada']);
    expect(await hashes.remove('user', ['__proto__', 'age'])).toBe(1);
    expect(await hashes.getAll('user')).toEqual({ name: 'Ada', visits: '2' });
    expect([await hashes.has('user', 'name'), await hashes.size('user')]).toEqual([true, 2]);
  });

  it('work on sets, and scan large collections', async () => {
    const { sets, hashes } = cache;
    const members = Array.from({ length: 1500 }, (_, n) => `member ${n}`).sort();
    expect(await sets.add('many', members)).toBe(members.length);
    await hashes.set('fields', new Map(members.map((member) => [member, member])));
    const [scanned, values]: [string[], string[]] = [[], []];
    for await (const member of sets.scan('many')) scanned.push(member);
    for await (const [field, value] of hashes.scan('fields')) values.push(`${field}=${value}`);
    expect(scanned.sort()).toEqual(members);
    expect(values.sort()).toEqual(members.map((member) => `${member}=${member}`).sort());
    expect(await sets.remove('many', members.slice(1))).toBe(members.length - 1);
    expect(await sets.getAll('many')).toEqual(['member 0']);
    expect([await sets.has('many', 'member 1'), await sets.size('many')]).toEqual([false, 1]);
  });

  it('work on sorted sets', async () => {
    const { sortedSets: sorted } = cache;
    const namesOf = (found: ScoredMember[]): string => found.map(({ member }) => member).join('');
    expect(await sorted.set('scores', { a: 1, b: 2, c: Infinity, d: -1e21 })).toBe(4);
    expect(await sorted.incr('scores', 'b', 0.5)).toBe(2.5);
    expect(await sorted.score('scores', 'c')).toBe(Infinity);
    expect(await sorted.rank('scores', 'b', { reverse: true })).toBe(1);
    expect(await sorted.rank('scores', 'x')).toBeUndefined();
    expect(await sorted.range('scores', 1, 1)).toEqual([{ member: 'a', score: 1 }]);
    expect(namesOf(await sorted.range('scores', 0, -1, { reverse: true }))).toBe('cbad');
    expect(namesOf(await sorted.rangeByScore('scores', -Infinity, 1))).toBe('da');
    const top = await sorted.rangeByScore('scores', 0, Infinity, { reverse: true, limit: 2 });
    expect(namesOf(top)).toBe('cb');
    expect(await sorted.removeByScore('scores', 1, 3)).toBe(2);
    expect([await sorted.remove('scores', 'c'), await sorted.size('scores')]).toEqual([1, 1]);
  });

  it('work on lists', async () => {
    const { lists } = cache;
    expect(await lists.pop('list')).toBeUndefined();
    expect(await lists.push('list', ['c', 'd', 'e', 'f'])).toBe(4);
    expect(await lists.unshift('list', ['a', 'b'])).toBe(6);
    expect(await lists.push('list', [])).toBe(6);
    expect([await lists.shift('list'), await lists.pop('list')]).toEqual(['a', 'f']);
    await lists.set('list', -1, 7);
    await lists.trim('list', 1, -1);
    expect(await lists.range('list')).toEqual(['c', 'd', '7']);
    expect([await lists.get('list', 0), await lists.get('list', 3)]).toEqual(['c', undefined]);
  });

  describe('as an element', () => {
    // A number is boxed, because an element that is a number is read as text.
    testValueProperties(() => ({
      set: (key, value) =>
        cache.hashes.set('values', {
          [key]: typeof value === 'number' || typeof value === 'bigint' ? { boxed: value } : value,
        }),
      get: async (key) => {
        const value = await cache.hashes.get<{ boxed?: unknown } | null>('values', key);
        return value?.boxed ?? value;
      },
    }));
  });

  it('hold values of the serializer, and leave strings to Redis clients', async () => {
    const { lists, sets, sortedSets } = cache;
    const values = [{ at: new Date(0) }, null, [1, 2], new Map([[1, 2]]), Buffer.from('é'), 'é'];
    await lists.push('mixed', values);
    expect(await lists.range('mixed')).toEqual(values);
    expect(await cache.call('LINDEX', 'mixed', -1)).toBe('é');
    await sets.add('objects', { id: 1 });
    expect([await sets.has('objects', { id: 1 }), await sets.has('objects', '1')]).toEqual([
      true,
      false,
    ]);
    await sortedSets.incr('ranked', { id: 1 }, 2);
    expect(await sortedSets.range('ranked')).toEqual([{ member: { id: 1 }, score: 2 }]);

    const json = cache.withSerializer<{ id: number }>('json');
    await json.lists.push('mixed', { id: 7 });
    expect((await json.lists.pop('mixed'))?.id).toBe(7);
    const element = await cache.call('LINDEX', 'mixed', 0);
    const error = await json.lists.shift('mixed').catch((error) => error);
    expect([error.code, error.outcome, error.element]).toEqual([
      'SERIALIZER_MISMATCH',
      'unknown',
      element,
    ]);
  });

  it("return another client's binary element as it is", async () => {
    const bytes = Buffer.of(0xff, 0, 0xfe);
    await cache.call('RPUSH', 'binary', bytes);
    await cache.call('SADD', 'binaries', bytes);
    expect(await cache.lists.pop('binary')).toEqual(bytes);
    expect(await cache.sets.remove('binaries', await cache.sets.getAll('binaries'))).toBe(1);
  });

  it("set an expiry with a write, by default the namespace's", async () => {
    const hoursOf = async (key: string) => Math.round(((await cache.ttl(key)) ?? 0) / 3_600_000);
    const carts = cache.namespace('cart', { ttl: '5h' });
    const writes = [
      [() => cache.hashes.set('cart:1', { tea: 1 }, { ttl: '2h' }), 2],
      [() => cache.hashes.incr('cart:1', 'tea'), 2],
      [() => carts.hashes.get('1', 'tea'), 2],
      [() => carts.hashes.incr('1', 'tea'), 5],
      [() => carts.hashes.remove('1', 'cups', { expiresAt: Date.now() + 3_600_000 }), 1],
      [() => carts.hashes.incr('1', 'tea', 1, { ttl: 'never' }), Infinity],
    ] as const;
    for (const [write, hours] of writes) {
      await write();
      expect(await hoursOf('cart:1')).toBe(hours);
    }
  });

  it('run in a multi as one step', async () => {
    const others = [connect(server.url), connect(server.url)];
    const move = (client: Client) =>
      client.multi(({ hashes, incr }) => [
        hashes.incr('{m}a', 'n', -1, { ttl: '1h' }),
        incr('{m}b'),
      ]);
    const results = await Promise.all(
      others.flatMap((client) => Array.from({ length: 200 }, () => move(client))),
    );
    await Promise.all(others.map((client) => client.close()));
    expect(results.filter(([taken, given]) => taken !== -given)).toEqual([]);
    const [all, none, isDeleted]: [Record<string, string>, number, boolean] = await cache.multi(
      ({ hashes, sets, del }) => [hashes.getAll('{m}a'), sets.add('{m}c', []), del('{m}a')],
    );
    expect([all, none, isDeleted]).toEqual([{ n: '-400' }, 0, true]);

    const failing = cache.multi(({ sets }) => [
      sets.add('{m}b', 'x', { ttl: '1h' }),
      sets.add('{m}c', 'x'),
    ]);
    await expect(failing).rejects.toMatchObject({ prefix: 'WRONGTYPE' });
    const spread = cache.multi(({ del }) => [del('{m}c'), del('other')]);
    await expect(spread).rejects.toMatchObject({ code: 'CROSS_SLOT' });
    expect(await cache.sets.size('{m}c')).toBe(1);
  });

  it("give a new counter in a multi its namespace's TTL, and keep that of an old one", async () => {
    const counts = cache.namespace('counts', { ttl: '1h' });
    await counts.set('{n}old', '5', { ttl: 'never' });
    expect(await counts.multi(({ incr }) => [incr('{n}new', 2), incr('{n}old')])).toEqual([2, 6]);
    expect(await counts.ttl('{n}new')).toBeLessThanOrEqual(3_600_000);
    expect([await counts.ttl('{n}old'), await counts.incr('{n}new')]).toEqual([Infinity, 3]);
  });

  it('type a number as the text that it is read as', async () => {
    await cache.lists.push('numbers', [1, 2]);
    const named = await cache.lists.shift<number>('numbers');
    expectTypeOf(named).toEqualTypeOf<string | undefined>();
    // @ts-expect-error The type of the variable must not decide that of the element.
    const inferred: number | undefined = await cache.namespace<number>('none').lists.pop('none');
    expect([named, inferred]).toEqual(['1', undefined]);
  });

  it('wait for elements in order, until a timeout, an abort or the close', async () => {
    const worker = connect(server.url);
    const stop = new AbortController();
    const shift = (signal?: AbortSignal) => worker.lists.shift('jobs', { wait: Infinity, signal });
    const [first, aborted, second, last] = [shift(), shift(stop.signal), shift(), shift()];
    const called = worker.call('BLPOP', 'none', 'called', 0);
    expect(await worker.lists.shift('jobs', { wait: 20 })).toBeUndefined();
    expect(await worker.call('BLPOP', 'jobs', 0.02)).toBeNull();
    stop.abort(new Error('stop'));
    await expect(aborted).rejects.toThrow('stop');
    await cache.lists.push('jobs', [null, { id: 2 }]);
    expect([await first, await second]).toEqual([null, { id: 2 }]);
    await cache.lists.push('called', 'mail');
    expect(await called).toEqual(['called', 'mail']);
    const closed = expect(last).rejects.toMatchObject({ code: 'CLOSED' });
    await Promise.all([worker.close(), closed]);
  });

  it('drop no element when a pop is aborted on its way', async () => {
    await cache.lists.push('kept', ['a', 'b', 'c']);
    const stop = new AbortController();
    const { signal } = stop;
    const pops = [
      cache.lists.shift('kept', { signal }),
      cache.lists.shift('kept', { signal, wait: '1m' }),
    ];
    stop.abort(new Error('stop'));
    expect(await Promise.all(pops)).toEqual(['a', 'b']);
    await expect(cache.lists.shift('kept', { signal })).rejects.toThrow('stop');
    expect(await cache.lists.range('kept')).toEqual(['c']);
  });

  it('reject bad input, and change nothing', async () => {
    await cache.set('text', 'x');
    await expect(cache.sets.add('text', 'a')).rejects.toMatchObject({ prefix: 'WRONGTYPE' });
    const invalid = [
      () => cache.hashes.set('bad', 'ab' as never),
      () => cache.hashes.set('bad', ['ab'] as never),
      () => cache.hashes.set('bad', { a: { nested() {} } }),
      () => cache.lists.push('bad', undefined as never),
      () => cache.sets.add('bad', 'a', { ttl: 0 }),
      () => cache.sets.add('', 'a'),
      () => cache.sets.add('', []),
      () => cache.sets.add('bad', 'a', { wait: 5 } as never),
      () => cache.lists.pop('bad', { wait: 'soon' }),
      () => cache.multi(({ sets }) => [sets.add('bad', 'a'), sets.add('bad', undefined)]),
      () => cache.multi(({ sets, lists }) => [sets.add('bad', 'a'), lists.pop('bad', { wait: 1 })]),
      () => cache.multi((async ({ sets }: Multi) => [await sets.add('bad', 'a')]) as never),
      () => cache.multi(({ sets }) => [sets.add('bad', 'a'), cache.sets.size('bad')]),
      // Bytes are an iterable of numbers, so this compiles.
      () => cache.hashes.getMany('bad', Buffer.from('ab')),
    ];
    for (const call of invalid) await expect(call()).rejects.toThrow(InvalidArgumentError);
    expect(await cache.call('EXISTS', 'bad')).toBe(0);
  });
});
