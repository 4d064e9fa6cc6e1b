/** Every protocol behaves alike, and reads what the others wrote, on one secured cluster. */

import { Redis } from 'ioredis';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import type { TypedValue } from '../../../src/protocol/typedValue.js';
import { plainValue } from '../../support/respClient.js';
import { replayLine, seed } from '../../support/seed.js';
import { bySet } from '../../support/sets.js';
import { waitFor } from '../../support/waitFor.js';
import { keyOf, untilLogged } from '../support/security.js';
import type { TestServer } from '../support/server.js';
import type {
  Call,
  Consistency,
  Outcome,
  ProtocolAdapter,
  ProtocolClient,
  Target,
} from './adapter.js';
import { ADAPTERS } from './adapters.js';
import { connectResp, respAdapter } from './respAdapter.js';
import { restAdapter } from './restAdapter.js';
import { MAX_VALUE_BYTES, PASSWORD, SecureCluster } from './secureCluster.js';

const text = (data: string): TypedValue => ({ encoding: 'text', data: Buffer.from(data) });
const bytes = (length: number): TypedValue => ({
  encoding: 'bytes',
  data: Buffer.alloc(length, 7),
});
const get = (key: string): Call => ({ kind: 'get', key });
const set = (key: string, value = text('v')): Call => ({ kind: 'set', key, value });
const remove = (key: string): Call => ({ kind: 'delete', key });
const statuses = (outcomes: Outcome[]): string[] => outcomes.map(({ status }) => status);
const range = (length: number): number[] => Array.from({ length }, (_, n) => n);

function describeValue(value: TypedValue | undefined): string | undefined {
  return value && `${value.encoding} ${value.typeName} ${Buffer.from(value.data).toString('hex')}`;
}

const VALUES: readonly TypedValue[] = [
  { encoding: 'bytes', data: Uint8Array.from(range(256)) },
  bytes(0),
  text('Grüße, 世界 🌍'),
  text(''),
  { encoding: 'msgpack', data: Uint8Array.of(0x81, 0xa1, 0x61, 0x01) },
  { encoding: 'json', data: Buffer.from('{"a":[1,null,"é"]}') },
  { encoding: 'protobuf', typeName: 'shop.v1.Cart', data: Uint8Array.of(0x08, 0x96, 0x01) },
  { encoding: 'protobuf', typeName: 'google.protobuf.Empty', data: new Uint8Array(0) },
  { encoding: 'custom', typeName: 'cbor', data: Uint8Array.of(0xff, 0) },
];

const WITH_RESP = [...ADAPTERS, respAdapter];
const cluster = new SecureCluster();
const clients: ProtocolClient[] = [];

/** Each protocol has its own node by default, so that values also cross nodes. */
async function open(
  adapter: ProtocolAdapter,
  login: string | Partial<Target> = 'app',
  node = WITH_RESP.indexOf(adapter),
): Promise<ProtocolClient> {
  const given = typeof login === 'string' ? { credentials: { token: keyOf(login) } } : login;
  const client = await adapter.connect({ ...cluster.target(adapter, node), ...given });
  clients.push(client);
  return client;
}

/** The status of a call at `all`, or `closed` if the transport fails. */
async function statusOf(client: ProtocolClient | Promise<ProtocolClient>, call: Call) {
  try {
    return (await (await client).call(call, 'all')).status;
  } catch {
    return 'closed';
  }
}

beforeAll(async () => {
  await cluster.start();
  // Writes at `all` are refused until the links for replication are up.
  const writes = range(32).map((n) => set(`settled:${n}`));
  for (const node of range(3)) {
    const client = await open(ADAPTERS[0] as ProtocolAdapter, 'app', node);
    const distinct = async () => [...new Set(statuses(await client.batch(writes, 'all')))];
    await waitFor(async () => expect(await distinct()).toEqual(['OK']));
  }
});

afterAll(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await cluster.stop();
});

