/** Blocking commands on real nodes. `test/compat/differential.test.ts` compares them with Redis. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { slotOf } from '../../src/base/slot.js';
import { sleep, systemTimers } from '../../src/base/timers.js';
import { connect } from '../../src/client/index.js';
import { KEYSPACE_COMMANDS } from '../../src/redis/engine/commandTable.js';
import { MAX_BLOCKING_ARGUMENTS } from '../../src/redis/port/blockingCommand.js';
import { type Blocked, block, countBlocked } from '../support/blockedClients.js';
import { openClient } from '../support/openClient.js';
import { encodeCommand, RespClient, type RespValue } from '../support/respClient.js';
import { fetchMetric } from './support/documents.js';
import { RESP_PORT_FLAGS, respClusterPortOf } from './support/respPorts.js';
import { startServer, type TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const CLOSED = new Error('the connection closed before a complete reply');
const WAITS = [
  ...['blpop', 'brpop', 'bzpopmin', 'bzpopmax'].map((name) => `${name} absent 0`),
  ...['blmove absent b LEFT LEFT 0', 'brpoplpush absent b 0'],
  ...['blmpop 0 1 absent LEFT', 'bzmpop 0 1 absent MIN'],
  ...['xread BLOCK 0 STREAMS idle $', 'xreadgroup GROUP g c BLOCK 0 STREAMS idle >'],
];

const numbers = (length: number): string[] => Array.from({ length }, (_, n) => `${n}`);
const repliesOf = (all: readonly Blocked[]) => Promise.all(all.map(({ reply }) => reply));
const write = ({ socket }: RespClient, ...lines: string[]): boolean =>
  socket.write(Buffer.concat(lines.map((line) => encodeCommand(line.split(' ')))));

/** Workers on these ports take jobs from two lists without a timeout, so a lost wake-up hangs. */
async function expectEachJobOnce(ports: readonly number[], jobs: number): Promise<void> {
  const open = (n: number) => openClient(ports[n % ports.length] as number);
  const lines = ['BRPOP even odd 0', 'BRPOP odd even 0', 'BLMPOP 0 2 even odd RIGHT'];
  const done: RespValue[] = [];
  for (let n = 0; n < 6; n++) {
    const worker = await open(n);
    const work = async (): Promise<void> => {
      for (;;)
        done.push([await worker.call(...(lines[n % 3] as string).split(' '))].flat(2)[1] ?? 'none');
    };
    work().catch(() => undefined);
  }
  const produce = async (key: string, n: number): Promise<void> => {
    const producer = await open(n);
    for (const job of numbers(jobs).filter((job) => Number(job) % 2 === n))
      await producer.call('LPUSH', key, job);
  };
  await Promise.all(['even', 'odd'].map(produce));
  await expect.poll(() => done.length).toBeGreaterThanOrEqual(jobs);
  expect(done.sort()).toEqual(numbers(jobs).sort());
}

/** Like `expectEachJobOnce`, for the consumers of a group, and for readers that get all entries. */
async function expectEachEntry(ports: readonly number[], entries: number): Promise<void> {
  const open = (n: number) => openClient(ports[n % ports.length] as number);
  const keys = ['left', 'right'];
  const admin = await open(0);
  for (const key of keys) await admin.call('XGROUP', 'CREATE', key, 'g', 0, 'MKSTREAM');
  const seen: RespValue[][] = [[], [], []];
  const follow = async (n: number): Promise<void> => {
    const client = await open(n);
    const isReader = n < 2;
    const command = isReader ? ['XREAD'] : ['XREADGROUP', 'GROUP', 'g', n, 'COUNT', 2];
    for (const ids = isReader ? ['0', '0'] : ['>', '>']; ; ) {
      const reply = await client.call(...command, 'BLOCK', 0, 'STREAMS', ...keys, ...ids);
      for (const [key, found] of reply as [string, [string, string[]][]][]) {
        for (const [, fields] of found) seen[Math.min(n, 2)]?.push(fields[1] ?? 'none');
        if (isReader) ids[keys.indexOf(key)] = found.at(-1)?.[0] ?? '';
      }
    }
  };
  for (let n = 0; n < 6; n++) follow(n).catch(() => undefined);
  const produce = async (key: string, n: number): Promise<void> => {
    const producer = await open(n);
    for (const entry of numbers(entries).filter((entry) => Number(entry) % 2 === n))
      await producer.call('XADD', key, '*', 'n', entry);
  };
  await Promise.all(keys.map(produce));
  await expect.poll(() => seen.map(({ length }) => length)).toEqual(seen.map(() => entries));
  for (const values of seen) expect(values.sort()).toEqual(numbers(entries).sort());
}

