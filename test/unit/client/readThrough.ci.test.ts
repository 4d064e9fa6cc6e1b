/**
 * What the model of `getOrSet` (`test/model/getOrSet.test.ts`) leaves out: outages, refusals, round
 * trips and exact times. It runs against the core. Watches get no response, so waiters poll.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomBytes } from 'node:crypto';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import type {
  BatchLoader,
  GetOrSetOptions,
  LoadContext,
  Loader,
  Ttl,
} from '../../../src/client/index.js';
import { isWatch } from '../../../src/protocol/commands.js';
import { STATUS } from '../../../src/protocol/status.js';
import {
  OP_FILL,
  OP_GET,
  OP_HELLO,
  OP_LEASE,
  OP_SYNC_EVICTIONS,
  REQUEST_OPCODE_AT,
  TYPE_TAGGED,
} from '../../../src/protocol/wire.js';
import { ALL_PERMISSIONS, CLIENT_PERMISSIONS, MIB, Rig, START_MS } from '../../support/rig.js';
import { FakeEnvironment, type FakeSocket, requestsIn, track } from './support/fakeEnvironment.js';

const KEY = 'user:7';
const FAILURE = new Error('the database is down');

/** Clients of one node. */
class Fleet {
  readonly env = new FakeEnvironment();
  readonly rig = new Rig({ memoryBytes: 8 * MIB, maxValueBytes: 1024 });
  /** While set, the node executes no requests. */
  isDown = false;
  /** The opcodes of each frame that the node has executed. */
  readonly frames: number[][] = [];
  readonly #clients = new Map<FakeSocket, { client: Client; responses: Uint8Array[] }>();
  readonly #byName = new Map<string, Client>();
  #accepted = 0;

  constructor() {
    this.env.nowMs = START_MS;
    // The tokens of tags must differ.
    Object.assign(this.env.runtime.random, { bytes: randomBytes });
    this.rig.permissions = CLIENT_PERMISSIONS;
  }

  connect(): Client {
    const name = `client-${this.env.sockets.length}`;
    const client = this.env.connect({ name });
    this.#byName.set(name, client);
    this.#accept();
    return client;
  }

  /** A client opens further connections for watches and renewals. Its HELLO has its name. */
  #accept(): boolean {
    const opened = this.env.sockets.slice(this.#accepted);
    this.#accepted += opened.length;
    for (const socket of opened) {
      socket.handshake();
      const [hello] = requestsIn(socket.frames[0] as Uint8Array);
      const client = this.#byName.get(hello?.key ?? '');
      if (client !== undefined) this.#clients.set(socket, { client, responses: [] });
    }
    return opened.length > 0;
  }

  /** Executes requests until the clients send no more. */
  async settle(): Promise<void> {
    for (let isBusy = true; isBusy; ) {
      await this.env.tick();
      if (this.isDown) return;
      this.rig.nowMs = this.env.nowMs;
      isBusy = this.#accept();
      for (const [socket, { responses }] of this.#clients) {
        for (const frame of socket.frames.splice(0)) {
          const opcode = frame[REQUEST_OPCODE_AT] as number;
          if (opcode === OP_HELLO || isWatch(opcode)) continue;
          if (opcode === OP_SYNC_EVICTIONS) {
            // It is a service of the host, and this node evicts nothing.
            socket.respond({ id: requestsIn(frame)[0]?.id ?? 0, opcode, status: STATUS.OK });
            isBusy = true;
            continue;
          }
          this.frames.push(requestsIn(frame).map(({ opcode }) => opcode));
          for (const { bytes } of this.rig.send(frame)) responses.push(Uint8Array.from(bytes));
        }
        isBusy ||= responses.length > 0;
        for (const bytes of responses.splice(0)) socket.events.onMessage(bytes);
      }
    }
  }