describe('MONITOR', () => {
  it('shows ioredis the requests of every protocol and node, each once', async () => {
    const { host, port, tls } = cluster.target(respAdapter, 1);
    const options = { host, port, tls: { ...tls }, password: keyOf('root'), lazyConnect: true };
    const monitor = await new Redis(options).monitor();
    onTestFinished(() => monitor.disconnect());
    const seen: string[] = [];
    monitor.on('monitor', (_time, args: string[], source, database) =>
      seen.push(`${source.split(':')[0]} ${database} ${args.join(' ')}`),
    );
    const login = { credentials: { token: keyOf('app') }, database: 2 };
    const senders = await Promise.all(WITH_RESP.map((adapter) => open(adapter, login)));
    // A poll of a starved node can time out, which loses its requests.
    let round = 0;
    await waitFor(async () => {
      const prefix = `live${round++}:`;
      for (const [n, sender] of senders.entries()) await sender.call(set(prefix + n));
      await expect
        .poll(() => seen.filter((line) => line.includes(prefix)).sort(), { timeout: 5000 })
        .toEqual(senders.map((_, n) => `127.0.0.1 2 set ${prefix}${n} v`));
    });
    expect(seen.join()).not.toContain(keyOf('app'));
  });

  it('ends when its user loses the permission', async () => {
    const credentials = { token: keyOf('observer') };
    const client = await connectResp({ ...cluster.target(respAdapter, 0), credentials });
    onTestFinished(() => client.close());
    expect(await client.call('MONITOR')).toBe('OK');
    cluster.writeUsers({ observer: ['reader'] });
    let { raw } = await client.read();
    while (raw.startsWith('+')) ({ raw } = await client.read());
    expect(raw).toMatch(/^-NOPERM/);
    await expect.poll(() => client.socket.readable).toBe(false);
  });
});