describe('a node with two threads and three arenas', () => {
  let server: TestServer;
  let admin: RespClient;
  const open = (version: 2 | 3 = 2) => openClient(server.respPort, version);
  const wait = async (line: string) => block(admin, await open(), line);

  beforeAll(async () => {
    const sizes = ['--threads', '2', '--arenas', '3', '--quota', '1=3mb:noeviction'];
    server = await startServer({ flags: ['--resp-port', '0', '--frame-timeout', '1s', ...sizes] });
    admin = await RespClient.connect(server.respPort);
  });

  afterAll(async () => {
    await admin?.close();
    await server?.stop('SIGKILL');
  });

  it('serves the waiters of all threads in order, ahead of a later command', async () => {
    const waiters: Blocked[] = [];
    for (const n of numbers(8)) waiters.push(await wait(`BLPOP absent:${n} ordered 0`));
    expect(new Set(waiters.map(({ id }) => id % 1000)).size).toBe(2);
    expect(await countBlocked(admin)).toBe(8);
    expect(await fetchMetric(server, 'orlop_resp_blocked_clients')).toBe(8);
    const pushed = await admin.pipeline([
      ['RPUSH', 'ordered', ...numbers(8)],
      ['BLPOP', 'absent', 'ordered', 0.05],
    ]);
    expect(pushed.map(({ raw }) => raw)).toEqual([':8\r\n', '*-1\r\n']);
    expect(await repliesOf(waiters)).toEqual(numbers(8).map((n) => ['ordered', n]));
    expect(await countBlocked(admin)).toBe(0);
  });

  it('pops from the key that fills, though an earlier one has got another type', async () => {
    const { reply } = await wait('BLPOP retyped filled 0');
    await admin.call('SET', 'retyped', 'text');
    await admin.call('RPUSH', 'filled', 'job');
    expect(await reply).toEqual(['filled', 'job']);
  });

  it('does each job once under load @nightly', () => expectEachJobOnce([server.respPort], 4000));

  it('delivers each entry of a stream under load @nightly', () =>
    expectEachEntry([server.respPort], 4000));

  it('passes an element along a chain of moves, and only within a database', async () => {
    const elsewhere = await open();
    await elsewhere.call('SELECT', 2);
    const other = await block(admin, elsewhere, 'BLPOP first 0');
    const lines = ['BLPOP third 0', 'BRPOPLPUSH second third 0', 'BLMOVE first second LEFT LEFT 0'];
    const chain: Blocked[] = [];
    for (const line of lines) chain.push(await wait(line));
    await admin.call('RPUSH', 'first', 'x');
    expect(await repliesOf(chain)).toEqual([['third', 'x'], 'x', 'x']);
    expect(await admin.call('CLIENT', 'UNBLOCK', other.id)).toBe(1);
    expect(await other.reply).toBeNull();
    expect(await admin.call('CLIENT', 'UNBLOCK', other.id)).toBe(0);
  });

  it('is woken by the HTTP API, whose own commands do not wait', async () => {
    const waiter = await wait('BZPOPMIN scores 0');
    const body = Buffer.concat(
      [
        ['BLPOP', 'absent', 0],
        ['ZADD', 'scores', 1, 'm'],
      ].map(encodeCommand),
    );
    const headers = { 'content-type': 'application/vnd.orlop.resp' };
    const response = await fetch(`${server.httpUrl}/v1/commands`, {
      method: 'POST',
      headers,
      body,
    });
    expect(await response.text()).toBe('*-1\r\n:1\r\n');
    expect(await waiter.reply).toEqual(['scores', 'm', '1']);
  });

  it('gives each wait of a connection its own timeout', async () => {
    const client = await open(3);
    const waitFor = (seconds: number) => client.call('BRPOP', 'timeouts', seconds);
    const push = () => admin.call('LPUSH', 'timeouts', 'job');
    await Promise.all([waitFor(3600), sleep(systemTimers, 50).then(push)]);
    expect(await waitFor(0.1)).toBeNull();
    const early = await Promise.all([waitFor(0.3), sleep(systemTimers, 50).then(push)]);
    // On a busy machine, the push may have come too late.
    if (early[0] === null) await waitFor(1);
    const [late] = await Promise.all([waitFor(3600), sleep(systemTimers, 500).then(push)]);
    expect(late).toEqual(['timeouts', 'job']);
  });

  it('outlasts the frame timeout, and leaves the wait out of all times', async () => {
    await admin.pipeline([
      ['SLOWLOG', 'RESET'],
      ['CONFIG', 'RESETSTAT'],
    ]);
    const client = await open(3);
    const [timedOut, pong] = await client.pipeline([['BRPOP', 'absent', 2.5], ['PING']]);
    expect([timedOut?.raw, pong?.text]).toEqual(['_\r\n', 'PONG']);
    const stats = `${await admin.call('INFO', 'commandstats')}`;
    for (const name of ['brpop', 'ping'])
      expect(
        Number(new RegExp(`cmdstat_${name}:calls=1,usec=(\\d+)`).exec(stats)?.[1]),
      ).toBeLessThan(2.5e6);
    const slow = (await admin.call('SLOWLOG', 'GET')) as number[][];
    expect(slow.filter(([, , us = 0]) => us >= 2.5e6)).toEqual([]);
  });

  it('sends messages to a blocked connection', async () => {
    const client = await open(3);
    await client.call('SUBSCRIBE', 'news');
    const { reply } = await block(admin, client, 'BLPOP later 0');
    await admin.call('PUBLISH', 'news', 'early');
    expect(await reply).toEqual(['message', 'news', 'early']);
    await admin.call('RPUSH', 'later', 'x');
    expect((await client.read()).items?.[1]?.text).toBe('x');
  });

  it.each<[string, (waiter: Blocked) => unknown]>([
    ['has closed', ({ client }) => client.socket.destroy()],
    ['has been reset', ({ client }) => client.socket.resetAndDestroy()],
    ['has ended its side', ({ client }) => client.socket.end()],
    ['has been killed', ({ id }) => admin.call('CLIENT', 'KILL', 'ID', id)],
    [
      'has closed behind a long pipeline',
      ({ client }) => {
        write(client, ...numbers(20_000).map(() => 'BLPOP kept 0'));
        client.socket.end();
      },
    ],
    [
      'has exceeded its buffer',
      ({ client }) => write(client, ...numbers(33).map(() => `ECHO ${'x'.repeat(2 ** 20)}`)),
    ],
  ])('pops nothing for a connection that %s', async (_, leave) => {
    await admin.call('DEL', 'kept');
    const [gone, next] = [await wait('BLPOP kept 0'), await wait('BLPOP kept 0')];
    await leave(gone);
    await expect.poll(() => countBlocked(admin)).toBe(1);
    await admin.call('RPUSH', 'kept', 'a', 'b');
    expect(await next.reply).toEqual(['kept', 'a']);
    expect(await gone.reply).toEqual(CLOSED);
    expect(await admin.call('LRANGE', 'kept', 0, -1)).toEqual(['b']);
  });

  it('pops nothing for a connection that has closed behind WAIT and a long pipeline', async () => {
    await admin.call('RPUSH', 'behind', 'job');
    const client = await open();
    const reply = client.call('WAIT', 1, 0).catch((error) => error);
    write(client, ...numbers(20_000).map(() => 'BLPOP behind 0'));
    client.socket.end();
    expect(await reply).toEqual(CLOSED);
    expect(await admin.call('LLEN', 'behind')).toBe(1);
  });

  it('keeps the element of a move that a full quota refuses, for the next waiter', async () => {
    const [filler, mover, popper] = [await open(), await open(), await open()];
    for (const client of [filler, mover, popper]) await client.call('SELECT', 1);
    await filler.call('RPUSH', '{q}staged', 'job');
    const waiters = [
      await block(admin, mover, `BLMOVE {q} {q}${'x'.repeat(2000)} LEFT LEFT 0`),
      await block(admin, popper, 'BLPOP {q} 0'),
    ];
    for (const bytes of [50_000, 500])
      for (let n = 0; (await filler.call('SET', `{q}${bytes}:${n}`, 'x'.repeat(bytes))) === 'OK'; )
        n++;
    expect(await filler.call('RENAME', '{q}staged', '{q}')).toBe('OK');
    const [moved, popped] = await repliesOf(waiters);
    expect([`${moved}`, popped]).toEqual([expect.stringContaining('OOM'), ['{q}', 'job']]);
  });

  it('limits the keys of one command, and counts them as memory of the connection', async () => {
    const client = await open();
    const keys = numbers(MAX_BLOCKING_ARGUMENTS - 2).map((n) => `many:${n}`);
    expect(await client.raw('BLPOP', ...keys, 'more', 0)).toMatch(/^-ERR .* cannot wait/);
    const { reply } = await block(admin, client, `BLPOP ${keys.join(' ')} 0`);
    const listed = await (await fetch(`${server.httpUrl}/v1/diagnostics/clients`)).text();
    const sizes = [...listed.matchAll(/"buffered_bytes":(\d+)/g)].map(([, bytes]) => Number(bytes));
    expect(Math.max(...sizes)).toBeGreaterThan(500_000);
    await admin.call('RPUSH', 'many:700', 'x');
    expect(await reply).toEqual(['many:700', 'x']);
  });

  it('has a wait of each blocking command', () => {
    const blocking = KEYSPACE_COMMANDS.filter(({ blocks }) => blocks).map(({ name }) => name);
    expect(WAITS.map((line) => line.split(' ')[0]).sort()).toEqual(blocking.sort());
  });

  // The second stops the node.
  it.each<[string, (waiters: Blocked[]) => Promise<unknown>]>([
    ['the client ends its side', async (all) => all.map(({ client }) => client.socket.end())],
    ['it drains', async () => expect((await server.stop('SIGTERM')).code).toBe(0)],
  ])('closes a waiting connection without a reply when %s', async (_, leave) => {
    await admin.call('XGROUP', 'CREATE', 'idle', 'g', '$', 'MKSTREAM');
    const replicated = await open();
    const id = Number(await replicated.call('CLIENT', 'ID'));
    const reply = replicated.call('WAIT', 1, 0).catch((error) => error);
    await expect.poll(() => admin.call('CLIENT', 'LIST', 'ID', id)).toContain('cmd=wait');
    const waiters: Blocked[] = [{ client: replicated, id, reply }];
    for (const line of [...WAITS, 'blpop absent 3600']) waiters.push(await wait(line));
    await leave(waiters);
    expect(await repliesOf(waiters)).toEqual(waiters.map(() => CLOSED));
  });
});