  /** Stops the requests of `client` for good, as if its process had died. */
  kill(client: Client): void {
    for (const [name, other] of this.#byName) if (other === client) this.#byName.delete(name);
    for (const [socket, entry] of this.#clients)
      if (entry.client === client) this.#clients.delete(socket);
  }

  async wait(seconds: number): Promise<void> {
    await this.settle();
    for (let n = 0; n < seconds; n++) await this.env.advance(1000).then(() => this.settle());
  }

  /** Starts a call whose loader the test ends. */
  async start(options?: GetOrSetOptions, client = this.connect()) {
    const loader = { calls: 0, resolve(_value: unknown): void {}, reject(_error: Error): void {} };
    const signals: AbortSignal[] = [];
    const contexts: LoadContext[] = [];
    const load: Loader = (context) =>
      new Promise((resolve, reject) => {
        contexts.push(context);
        signals.push(context.signal);
        Object.assign(loader, { calls: loader.calls + 1, resolve, reject });
      });
    const result = track(client.getOrSet(KEY, load, options));
    await this.settle();
    const end = (outcome: unknown): Promise<void> => {
      if (outcome instanceof Error) loader.reject(outcome);
      else loader.resolve(outcome);
      return this.settle();
    };
    return { client, loader, signals, contexts, result, end };
  }
}

const DELETES: readonly (readonly [string, (client: Client) => Promise<unknown>])[] = [
  ['del', (client) => client.del(KEY)],
  ['del of the same bytes', (client) => client.del(Buffer.from(KEY))],
  ['delWithMeta', (client) => client.delWithMeta(KEY)],
  ['delMany', (client) => client.delMany(['other', KEY])],
  ['clear', (client) => client.clear()],
];

describe('after a miss', () => {
  async function afterMiss() {
    const fleet = new Fleet();
    const client = fleet.connect();
    const framesOf = async (key: string): Promise<number[][]> => {
      fleet.frames.length = 0;
      const result = track(client.getOrSet(key, () => key));
      await fleet.settle();
      expect(result.value).toBe(key);
      return [...fleet.frames];
    };
    expect(await framesOf('first')).toEqual([[OP_GET], [OP_LEASE], [OP_FILL]]);
    return { fleet, client, framesOf };
  }

  test('the next takes two round trips', async () => {
    const { framesOf } = await afterMiss();
    expect(await framesOf('second')).toEqual([[OP_GET, OP_LEASE], [OP_FILL]]);
  });

  test('concurrent calls for a key send one read, and ask for one lease', async () => {
    const { client, framesOf } = await afterMiss();
    for (const _ of [1, 2]) void client.getOrSet('second', () => 'second');
    expect(await framesOf('second')).toEqual([[OP_GET, OP_LEASE], [OP_FILL]]);
  });

  test('concurrent hits share a read, unless it has been sent or a write follows it', async () => {
    const { fleet, client } = await afterMiss();
    await resultOf(fleet, client.set(KEY, { n: 1 }));
    fleet.frames.length = 0;
    const read = () => client.getOrSet(KEY, () => ({ n: 0 }));
    const reads = [read(), read()];
    await fleet.env.tick();
    reads.push(read());
    void client.set(KEY, { n: 2 });
    const values = await resultOf(fleet, Promise.all([...reads, read()]));
    expect(values.map(({ n }) => n)).toEqual([1, 1, 1, 2]);
    expect(values[0]).not.toBe(values[1]);
    expect(fleet.frames.flat().filter((opcode) => opcode === OP_GET)).toHaveLength(3);
  });

  test('calls that begin during a load share one read, after it', async () => {
    const fleet = new Fleet();
    const { client, end } = await fleet.start();
    fleet.frames.length = 0;
    const later = [await fleet.start({}, client), await fleet.start({}, client)];
    await end('old');
    expect(later.map(({ result }) => result.value)).toEqual(['old', 'old']);
    expect(fleet.frames).toEqual([[OP_FILL], [OP_GET]]);
  });

  test("a call that has waited runs its loader in its caller's async context", async () => {
    const { fleet, client } = await afterMiss();
    const storage = new AsyncLocalStorage<string>();
    onTestFinished(() => storage.disable());
    const one: Loader<string | undefined> = ({ skip }) => {
      skip();
      return storage.getStore();
    };
    const many: BatchLoader<string, string | undefined> = (_, { entry }) => {
      entry(KEY).skip();
      return { [KEY]: storage.getStore() };
    };
    const names = ['a', 'b', 'c', 'd', 'e'];
    const calls = names.map((name, n) =>
      storage.run<Promise<unknown>>(name, () =>
        n % 2 === 0 ? client.getOrSet(KEY, one) : client.getOrSetMany([KEY], many),
      ),
    );
    const all = track(Promise.all(calls));
    // The loader of a batch that has waited begins in a later tick.
    for (const _ of names) await fleet.settle();
    expect(all.value?.flat()).toEqual(names);
  });

  test('a hit takes one, and soon only one request again', async () => {
    const { framesOf } = await afterMiss();
    for (let n = 0; n < 9; n++) expect(await framesOf('first')).toEqual([[OP_GET, OP_LEASE]]);
    expect(await framesOf('first')).toEqual([[OP_GET]]);
  });

  /** Executes a read and its early lease apart, as two nodes might. */
  async function between(change: (rig: Rig) => unknown, isLeaseFirst: boolean) {
    const { fleet, client } = await afterMiss();
    const { rig } = fleet;
    rig.set(KEY, 'old');
    const send = rig.send.bind(rig);
    vi.spyOn(rig, 'send').mockImplementationOnce((frame) => {
      const bytes = frame as Uint8Array;
      const size = Buffer.from(bytes).readUInt32LE(0);
      const requests = [bytes.subarray(0, size), bytes.subarray(size)];
      if (isLeaseFirst) requests.reverse();
      const first = send(requests[0] as Uint8Array);
      change(rig);
      return [...first, ...send(requests[1] as Uint8Array)];
    });
    const result = track(client.getOrSet(KEY, () => 'new'));
    await fleet.settle();
    return { fleet, value: result.value };
  }

  test('a value that only the lease has seen is not served', async () => {
    expect((await between((rig) => rig.delete(KEY), true)).value).toBe('new');
  });

  test('a lease that a hit has made needless is released', async () => {
    const { fleet } = await between((rig) => rig.delete(KEY), false);
    expect((await fleet.start()).loader.calls).toBe(1);
  });

  test('a call on a closing client leaves no rejection unhandled', async () => {
    const { fleet, client } = await afterMiss();
    await fleet.start({}, client);
    void client.close({ drainMs: 0 });
    // The node has yet to confirm the release of the lease, so the connection is still open.
    fleet.isDown = true;
    await fleet.env.advance(0);
    await fleet.settle();
    const unhandled = vi.fn();
    process.on('unhandledRejection', unhandled);
    onTestFinished(() => void process.off('unhandledRejection', unhandled));
    const result = track(client.getOrSet('second', () => 'loaded'));
    await new Promise(setImmediate);
    fleet.isDown = false;
    await fleet.settle();
    expect([result.value, unhandled.mock.calls]).toEqual(['loaded', []]);
  });
});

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
    { hardTimeout: 0 },
    { hardTimeout: '30d' },
    { retryDelay: -1 },
    { ttl: 1, softTimeout: '1s' },
    { ttl: 1, staleIfError: 5, softTimeout: 0 },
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

  test('is loaded by a later caller once a hung loader has reached its hardTimeout', async () => {
    const fleet = new Fleet();
    const hung = await fleet.start({ hardTimeout: '3s' });
    const joined = track(hung.client.getOrSet(KEY, () => 'new'));
    await fleet.wait(2);
    expect([joined.state, hung.signals[0]?.aborted]).toEqual(['pending', false]);
    await fleet.wait(1);
    expect(hung.result.error).toMatchObject({ code: 'TIMEOUT' });
    expect(hung.signals[0]?.reason).toBe(hung.result.error);
    await hung.end('late');
    expect([joined.value, fleet.rig.get(KEY)]).toEqual(['new', 'new']);
  });

  test('is loaded by a caller that began along with one whose hardTimeout is shorter', async () => {
    const fleet = new Fleet();
    const client = fleet.connect();
    const hung = track(client.getOrSet(KEY, () => new Promise(() => {}), { hardTimeout: '1s' }));
    const patient = track(client.getOrSet(KEY, () => 'new'));
    await fleet.wait(1);
    expect([hung.error, patient.value]).toMatchObject([{ code: 'TIMEOUT' }, 'new']);
  });

  test('is loaded once more for all later callers if it was not stored', async () => {
    const fleet = new Fleet();
    const { client, end } = await fleet.start();
    const later = [await fleet.start({}, client), await fleet.start({}, client)];
    await end(undefined);
    await later[0]?.end(undefined);
    expect(later.map(({ loader }) => loader.calls)).toEqual([1, 0]);
    expect(later.map(({ result }) => result.state)).toEqual(['fulfilled', 'fulfilled']);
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
  test.each(DELETES)('%s by another client voids the result', async (_, change) => {
    const fleet = new Fleet();
    const { result, end } = await fleet.start();
    void change(fleet.connect());
    await fleet.settle();
    await end('old');
    expect([result.value, fleet.rig.get(KEY)]).toEqual(['old', undefined]);
  });

  test('the clear of its namespace voids the result', async () => {
    const fleet = new Fleet();
    const { end } = await fleet.start();
    await resultOf(fleet, fleet.connect().namespace('user').clear());
    await end('old');
    expect(fleet.rig.get(KEY)).toBeUndefined();
  });

  test.each([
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
    for (const hardTimeout of ['2s', '1m', '1m', '1m'])
      calls.push(await fleet.start({ hardTimeout }));
    const loads = [];
    for (let second = 0; second < 5; second++) {
      loads.push(calls.filter(({ loader }) => loader.calls > 0).length);
      if (second === 3) await calls[1]?.end(FAILURE);
      await fleet.wait(1);
    }
    expect(loads).toEqual([1, 1, 2, 2, 4]);
    await calls[0]?.end('late');
    expect([calls[0]?.result.state, fleet.rig.get(KEY)]).toEqual(['rejected', undefined]);
  });

  // SandeepVashishtha/Eventra#19040
  test.each([[[]], [['t']]])('a load may outlast its leaseTime (tags %j)', async (tags) => {
    const fleet = new Fleet();
    const options = { leaseTime: '2s', tags };
    const [first, second] = [await fleet.start(options), await fleet.start(options)];
    const third = await fleet.start(options, first.client);
    await fleet.wait(7);
    await first.end('slow');
    await fleet.wait(1);
    expect([second.result.value, third.result.value]).toEqual(['slow', 'slow']);
    expect([second.loader.calls, third.loader.calls]).toEqual([0, 0]);
  });

  test('one takes over when the lease of a dead process ends', async () => {
    const fleet = new Fleet();
    const [first, second] = [await fleet.start({ leaseTime: '3s' }), await fleet.start()];
    fleet.kill(first.client);
    await fleet.wait(2);
    expect(second.loader.calls).toBe(0);
    await fleet.wait(1);
    expect(second.loader.calls).toBe(1);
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

  test('none waits for a lease that came too late for a short hardTimeout', async () => {
    const fleet = new Fleet();
    const send = fleet.rig.send.bind(fleet.rig);
    vi.spyOn(fleet.rig, 'send').mockImplementationOnce((frame) => {
      fleet.isDown = true;
      return send(frame);
    });
    const hasty = await fleet.start({ hardTimeout: 400 });
    await fleet.env.advance(200);
    await hasty.end('unstored');
    expect(hasty.result.value).toBe('unstored');
    fleet.isDown = false;
    await fleet.settle();
    expect(fleet.frames.flat()).toContain(OP_LEASE);
    expect((await fleet.start()).loader.calls).toBe(1);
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

  test('a waiter outlasts a slow failover while reads are served', async () => {
    const fleet = new Fleet();
    const [first, second] = [await fleet.start({ leaseTime: '1m' }), await fleet.start()];
    fleet.rig.store.rejectWrites(STATUS.UNAVAILABLE);
    await fleet.wait(30);
    fleet.rig.store.rejectWrites(STATUS.OK);
    await first.end('first');
    await fleet.wait(2);
    expect([second.result.value, second.loader.calls]).toEqual(['first', 0]);
  });

  test.each([{}, { tags: ['t'] }])('without a master, each caller loads: %j', async (options) => {
    const fleet = new Fleet();
    const [holder, waiter] = [await fleet.start(options), await fleet.start(options)];
    fleet.rig.store.setLease(0, 0);
    const late = await fleet.start(options);
    await late.end('late');
    expect(late.result.value).toBe('late');
    await holder.end('first');
    // The waiter has to outlast a failover, which can take well over the usual three seconds.
    await fleet.wait(6);
    expect([holder.result.value, waiter.loader.calls]).toEqual(['first', 0]);
    await fleet.wait(1);
    expect(waiter.loader.calls).toBe(1);
  });

  test('without a master, a stale value is refreshed for its caller', async () => {
    const fleet = new Fleet();
    const options = { ttl: '1s', staleIfError: '1m', tags: ['t'] };
    await (await fleet.start(options)).end('old');
    await fleet.wait(2);
    fleet.rig.store.setLease(0, 0);
    const { result, end } = await fleet.start(options);
    await end('new');
    await fleet.wait(1);
    expect(result.value).toBe('new');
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

  test.each([
    ['may not read', 'FORBIDDEN', (rig: Rig) => Object.assign(rig, { permissions: 0 })],
    ['may not write', 'FORBIDDEN', (rig: Rig) => Object.assign(rig, { permissions: 1 })],
    [
      'finds a collection',
      'WRONG_TYPE',
      (rig: Rig) => {
        rig.permissions = ALL_PERMISSIONS;
        rig.set(KEY, 'x', { encoding: 0x20 });
      },
    ],
  ])('a client that %s is refused with %s', async (_, code, prepare) => {
    const fleet = new Fleet();
    prepare(fleet.rig);
    const { result, loader } = await fleet.start();
    expect([result.error, loader.calls]).toMatchObject([{ code }, 0]);
  });

  test('a value that cannot be stored is returned and reported', async () => {
    const fleet = new Fleet();
    const { result, end } = await fleet.start();
    await end('v'.repeat(2000));
    expect(result.state).toBe('fulfilled');
    const event = { type: 'storeFailed', key: KEY, error: { code: 'TOO_LARGE' } };
    expect(fleet.env.events.at(-1)).toMatchObject(event);
  });
});

// ZiggyCreatures/FusionCache#625 and #535
describe.each([
  ...DELETES.slice(0, 1),
  ['clear', (client: Client) => client.clear()],
  ['set', (client: Client) => client.set(KEY, 'new', { tags: ['t'] })],
  ['invalidateTags', (client: Client) => client.invalidateTags(['t'])],
] as const)('a call that begins after %s gets the new value', (_, change) => {
  const OPTIONS = { ttl: '1s', staleIfError: '1m', tags: ['t'] };

  async function changeAndRead(fleet: Fleet, reader: Client, writer = fleet.connect()) {
    const changed = track(change(writer));
    await fleet.settle();
    expect(changed.state).toBe('fulfilled');
    const late = track(reader.getOrSet(KEY, () => 'new', OPTIONS));
    await fleet.settle();
    return late;
  }

  describe.each(['load', 'refresh'])('during a %s', (kind) => {
    async function begin() {
      const fleet = new Fleet();
      if (kind === 'refresh') {
        await (await fleet.start(OPTIONS)).end('stale');
        await fleet.wait(2);
      }
      return { fleet, ...(await fleet.start(OPTIONS)) };
    }

    test.each(['the same', 'another'])('that hangs, if %s client wrote', async (writer) => {
      const { fleet, client, end, result } = await begin();
      const late = await changeAndRead(fleet, client, writer === 'another' ? undefined : client);
      await fleet.wait(2);
      expect(late.value).toBe('new');
      await end('old');
      expect(result.value).toBe('old');
    });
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

  test.each([
    ['release 0.2.0 has loaded, with its stale period in the TTL', 10_000, 1],
    ['set has written with a TTL that is shorter', 6000, 0],
    ['set has written with a TTL that is longer', 60_000, 0],
  ])('is told from a fresh one that %s', async (_, ttl, loads) => {
    const fleet = new Fleet();
    await resultOf(fleet, fleet.connect().set(KEY, 'old', { ttl }));
    await fleet.wait(1);
    expect((await fleet.start(OPTIONS)).loader.calls).toBe(0);
    await fleet.wait(ttl / 1000 - 6);
    const { result, loader } = await fleet.start(OPTIONS);
    expect([result.value, loader.calls]).toEqual(['old', loads]);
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

  test.each([3, 7])('is served for retryDelay after a failed refresh (%d s old)', async (age) => {
    const fleet = await storedAgo(age);
    const options = { ...OPTIONS, leaseTime: '1m', retryDelay: '2s' };
    await (await fleet.start(options)).end(FAILURE);
    await fleet.wait(1);
    const { result, loader } = await fleet.start(options);
    expect([result.value, loader.calls]).toEqual(['old', 0]);
    await fleet.wait(1);
    expect((await fleet.start(options)).loader.calls).toBe(1);
  });

  test('is refreshed once by a load that outlasts its leaseTime', async () => {
    const fleet = await storedAgo(3);
    const first = await fleet.start(OPTIONS);
    await fleet.wait(3);
    expect((await fleet.start(OPTIONS)).loader.calls).toBe(0);
    await first.end('new');
    expect(fleet.rig.get(KEY)).toBe('new');
  });

  test('is served to every caller after softTimeout, while one load goes on', async () => {
    const fleet = await storedAgo(7);
    const options = { ...OPTIONS, softTimeout: '1s' };
    const first = await fleet.start(options);
    const calls = [first, await fleet.start(options, first.client), await fleet.start(options)];
    expect(calls.map(({ result }) => result.state)).toEqual(['pending', 'pending', 'pending']);
    await fleet.wait(1);
    calls.push(await fleet.start(options, first.client));
    await fleet.wait(1);
    expect(calls.map(({ result }) => result.value)).toEqual(['old', 'old', 'old', 'old']);
    expect(calls.map(({ loader }) => loader.calls)).toEqual([1, 0, 0, 0]);
    await first.end('new');
    expect([fleet.rig.get(KEY), first.signals[0]?.aborted]).toEqual(['new', false]);
  });

  test('is not served after softTimeout if it was deleted', async () => {
    const fleet = await storedAgo(7);
    const { result, end } = await fleet.start({ ...OPTIONS, softTimeout: '1s' });
    fleet.rig.delete(KEY);
    await fleet.wait(2);
    await end('loaded');
    expect(result.value).toBe('loaded');
  });

  test('is served after hardTimeout, which aborts the load', async () => {
    const fleet = await storedAgo(7);
    const { result, signals } = await fleet.start({ ...OPTIONS, hardTimeout: '1s' });
    await fleet.wait(1);
    expect([result.value, signals[0]?.aborted]).toEqual(['old', true]);
  });

  test('is served if its background refresh is refused, which is reported', async () => {
    const fleet = await storedAgo(3);
    fleet.rig.permissions = 1;
    expect((await fleet.start(OPTIONS)).result.value).toBe('old');
    const event = { type: 'storeFailed', error: { code: 'FORBIDDEN' } };
    expect(fleet.env.events.at(-1)).toMatchObject(event);
  });

  describe.each([3, 7])('that expires during its refresh (%d s old)', (age) => {
    const options = { ...OPTIONS, tags: ['t'] };

    async function expire(meanwhile?: (client: Client) => Promise<unknown>) {
      const fleet = new Fleet();
      await (await fleet.start(options)).end('old');
      await fleet.wait(age);
      const { end } = await fleet.start(options);
      await fleet.wait(9 - age);
      await fleet.env.advance(500);
      void meanwhile?.(fleet.connect());
      await fleet.settle();
      await fleet.env.advance(300);
      await fleet.wait(5);
      return { fleet, end };
    }

    async function read(fleet: Fleet): Promise<unknown> {
      const value = track(fleet.connect().get(KEY));
      await fleet.settle();
      return value.value;
    }

    test('is replaced by that load, for which later callers wait', async () => {
      const { fleet, end } = await expire();
      const later = await fleet.start(options);
      await end('new');
      await fleet.wait(1);
      expect([later.result.value, later.loader.calls]).toEqual(['new', 0]);
    });

    test.each([undefined, FAILURE])('leaves no lease if the load ends with %s', async (outcome) => {
      const { fleet, end } = await expire();
      await end(outcome);
      expect((await fleet.start(options)).loader.calls).toBe(1);
    });

    test.each<[string, (client: Client) => Promise<unknown>, string | undefined]>([
      ['del', (client) => client.del(KEY), undefined],
      ['set', (client) => client.set(KEY, 'set'), 'set'],
      ['invalidateTags', (client) => client.invalidateTags(['t']), undefined],
    ])('is not replaced after %s, before or after the expiry', async (_, change, value) => {
      const [before, after] = [await expire(change), await expire()];
      void change(after.fleet.connect());
      for (const { fleet, end } of [before, after]) {
        await fleet.settle();
        await end('late');
        expect(await read(fleet)).toBe(value);
      }
    });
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
    const first = await fleet.start({ ...OPTIONS, retryDelay: 0 });
    await first.end(FAILURE);
    const second = await fleet.start(OPTIONS);
    await fleet.wait(3);
    await second.end(FAILURE);
    expect([first.result.value, second.result.error]).toEqual(['old', FAILURE]);
  });
});

/** Settles the fleet, and returns the result of `call`. */
async function resultOf<T>(fleet: Fleet, call: Promise<T>): Promise<T> {
  const result = track(call);
  await fleet.settle();
  expect(result.state).not.toBe('pending');
  return call;
}

describe('the loader', () => {
  test('gives the same value on a miss as on a hit', async () => {
    const fleet = new Fleet();
    const client = fleet.connect();
    const load = () => ({ link: new URL('http://a/'), zero: -0 });
    const read = () => resultOf(fleet, client.getOrSet(KEY, load));
    expect([await read(), await read()]).toStrictEqual(
      Array(2).fill({ link: 'http://a/', zero: 0 }),
    );
  });

  test('costs no signal, and no timer of its own, if it succeeds', async () => {
    const fleet = new Fleet();
    const client = fleet.connect();
    const load = (key: string) =>
      resultOf(
        fleet,
        client.getOrSet(key, () => key),
      );
    await load('first');
    const { timers } = fleet.env.runtime;
    const spies = [vi.spyOn(timers, 'after'), vi.spyOn(timers, 'every')];
    spies.push(vi.spyOn(globalThis, 'AbortController') as never);
    onTestFinished(() => void vi.restoreAllMocks());
    expect([await load('second'), await load('second')]).toEqual(['second', 'second']);
    expect(spies.map(({ mock }) => mock.calls.length)).toEqual([0, 0, 0]);
  });

  test.each<[Ttl | Date, number | undefined]>([
    ['30s', 35_000],
    [new Date(START_MS + 2000), 7000],
    ['never', undefined],
  ])('sets the TTL %s, to which the stale period is added', async (ttl, ttlMs) => {
    const fleet = new Fleet();
    const { contexts, end } = await fleet.start({ ttl: '1h', staleIfError: '5s' });
    contexts[0]?.setTtl(ttl);
    await end(null);
    expect(fleet.rig.meta(KEY).ttlMs).toBe(ttlMs);
  });

  test.each<[string, (context: LoadContext) => void]>([
    ['skips', ({ skip }) => skip()],
    ['sets a TTL of 0', ({ setTtl }) => setTtl(0)],
  ])('that %s stores nothing, and leaves no stale value', async (_, decide) => {
    const fleet = new Fleet();
    const options = { ttl: '1s', staleIfError: '1m' };
    await (await fleet.start(options)).end('old');
    await fleet.wait(2);
    for (const value of ['refreshed', 'missed']) {
      const { contexts, end, result } = await fleet.start(options);
      decide(contexts[0] as LoadContext);
      await end(value);
      expect([result.value, fleet.rig.get(KEY)]).toEqual([value, undefined]);
    }
  });

  test.each<(context: LoadContext) => void>([
    ({ setTtl }) => setTtl('soon'),
    ({ addTags }) => addTags('tag' as never),
    ({ addTags }) => addTags([undefined as never]),
  ])('fails with an invalid decision: %s', async (decide) => {
    const fleet = new Fleet();
    const read = resultOf(fleet, fleet.connect().getOrSet(KEY, decide));
    await expect(read).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  });

  test('of each caller runs at once after two have skipped', async () => {
    const fleet = new Fleet();
    const client = fleet.connect();
    const calls = [];
    for (let n = 0; n < 5; n++) calls.push(await fleet.start({}, client));
    for (const { contexts, end } of calls.slice(0, 2)) {
      contexts[0]?.skip();
      await end('private');
    }
    expect(calls.map(({ loader }) => loader.calls)).toEqual([1, 1, 1, 1, 1]);
  });

  test('has half of the hardTimeout if the node hangs', async () => {
    const fleet = new Fleet();
    const client = fleet.connect();
    fleet.isDown = true;
    const result = track(client.getOrSet(KEY, () => 'loaded', { hardTimeout: '2s' }));
    await fleet.env.advance(1500);
    expect(result.value).toBe('loaded');
  });

  test('replaces a malformed entry', async () => {
    const fleet = new Fleet();
    fleet.rig.set(KEY, 'x', { encoding: TYPE_TAGGED });
    await (await fleet.start()).end('new');
    expect(fleet.rig.get(KEY)).toBe('new');
  });

  describe.each(['has a token', 'has none'])('adds a tag that %s', (state) => {
    async function load(meanwhile: (client: Client) => Promise<unknown>) {
      const fleet = new Fleet();
      const other = fleet.connect();
      if (state === 'has a token') await resultOf(fleet, other.snapshotTags(['t']));
      await fleet.wait(1);
      const { contexts, end } = await fleet.start();
      await resultOf(fleet, meanwhile(other));
      await fleet.wait(1);
      contexts[0]?.addTags(['t']);
      await end('old');
      return { fleet, other, read: () => resultOf(fleet, other.get(KEY)) };
    }

    test('which a later invalidation reaches', async () => {
      const { fleet, other, read } = await load((client) => client.snapshotTags(['t']));
      expect(await read()).toBe('old');
      await resultOf(fleet, other.invalidateTags(['t']));
      expect(await read()).toBeUndefined();
    });

    test.each<[string, (client: Client) => Promise<unknown>]>([
      ['invalidated', (client) => client.invalidateTags(['t'])],
      ['deleted by its key', (client) => client.del('orlop:tag:t')],
      [
        'invalidated and used again',
        (client) => client.invalidateTags(['t']).then(() => client.snapshotTags(['t'])),
      ],
    ])('which was %s during the load', async (_, meanwhile) => {
      const { fleet, other, read } = await load(meanwhile);
      expect(await read()).toBeUndefined();
      // No time passes, so only a token from before the load lets this one be stored.
      await resultOf(fleet, other.invalidateTags(['t']));
      const { contexts, end } = await fleet.start();
      contexts[0]?.addTags(['t']);
      await end('new');
      expect(await read()).toBe('new');
    });
  });
});

describe('getOrSetMany', () => {
  const loaderOf = (prefix: string) =>
    vi.fn((keys: string[]) => new Map(keys.map((key) => [key, prefix + key])));

  test('loads the missing and the stale keys in one call', async () => {
    const fleet = new Fleet();
    const client = fleet.connect();
    const options = { ttl: '1m', staleWhileRevalidate: '1m' };
    await resultOf(
      fleet,
      client.getOrSet('stale', () => 'cached', options),
    );
    await fleet.wait(61);
    void client.set('fresh', 'cached');
    const load = loaderOf('new ');
    const keys = ['a', 'fresh', 'stale', 'b', 'a'];
    const values = await resultOf(fleet, client.getOrSetMany(keys, load, options));
    expect(values).toEqual(['new a', 'cached', 'cached', 'new b', 'new a']);
    expect(load.mock.calls.map(([given]) => given)).toEqual([['a', 'b', 'stale']]);
    expect(fleet.rig.get('stale')).toBe('new stale');
    expect(client.stats).toMatchObject({ hits: 1, misses: 4, stale: 1, loads: 2 });
  });

  test('lets the loader leave out keys, and decide for each', async () => {
    const fleet = new Fleet();
    const rows = fleet.connect().namespace('row', { ttl: '1m' });
    const read = rows.getOrSetMany([1, 2, 3, 4], (_, { entry }) => {
      entry(2).setTtl('5s');
      entry(3).skip();
      return { 1: 'one', 2: 'two', 3: 'three', 9: 'not asked for' };
    });
    expect(await resultOf(fleet, read)).toEqual(['one', 'two', 'three', undefined]);
    const ttls = fleet.rig.scan().map((key) => [key, fleet.rig.meta(key).ttlMs]);
    expect(Object.fromEntries(ttls)).toEqual({ 'row:1': 60_000, 'row:2': 5000 });
  });

  test.each([
    ['stores', 'theirs', [['a']], 'theirs'],
    ['fails', FAILURE, [['a'], [KEY]], `own ${KEY}`],
  ])('waits for a key whose loader elsewhere %s', async (_, outcome, calls, value) => {
    const fleet = new Fleet();
    const holder = await fleet.start();
    const load = loaderOf('own ');
    const result = track(fleet.connect().getOrSetMany([KEY, 'a'], load));
    await fleet.settle();
    expect([result.state, fleet.rig.get('a')]).toEqual(['pending', 'own a']);
    await holder.end(outcome);
    await fleet.wait(2);
    expect(result.value).toEqual([value, 'own a']);
    expect(load.mock.calls.map(([given]) => given)).toEqual(calls);
  });

  test.each<[string, BatchLoader<string>]>([
    ['the database is down', () => Promise.reject(FAILURE)],
    ['must return a Map or an object', (keys) => keys as never],
    ['one of the keys that the loader was given', (_, { entry }) => entry('c') as never],
  ])('releases all leases if the loader fails: %s', async (message, load) => {
    const fleet = new Fleet();
    const client = fleet.connect();
    await expect(resultOf(fleet, client.getOrSetMany(['a', 'b'], load))).rejects.toThrow(message);
    const next = fleet.connect().getOrSetMany(['a', 'b'], loaderOf(''));
    expect([await resultOf(fleet, next), client.stats.loadErrors]).toEqual([['a', 'b'], 1]);
  });

  test("resolves two batches whose loaders need each other's keys", async () => {
    const fleet = new Fleet();
    const read = (client: Client, keys: string[], needed: string) =>
      client.getOrSetMany(keys, async () => {
        await new Promise<void>((resolve) => fleet.env.timers.after(1000, resolve));
        return { [keys[1] as string]: await client.getOrSet(needed, () => needed) };
      });
    const results = [
      read(fleet.connect(), ['a', 'b'], 'c'),
      read(fleet.connect(), ['c', 'd'], 'a'),
    ];
    const both = track(Promise.all(results));
    await fleet.wait(4);
    expect(both.value?.map((values) => values[1])).toEqual(['c', 'a']);
  });

  test('aborts the signal of a loader that hangs', async () => {
    const fleet = new Fleet();
    let seen: AbortSignal | undefined;
    const load: BatchLoader = (_, { signal }) => new Promise(() => (seen = signal));
    const result = track(fleet.connect().getOrSetMany(['a', 'b'], load, { hardTimeout: '1s' }));
    await fleet.wait(1);
    expect([result.error, seen?.aborted]).toMatchObject([{ code: 'TIMEOUT' }, true]);
  });

  test('calls no loader for no keys, and refuses too many', async () => {
    const [client, load] = [new Fleet().connect(), loaderOf('')];
    expect(await client.getOrSetMany([], load)).toEqual([]);
    await expect(client.getOrSetMany(Array(10_001).fill('k'), load)).rejects.toThrow('at most');
    expect(load).not.toHaveBeenCalled();
  });
});