describe.each(WITH_RESP)('$name', (adapter) => {
  /** RESP has no versions, encodings or initial counts, and Redis' rules for invalid requests. */
  const isResp = adapter === respAdapter;
  const exceptResp = (title: string, test: () => Promise<void>) => isResp || it(title, test);
  const own = (name: string): string => `${adapter.name}/${name}`;
  let client: ProtocolClient;
  const call = (one: Call): Promise<Outcome> => client.call(one, 'all');
  const status = async (one: Call): Promise<string> => (await call(one)).status;
  beforeAll(async () => {
    client = await open(adapter);
  });

  if (adapter !== restAdapter) {
    it('is listed among the connections, with its protocol and user', async () => {
      await (await open(adapter, 'viewer', 1)).call(get('listed'), 'one');
      const path = '/v1/diagnostics/clients?scope=node';
      const [node] = JSON.parse(await cluster.fetch(cluster.servers[1] as TestServer, path)).nodes;
      const protocol = adapter.port === 'main' ? 'websocket' : adapter.port;
      const entry = { protocol, kind: 'client', user: 'viewer', address: '127.0.0.1' };
      expect(node.clients).toContainEqual(expect.objectContaining(entry));
      expect(node.peer_links).toBeGreaterThan(0);
    });
  }

  it.each(['one', 'quorum', 'all'] as const)('sets, gets and deletes at %s', async (level) => {
    const key = own(`${level} ?#%é`);
    expect((await client.call(get(key), level)).status).toBe('NOT_FOUND');
    expect((await client.call(set(key), level)).status).toBe('OK');
    expect(describeValue((await call(get(key))).value)).toBe(describeValue(text('v')));
    expect((await client.call(get(key), level)).status).toBe('OK');
    expect((await client.call(remove(key), level)).status).toBe('OK');
    expect(await status(get(key))).toBe('NOT_FOUND');
    expect((await client.call(remove(key), level)).status).toBe('NOT_FOUND');
  });

  exceptResp('applies conditions, with versions above 2^53', async () => {
    const key = own('conditions');
    expect(await status({ ...set(key), ifPresent: true })).toBe('NOT_FOUND');
    const { version = 0n } = await call({ ...set(key), ifAbsent: true });
    expect(version).toBeGreaterThan(2n ** 53n);
    expect(await status({ ...set(key), ifAbsent: true })).toBe('EXISTS');
    // As doubles, these would all be equal to the version.
    for (const ifVersion of [version + 1n, version - 1n]) {
      expect(await status({ ...set(key), ifVersion })).toBe('VERSION_MISMATCH');
      expect(await status({ ...remove(key), ifVersion })).toBe('VERSION_MISMATCH');
    }
    expect(await status({ ...set(key), ifVersion: 2n ** 64n - 1n })).toBe('VERSION_MISMATCH');
    const { version: next = 0n } = await call({ ...set(key), ifVersion: version });
    expect(next).toBeGreaterThan(version);
    expect(await status({ ...remove(key), ifVersion: next })).toBe('OK');
  });

  it('writes only if absent or present, and counts', async () => {
    const key = own('plain');
    expect(await status({ ...set(key), ifPresent: true })).toBe('NOT_FOUND');
    expect(await status({ ...set(key, text(`${2n ** 63n - 3n}`)), ifAbsent: true })).toBe('OK');
    expect(await status({ ...set(key), ifAbsent: true })).toBe('EXISTS');
    expect((await call({ kind: 'increment', key, delta: 2n })).counter).toBe(2n ** 63n - 1n);
    expect(await status({ kind: 'increment', key })).toBe('OVERFLOW');
    expect(await status({ ...set(key), ifPresent: true })).toBe('OK');
    expect(await status({ kind: 'increment', key })).toBe('NOT_A_NUMBER');
  });

  it('sets, keeps, changes and removes a TTL', async () => {
    const key = own('ttl');
    const hourMs = 3_600_000;
    const hoursLeft = async (): Promise<number | undefined> => {
      const { ttlMs } = await call(get(key));
      return ttlMs && Math.round(ttlMs / hourMs);
    };
    await call({ ...set(key), ttlMs: 2 * hourMs });
    expect(await hoursLeft()).toBe(2);
    expect(await status({ ...set(key), keepTtl: true })).toBe('OK');
    expect(await hoursLeft()).toBe(2);
    // More than 32 bits of milliseconds.
    expect(await status({ kind: 'touch', key, ttlMs: 2000 * hourMs })).toBe('OK');
    expect(await hoursLeft()).toBe(2000);
    expect(await status({ kind: 'touch', key })).toBe('OK');
    expect(await hoursLeft()).toBeUndefined();
    await call({ kind: 'touch', key, ttlMs: 1 });
    await expect.poll(() => status(get(key))).toBe('NOT_FOUND');
    expect(await status({ kind: 'touch', key, ttlMs: hourMs })).toBe('NOT_FOUND');
  });

  exceptResp('counts exactly over the signed 64-bit range', async () => {
    const key = own('counter');
    const increment = { kind: 'increment', key } as const;
    const max = 2n ** 63n - 1n;
    expect(await status({ ...increment, ifPresent: true })).toBe('NOT_FOUND');
    expect((await call({ ...increment, initial: max - 1n })).counter).toBe(max);
    expect(await status(increment)).toBe('OVERFLOW');
    expect((await call({ ...increment, delta: 0n })).counter).toBe(max);
    expect((await call({ ...increment, delta: -max - 1n })).counter).toBe(-1n);
    await call(set(key));
    expect(await status(increment)).toBe('NOT_A_NUMBER');
  });

  it('runs batches across nodes, with a result for each entry in order', async () => {
    const keys = range(64).map((n) => own(`batch:${n}`));
    const written = keys.filter((_, n) => n % 3 > 0);
    const expected = keys.map((key) => (written.includes(key) ? 'OK' : 'NOT_FOUND'));
    const writes = await client.batch(
      written.map((key) => set(key, text(key))),
      'all',
    );
    const reads = await client.batch(keys.map(get), 'quorum');
    expect(statuses(reads)).toEqual(expected);
    const hits = reads.filter(({ value }) => value !== undefined);
    expect(hits.map(({ value }) => describeValue(value))).toEqual(
      written.map(text).map(describeValue),
    );
    expect(hits.map(({ version }) => version)).toEqual(writes.map(({ version }) => version));
    expect(statuses(await client.batch(keys.map(remove), 'all'))).toEqual(expected);
  });

  it('keeps the order of a batch on each key, also if it is forwarded', async () => {
    const keys = range(12).map((n) => own(`order:${n}`));
    const rounds = range(5).flatMap((round) => keys.map((key) => set(key, text(`${round}`))));
    expect(new Set(statuses(await client.batch(rounds, 'quorum')))).toEqual(new Set(['OK']));
    const values = (await client.batch(keys.map(get), 'all')).map(({ value }) => value);
    expect(values.map(describeValue)).toEqual(keys.map(() => describeValue(text('4'))));
  });

  it('refuses a value above the limit, which fails alone in a batch', async () => {
    const key = own('large');
    const [largest, tooLarge] = [bytes(MAX_VALUE_BYTES), bytes(MAX_VALUE_BYTES + 1)];
    expect(await status(set(key, tooLarge))).toBe('TOO_LARGE');
    const batch = [set(key, largest), set(key, tooLarge), { ...set(key), ifAbsent: true }];
    expect(statuses(await client.batch(batch, 'all'))).toEqual(['OK', 'TOO_LARGE', 'EXISTS']);
    expect((await call(get(key))).value?.data.length).toBe(MAX_VALUE_BYTES);
  });

  exceptResp('refuses invalid requests', async () => {
    expect(await status(set(''))).toBe('BAD_REQUEST');
    expect(await status({ ...set(own('bad')), ttlMs: 1000, keepTtl: true })).toBe('BAD_REQUEST');
  });

  it('scans the whole cluster in pages', async () => {
    const keys = range(40).map((n) => own(`scan:${n}`));
    await client.batch(
      keys.map((key) => set(key)),
      'all',
    );
    const scanned = await client.scan(own('scan:'), 7);
    expect([scanned.status, scanned.keys.sort()]).toEqual(['OK', keys.sort()]);
  });

  exceptResp('writes every encoding so that each protocol reads it', async () => {
    const keys = VALUES.map((_, n) => own(`value:${n}`));
    const written: Outcome[] = [];
    for (const [n, key] of keys.entries()) written.push(await call(set(key, VALUES[n])));
    const expected = VALUES.map((value, n) => [describeValue(value), written[n]?.version]);
    const seen = ({ value, version }: Outcome) => [describeValue(value), version];
    for (const other of ADAPTERS) {
      const reader = await open(other, 'viewer');
      const single = await Promise.all(keys.map((key) => reader.call(get(key))));
      expect(single.map(seen), other.name).toEqual(expected);
      expect((await reader.batch(keys.map(get))).map(seen), other.name).toEqual(expected);
    }
    await client.batch(
      keys.map((key, n) => set(`${key}/batch`, VALUES[n])),
      'all',
    );
    const reader = await open(ADAPTERS[0] as ProtocolAdapter, 'viewer');
    const batched = await reader.batch(keys.map((key) => get(`${key}/batch`)));
    expect(batched.map(({ value }) => describeValue(value))).toEqual(VALUES.map(describeValue));
  });

  it('requires valid credentials and TLS', async () => {
    const wrong = [{ token: 'wrong' }, { user: 'unknown', password: PASSWORD }, undefined];
    for (const credentials of wrong) {
      const refused = await open(adapter, { credentials });
      expect(await statusOf(refused, get('k'))).toBe('UNAUTHENTICATED');
    }
    const anonymous = await open(adapter, {});
    expect(statuses(await anonymous.batch([get('k')]))).toEqual(['UNAUTHENTICATED']);
    expect((await anonymous.scan('', 10)).status).toBe('UNAUTHENTICATED');
    const plain = open(adapter, { credentials: { token: keyOf('app') }, tls: undefined });
    expect(await statusOf(plain, get('k'))).toBe('closed');
  });

  it('identifies a user by password or by certificate', async () => {
    const byPassword = { credentials: { user: 'viewer', password: PASSWORD } };
    for (const login of [byPassword, { tls: await cluster.certificateOf('viewer') }]) {
      const viewer = await open(adapter, login, 0);
      expect(await statusOf(viewer, get('settled:0'))).toBe('OK');
      expect(await statusOf(viewer, set('settled:0'))).toBe('FORBIDDEN');
    }
  });

  it('limits a role to its prefixes, for each entry of a batch and in scans', async () => {
    const keys = ['cart:1', 'product:1', 'secret:1'];
    await client.batch(
      keys.map((key) => set(key)),
      'all',
    );
    const shop = await open(adapter, 'shop');
    expect(statuses(await shop.batch(keys.map(get)))).toEqual(['OK', 'OK', 'FORBIDDEN']);
    const writes = await shop.batch(keys.map((key) => set(key)));
    expect(statuses(writes)).toEqual(['OK', 'FORBIDDEN', 'FORBIDDEN']);
    for (const kind of ['delete', 'touch', 'increment'] as const)
      expect(await statusOf(shop, { kind, key: 'product:1' }), kind).toBe('FORBIDDEN');
    expect((await shop.scan('', 1000)).keys.sort()).toEqual(['cart:1', 'product:1']);
    const secrets = await shop.scan('secret:', 1000);
    expect(secrets).toEqual({ status: isResp ? 'OK' : 'FORBIDDEN', keys: [] });
  });

  it("applies the firewall's size and rate limits", async () => {
    expect(await statusOf(open(adapter, 'small'), set('k', bytes(17)))).toBe('TOO_LARGE');
    const slow = await open(adapter, 'slow');
    const outcomes = await slow.batch(range(500).map(() => get('settled:0')));
    expect(statuses(outcomes)).toContain('RATE_LIMITED');
  });
});