describe('a cluster of three nodes with two copies', () => {
  const flags = [...RESP_PORT_FLAGS, '--replicas', '2', '--frame-timeout', '4s'];
  const cluster = TestCluster.shared(flags);
  const open = (n: number) => openClient(cluster.at(n).respPort);
  const wait = async (n: number, line: string) => block(await open(n), await open(n), line);
  beforeAll(() => cluster.waitUntilRecovered());

  /** The cluster port of each slot's master, as node 0 has it. */
  async function fetchMasters(): Promise<(key: string) => number> {
    const client = await openClient(respClusterPortOf(cluster.at(0)));
    const ranges = (await client.call('CLUSTER', 'SLOTS')) as [number, number, [string, number]][];
    return (key) => {
      const slot = slotOf(Buffer.from(key));
      return ranges.find(([from, to]) => from <= slot && slot <= to)?.[2][1] ?? 0;
    };
  }

  async function keyLedBy(n: number, prefix: string): Promise<string> {
    const [portOf, port] = [await fetchMasters(), respClusterPortOf(cluster.at(n))];
    return prefix + numbers(200).find((it) => portOf(prefix + it) === port);
  }

  async function queueThrough(nodes: readonly number[], key: string): Promise<Blocked[]> {
    const waiters: Blocked[] = [];
    for (const n of nodes) waiters.push(await wait(n, `BLPOP ${key} 0`));
    return waiters;
  }

  async function expectServedInOrder(waiters: readonly Blocked[], key: string): Promise<void> {
    const client = await open(0);
    // Only a push that has had no effect is repeated.
    const push = () => client.call('RPUSH', key, ...numbers(waiters.length));
    await expect.poll(async () => /TRYAGAIN|CLUSTERDOWN/.test(`${await push()}`)).toBe(false);
    expect(await repliesOf(waiters)).toEqual(numbers(waiters.length).map((n) => [key, n]));
  }

  it('keeps the order of waiters beyond the timeout of a forwarded request', async () => {
    const key = await keyLedBy(1, 'long');
    const waiters = await queueThrough([2, 0, 1, 0, 2, 1], key);
    expect(await (await open(0)).call('BLPOP', key, 6)).toBeNull();
    await expectServedInOrder(waiters, key);
  });

  it('takes keys of several slots, except for a move or on the cluster port', async () => {
    const keys = await Promise.all([2, 0, 1].map((n) => keyLedBy(n, 'priority')));
    const client = await open(0);
    for (const key of keys.toReversed()) await client.call('RPUSH', key, 'x');
    for (const key of keys) expect(await client.call('BRPOP', ...keys, 0)).toEqual([key, 'x']);
    expect(await client.raw('BLMPOP', 0, 3, ...keys, 'UP')).toBe('-ERR syntax error\r\n');
    for (const key of keys) {
      const { reply } = await wait(0, `BLMPOP 0 3 ${keys.join(' ')} LEFT COUNT 5`);
      await client.call('RPUSH', key, 'a', 'b');
      expect(await reply).toEqual([key, ['a', 'b']]);
    }
    expect(await client.raw('BRPOPLPUSH', ...keys.slice(1), 0)).toMatch(/^-CROSSSLOT/);
    const redirecting = await openClient(respClusterPortOf(cluster.at(0)));
    expect(await redirecting.raw('BRPOP', ...keys, 0)).toMatch(/^-CROSSSLOT/);
  });

  it('does each job once under load', () =>
    expectEachJobOnce(
      cluster.servers.map(({ respPort }) => respPort),
      1000,
    ));

  it('delivers each entry of a stream under load', () =>
    expectEachEntry(
      cluster.servers.map(({ respPort }) => respPort),
      400,
    ));

  it('reads streams of several slots, and serves consumers in their order', async () => {
    const keys = await Promise.all([2, 0, 1].map((n) => keyLedBy(n, 'stream')));
    const [first = '', , last = ''] = keys;
    const client = await openClient(cluster.at(0).respPort, 3);
    for (const key of keys) await client.call('XADD', key, 1, 'f', 'v');
    for (const key of keys) await client.call('XGROUP', 'CREATE', key, 'g', '$');
    const entries = (id: string): RespValue => [[id, ['f', 'v']]];
    const some = await client.call('XREAD', 'STREAMS', ...keys, 0, 1, 0);
    expect(some).toEqual([first, entries('1-0'), last, entries('1-0')]);
    const reader = await wait(0, `XREAD BLOCK 0 STREAMS ${keys.join(' ')} $ $ $`);
    const consumers: Blocked[] = [];
    for (const n of [2, 0, 1])
      consumers.push(
        await wait(n, `XREADGROUP GROUP g ${n} BLOCK 0 STREAMS ${keys.join(' ')} > > >`),
      );
    for (const [n, { reply }] of consumers.entries()) {
      await client.call('XADD', last, n + 2, 'f', 'v');
      expect(await reply).toEqual([[last, entries(`${n + 2}-0`)]]);
      expect(await reader.reply).toEqual([[last, entries('2-0')]]);
    }
    // An error for a later key must not hide entries that have become pending.
    await client.call('XADD', first, 2, 'f', 'v');
    const read = () =>
      client.call(...`XREADGROUP GROUP g c STREAMS ${first} absent > >`.split(' '));
    expect(await read()).toEqual([first, entries('2-0')]);
    expect(`${await read()}`).toMatch(/NOGROUP/);
    const redirecting = await openClient(respClusterPortOf(cluster.at(0)));
    expect(await redirecting.raw('XREAD', 'STREAMS', ...keys, 0, 0, 0)).toMatch(/^-CROSSSLOT/);
  });

  it('pops nothing for a connection that has closed on another node', async () => {
    const key = await keyLedBy(1, 'closed');
    const [gone, ...others] = (await queueThrough([0, 2], key)) as [Blocked, Blocked];
    await gone.client.close();
    const observer = await open(0);
    await expect.poll(() => countBlocked(observer)).toBe(0);
    await expectServedInOrder(others, key);
  });

  it('follows a master that stops, and redirects a cluster client at its return', async () => {
    const key = await keyLedBy(1, 'moving');
    const waiters = await queueThrough([2, 0, 2, 0], key);
    const released = await wait(1, `BLPOP ${await keyLedBy(0, 'moving')} 0`);
    expect((await cluster.at(1).stop('SIGTERM')).code).toBe(0);
    expect(await released.reply).toEqual(CLOSED);
    await expectServedInOrder(waiters, key);

    const port = (await fetchMasters())(key);
    const redirected = await block(
      await openClient(port),
      await openClient(port),
      `BLPOP ${key} 0`,
    );
    await cluster.launch(1);
    await cluster.waitUntilStable();
    expect(`${await redirected.reply}`).toContain('MOVED');
  });

  it('follows a key whose master is killed', async () => {
    await cluster.waitUntilRecovered();
    const key = await keyLedBy(2, 'failing');
    const waiters = await queueThrough([0, 1, 0, 1], key);
    const [stream, producer] = [`{${key}}stream`, await open(0)];
    await producer.call('XADD', stream, 5, 'f', 'lost');
    const reader = await wait(1, `XREAD BLOCK 0 STREAMS ${stream} $`);
    await producer.call('DEL', stream);
    expect(await producer.call('WAIT', 1, 0)).toBe(1);
    const native = connect(cluster.at(0).url);
    onTestFinished(() => native.close());
    const jobs = `{${key}}jobs`;
    const job = native.lists.shift(jobs, { wait: Infinity });
    expect(await native.lists.shift(jobs, { wait: 20 })).toBeUndefined();
    await cluster.at(2).stop('SIGKILL');
    for (const n of [0, 1]) {
      const client = await open(n);
      await expect.poll(() => client.call('LLEN', key)).toBe(0);
    }
    // A waiter has asked its new master by the time that a later one has timed out there.
    for (const n of [0, 1]) expect(await (await open(n)).call('BLPOP', key, 0.2)).toBeNull();
    await expectServedInOrder(waiters, key);
    await native.lists.push(jobs, { id: 7 });
    expect(await job).toEqual({ id: 7 });
    // The reader has kept the id that its `$` had on the old master.
    for (const id of [4, 6]) await producer.call('XADD', stream, id, 'f', id);
    expect(await reader.reply).toEqual([[stream, [['6-0', ['f', '6']]]]]);
  });
});
