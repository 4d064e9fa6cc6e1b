/** `getOrSet` against the core, with a manual clock. Watches never connect, so waiters poll. */
import { describe, expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import type { GetOrSetOptions } from '../../../src/client/getOrSetOptions.js';
import { OP_HELLO, REQUEST_OPCODE_AT } from '../../../src/protocol/wire.js';
import { CLIENT_PERMISSIONS, MIB, Rig, START_MS } from '../../support/rig.js';
import { FakeEnvironment, type FakeSocket, track } from './support/fakeEnvironment.js';

const KEY = 'user:7';
const FAILURE = new Error('the database is down');

/** Clients of one node. */
class Fleet {
  readonly env = new FakeEnvironment();
  readonly rig = new Rig({ memoryBytes: 8 * MIB, maxValueBytes: 1024 });
  /** While set, the node executes no requests. */
  isDown = false;
  readonly #sockets: FakeSocket[] = [];

  constructor() {
    this.env.nowMs = START_MS;
    this.rig.permissions = CLIENT_PERMISSIONS;
  }

  connect(): Client {
    const client = this.env.connectAndHandshake();
    this.#sockets.push(this.env.socket);
    return client;
  }

  /** Executes requests until the clients send no more. */
  async settle(): Promise<void> {
    for (let isBusy = true; isBusy; ) {
      await this.env.tick();
      if (this.isDown) return;
      this.rig.nowMs = this.env.nowMs;
      isBusy = this.#sockets.some(({ frames }) => frames.length > 0);
      for (const socket of this.#sockets) {
        for (const frame of socket.frames.splice(0)) {
          if (frame[REQUEST_OPCODE_AT] === OP_HELLO) continue;
          for (const { bytes } of this.rig.send(frame)) socket.events.onMessage(bytes);
        }
      }
    }
  }

  async wait(seconds: number): Promise<void> {
    await this.settle();
    for (let n = 0; n < seconds; n++) await this.env.advance(1000).then(() => this.settle());
  }

  /** Starts a call whose loader the test ends. */
  async start(options?: GetOrSetOptions, client = this.connect()) {
    const loader = { calls: 0, resolve(_value: unknown): void {}, reject(_error: Error): void {} };
    const load = (): Promise<unknown> =>
      new Promise((resolve, reject) => {
        Object.assign(loader, { calls: loader.calls + 1, resolve, reject });
      });
    const result = track(client.getOrSet(KEY, load, options));
    await this.settle();
    const end = (outcome: unknown): Promise<void> => {
      if (outcome instanceof Error) loader.reject(outcome);
      else loader.resolve(outcome);
      return this.settle();
    };
    return { client, loader, result, end };
  }
}

const DELETES: readonly (readonly [string, (client: Client) => Promise<unknown>])[] = [
  ['del', (client) => client.del(KEY)],
  ['del of the same bytes', (client) => client.del(Buffer.from(KEY))],
  ['delWithMeta', (client) => client.delWithMeta(KEY)],
  ['delMany', (client) => client.delMany(['other', KEY])],
  ['clear', (client) => client.clear()],
];

describe('on one client, a value', () => {
  test.each(DELETES)('is reloaded after %s, and only the new load is stored', async (_, change) => {
    const fleet = new Fleet();
    const { client, result: old, end } = await fleet.start();
    void change(client);
    const read = track(client.getOrSet(KEY, async () => 'new'));
    const joined = track(client.getOrSet(KEY, async () => 'newer'));
    await fleet.settle();
    await end('old');
    expect([old.value, read.value, joined.value]).toEqual(['old', 'new', 'new']);
    expect(fleet.rig.get(KEY)).toBe('new');
  });

  test.each([
    ['set', (client: Client) => client.set(KEY, 'set')],
    ['setMany', (client: Client) => client.setMany([[KEY, 'set']])],
  ])('is the value that %s stored during the load', async (_, change) => {
    const fleet = new Fleet();
    const { client, end } = await fleet.start();
    void change(client);
    const read = track(client.getOrSet(KEY, async () => 'new'));
    await end('old');
    expect([read.value, fleet.rig.get(KEY)]).toEqual(['set', 'set']);
  });

  test('is loaded once for all callers, despite writes to other keys', async () => {
    const fleet = new Fleet();
    const { client, end } = await fleet.start();
    void client.del('other');
    void client.delMany([Uint8Array.of(0xff)]);
    const joined = track(client.getOrSet(KEY, async () => 'new'));
    await end('old');
    expect([joined.value, fleet.rig.get(KEY)]).toEqual(['old', 'old']);
    await Promise.all([client.close(), fleet.settle()]);
    expect(fleet.env.keepsProcessAlive).toBe(false);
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

  test.each<object>([
    { ttl: 0 },
    { ttl: 'soon' },
    { expiresAt: Number.NaN },
    { leaseTime: 0 },
    { leaseTime: '2h' },
    { leaseTime: 'never' },
    { ttl: 1, staleIfError: -1 },
    { ttl: 1, staleWhileRevalidate: true },
    { ttl: 1, jitter: 1.5 },
    { jitter: 0.1 },
    { ttl: 'never', staleWhileRevalidate: '1s' },
    { stale: 1 },
  ])('is not loaded with the invalid options %j', async (options) => {
    const { result, loader } = await new Fleet().start(options);
    expect([result.error, loader.calls]).toMatchObject([{ code: 'INVALID_ARGUMENT' }, 0]);
  });

  test('is returned without waiting long for the write', async () => {
    const fleet = new Fleet();
    const { loader, result } = await fleet.start();
    loader.resolve('old');
    await fleet.env.advance(250);
    expect(result.value).toBe('old');
  });

  test('is loaded by a later caller once a hung loader has used its lease time', async () => {
    const fleet = new Fleet();
    const hung = await fleet.start({ leaseTime: '3s' });
    const joined = track(hung.client.getOrSet(KEY, () => 'new'));
    await fleet.wait(2);
    expect(joined.state).toBe('pending');
    await fleet.wait(1);
    expect([hung.result.value, joined.value, fleet.rig.get(KEY)]).toEqual(['new', 'new', 'new']);
  });

  test('is loaded by a third caller if the second loader hangs too', async () => {
    const fleet = new Fleet();
    const hung = await fleet.start({ leaseTime: '1s' });
    const joined = track(hung.client.getOrSet(KEY, () => 'new'));
    const second = await fleet.start({ leaseTime: '1s' }, hung.client);
    await fleet.wait(2);
    expect([second.loader.calls, joined.value, fleet.rig.get(KEY)]).toEqual([1, 'new', 'new']);
  });

  test.each([
    [0, 10_000],
    [0.5, 9000],
  ])('has its ttl shortened by the jitter (random fraction %d)', async (fraction, ttlMs) => {
    const fleet = new Fleet();
    fleet.env.fraction = fraction;
    await (await fleet.start({ ttl: '10s', jitter: 0.2 })).end('v');
    expect(fleet.rig.meta(KEY).ttlMs).toBe(ttlMs);
  });
});

describe('among several clients', () => {
  test('the others get the value of the first', async () => {
    const fleet = new Fleet();
    const [first, second] = [await fleet.start(), await fleet.start()];
    await first.end({ n: 1 });
    await fleet.wait(1);
    expect([second.result.value, second.loader.calls]).toEqual([{ n: 1 }, 0]);
  });

  test.each(DELETES)('%s by another client voids the result', async (_, change) => {
    const fleet = new Fleet();
    const { result, end } = await fleet.start();
    void change(fleet.connect());
    await fleet.settle();
    await end('old');
    expect([result.value, fleet.rig.get(KEY)]).toEqual(['old', undefined]);
  });

  test.each([
    ['throws', FAILURE, 'rejected'],
    ['finds nothing', undefined, 'fulfilled'],
    ['returns a value that is refused', Symbol(), 'rejected'],
    ['returns a value that is too large', 'v'.repeat(2000), 'fulfilled'],
  ])('a loader that %s releases its lease', async (_, outcome, state) => {
    const fleet = new Fleet();
    const first = await fleet.start();
    await first.end(outcome);
    await (await fleet.start()).end('new');
    expect([first.result.state, fleet.rig.get(KEY)]).toEqual([state, 'new']);
  });

  test('one takes over from a hung loader, and none waits for a third', async () => {
    const fleet = new Fleet();
    const calls = [];
    for (let n = 0; n < 4; n++) calls.push(await fleet.start({ leaseTime: '2s' }));
    const loads = [];
    for (let second = 0; second < 5; second++) {
      loads.push(calls.filter(({ loader }) => loader.calls > 0).length);
      await fleet.wait(1);
    }
    expect(loads).toEqual([1, 1, 2, 2, 4]);
    await calls[0]?.end('late');
    expect([calls[0]?.result.value, fleet.rig.get(KEY)]).toEqual(['late', undefined]);
  });

  test('a slow node still gets all fills, for which other clients wait', async () => {
    const fleet = new Fleet();
    const { client, end } = await fleet.start();
    let finish = (_value: string): void => {};
    void client.getOrSet('other', () => new Promise((resolve) => (finish = resolve)));
    await fleet.settle();
    fleet.isDown = true;
    finish('first');
    await fleet.wait(1);
    await end('second');
    fleet.isDown = false;
    await fleet.settle();
    expect([fleet.rig.get('other'), fleet.rig.get(KEY)]).toEqual(['first', 'second']);
  });

  test('a waiter outlasts a failover', async () => {
    const fleet = new Fleet();
    const [first, second] = [await fleet.start(), await fleet.start({ timeoutMs: 500 })];
    fleet.isDown = true;
    await fleet.wait(2);
    fleet.isDown = false;
    await first.end('first');
    await fleet.wait(2);
    expect([second.result.value, second.loader.calls]).toEqual(['first', 0]);
  });

  test.each([
    ['4s', 4],
    ['1h', 10],
  ])('in an outage, a waiter for a lease of %s loads after %d s', async (leaseTime, seconds) => {
    const fleet = new Fleet();
    await fleet.start({ leaseTime });
    const { loader } = await fleet.start({ timeoutMs: 500 });
    fleet.isDown = true;
    await fleet.wait(seconds - 1);
    expect(loader.calls).toBe(0);
    await fleet.wait(2);
    expect(loader.calls).toBe(1);
  });

  test('a client that may not write loads for itself', async () => {
    const fleet = new Fleet();
    fleet.rig.permissions = 1;
    const { result, end } = await fleet.start();
    await end('own');
    expect([result.value, fleet.rig.get(KEY)]).toEqual(['own', undefined]);
  });
});

describe('a stale value', () => {
  const OPTIONS = { ttl: '2s', staleWhileRevalidate: '4s', staleIfError: '8s', leaseTime: '2s' };

  async function storedAgo(seconds: number): Promise<Fleet> {
    const fleet = new Fleet();
    await (await fleet.start(OPTIONS)).end('old');
    await fleet.wait(seconds);
    return fleet;
  }

  test('is not refreshed within its ttl', async () => {
    const { result, loader } = await (await storedAgo(2)).start(OPTIONS);
    expect([result.value, loader.calls]).toEqual(['old', 0]);
  });

  test('is returned at once while one client refreshes it', async () => {
    const fleet = await storedAgo(3);
    const [first, second] = [await fleet.start(OPTIONS), await fleet.start(OPTIONS)];
    expect([first.result.value, second.result.value]).toEqual(['old', 'old']);
    expect([first.loader.calls, second.loader.calls]).toEqual([1, 0]);
    await first.end('new');
    expect([fleet.rig.get(KEY), fleet.rig.meta(KEY).ttlMs]).toEqual(['new', 10_000]);
    expect(fleet.rig.scan()).toEqual([KEY]);
  });

  test('is refreshed again only after the lease time if the refresh fails', async () => {
    const fleet = await storedAgo(3);
    await (await fleet.start(OPTIONS)).end(FAILURE);
    expect((await fleet.start(OPTIONS)).loader.calls).toBe(0);
    await fleet.wait(2);
    expect((await fleet.start(OPTIONS)).loader.calls).toBe(1);
  });

  test.each([3, 7])('does not return by a refresh after a delete (%d s old)', async (seconds) => {
    const fleet = await storedAgo(seconds);
    const { end } = await fleet.start(OPTIONS);
    fleet.rig.delete(KEY);
    await end('late');
    expect(fleet.rig.get(KEY)).toBeUndefined();
  });

  test('is deleted if the refresh finds nothing', async () => {
    const fleet = await storedAgo(3);
    await (await fleet.start(OPTIONS)).end(undefined);
    expect(fleet.rig.get(KEY)).toBeUndefined();
  });

  test('is replaced before it is returned after staleWhileRevalidate, by one client', async () => {
    const fleet = await storedAgo(7);
    const [first, second] = [await fleet.start(OPTIONS), await fleet.start(OPTIONS)];
    await first.end('new');
    await fleet.wait(1);
    expect([first.result.value, second.result.value]).toEqual(['new', 'new']);
    expect(second.loader.calls).toBe(0);
  });

  test('is returned if the loader fails, until staleIfError has passed', async () => {
    const fleet = await storedAgo(7);
    const first = await fleet.start(OPTIONS);
    await first.end(FAILURE);
    const second = await fleet.start(OPTIONS);
    await fleet.wait(3);
    await second.end(FAILURE);
    expect([first.result.value, second.result.error]).toEqual(['old', FAILURE]);
  });
});