const LEVELS = bySet<Consistency[]>({ ci: ['one', 'quorum'], nightly: ['one', 'quorum', 'all'] });

describe.each(LEVELS)('keys of any length and number at %s', (level) => {
  const replay = replayLine('test/e2e/conformance/protocols.test.ts');
  const random = seededRandom(seed);
  let draws = 0;
  /** Mostly few and short ones, because buffers start small and double. */
  const drawKeys = (hasTag: boolean): string[] => {
    const prefix = `${level[0]}${draws++}`;
    const [maxCount, maxPadding] = [2 << random.below(6), 1 << random.below(9)];
    return range(1 + random.below(maxCount)).map(
      (n) => `${hasTag ? `{${prefix}}` : prefix}:${n}${'x'.repeat(random.below(maxPadding))}`,
    );
  };
  /** In RESP2 it is sent no invalidations, but its node follows all writes. */
  const connect = async (node: number, isTracking: boolean) => {
    const credentials = { token: keyOf('app') };
    const client = await connectResp({ ...cluster.target(respAdapter, node), credentials });
    onTestFinished(() => client.close());
    if (isTracking) expect(await client.call('CLIENT', 'TRACKING', 'ON', 'NOLOOP')).toBe('OK');
    return client;
  };
  beforeAll(() => cluster.setLevel(level));
  afterAll(() => cluster.setLevel('one'));

  it.each([false, true])('pass through the batches of each protocol, tracking: %s', async (on) => {
    for (const node of range(3)) await connect(node, on);
    for (const adapter of WITH_RESP) {
      const client = await open(adapter);
      for (const keys of range(2).map(() => drawKeys(false))) {
        const [context, ok] = [`${adapter.name}; ${replay}`, keys.map(() => 'OK')];
        const writes = await client.batch(keys.map((key) => set(key, text(key))));
        expect(statuses(writes), context).toEqual(ok);
        // At `one`, another owner may not have the write yet.
        const reads = await client.batch(keys.map(get), level === 'one' ? 'all' : undefined);
        const values = reads.map(({ value }) => describeValue(value));
        expect(values, context).toEqual(keys.map(text).map(describeValue));
        expect(statuses(await client.batch(keys.map(remove))), context).toEqual(ok);
      }
    }
  });

  it.each([false, true])('pass through transactions, tracking: %s', async (isTracking) => {
    for (const node of range(3)) {
      const client = await connect(node, isTracking);
      for (const keys of range(8).map(() => drawKeys(true))) {
        const sets = keys.map((key) => ['SET', key, key]);
        const commands = [['MULTI'], ...sets, ['EXEC'], ['MGET', ...keys], ['DEL', ...keys]];
        const replies = (await client.pipeline(commands)).slice(-3).map(plainValue);
        expect(replies, replay).toEqual([keys.map(() => 'OK'), keys, keys.length]);
      }
    }
  });
});

/** After the tests above, which read keys that were written at the start. */
describe('a clear', () => {
  const keys = range(32).map((n) => `cleared:${n}`);
  const adapters = WITH_RESP.filter(({ port }) => port === 'main' || port === 'resp');

  it.each(adapters)('over $name has emptied every node when it returns', async (adapter) => {
    const nodes = await Promise.all(
      range(3).map((node) => open(ADAPTERS[0] as ProtocolAdapter, 'app', node)),
    );
    const onEveryNode = async (build: (key: string) => Call, level?: Consistency) => {
      const batches = nodes.map((node) =>
        node.batch(
          keys.map((key) => build(key)),
          level,
        ),
      );
      return [...new Set(statuses((await Promise.all(batches)).flat()))];
    };
    const [writer, root] = [await open(adapter, 'app'), await open(adapter, 'root')];
    expect(await onEveryNode(set, 'all')).toEqual(['OK']);
    expect(await writer.clear?.()).toBe('FORBIDDEN');
    expect(await onEveryNode(get)).toEqual(['OK']);
    expect(await onEveryNode(set)).toEqual(['OK']);
    expect(await root.clear?.()).toBe('OK');
    expect(await onEveryNode(get)).toEqual(['NOT_FOUND']);
    await writer.batch(keys.map((key) => set(key)));
    expect(await onEveryNode(get, 'all')).toEqual(['OK']);
  });
});

/** A reload takes a second or two, so all protocols share each one. */
describe('open connections of every protocol', () => {
  const openAll = (user: string) => Promise.all(ADAPTERS.map((one) => open(one, user, 0)));
  const callAll = (all: ProtocolClient[], call: Call) =>
    Promise.all(all.map((client) => statusOf(client, call)));
  /** A WebSocket whose access has ended is closed. The others get a status. */
  const ended = (status: string) => ADAPTERS.map((_, n) => (n === 0 ? 'closed' : status));
  const every = (status: string) => ADAPTERS.map(() => status);

  it('follow revoked users, changed roles and denied commands', async () => {
    const [leaving, demoted] = [await openAll('leaving'), await openAll('demoted')];
    const app = await openAll('app');
    for (const all of [leaving, demoted, app])
      expect(await callAll(all, set('k'))).toEqual(every('OK'));
    cluster.writeUsers({ demoted: ['reader'] }, 'leaving');
    cluster.writeFirewall({ 'denied-commands': ['touch'] });
    await expect.poll(() => callAll(leaving, get('k'))).toEqual(ended('UNAUTHENTICATED'));
    expect(await callAll(demoted, set('k'))).toEqual(every('FORBIDDEN'));
    expect(await callAll(demoted, get('k'))).toEqual(every('OK'));
    const touch = () => callAll(app, { kind: 'touch', key: 'k' });
    await expect.poll(touch).toEqual(every('FORBIDDEN'));
  });

  it('lose access when their address is no longer allowed', async () => {
    const app = await openAll('app');
    expect(await callAll(app, get('k'))).toEqual(every('OK'));
    await untilLogged(cluster.servers[0] as TestServer, '"unlisted_address"', async () => {
      cluster.writeFirewall({ allow: ['10.0.0.0/8'] });
      await expect.poll(() => callAll(app, get('k'))).toEqual(ended('FORBIDDEN'));
    });
    for (const adapter of ADAPTERS.filter(({ port }) => port !== 'main'))
      expect(await statusOf(open(adapter, 'app', 0), get('k')), adapter.name).toBe('closed');
  });
});
