/** Both Redis ports of a cluster of three nodes with two copies of each key. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { slotOf } from '../../src/base/slot.js';
import { openClient } from '../support/openClient.js';
import { encodeCommand, RespClient } from '../support/respClient.js';
import { waitFor } from '../support/waitFor.js';
import { LATE_FAULTS } from './support/cluster.js';
import { fetchMetric } from './support/documents.js';
import { RESP_PORT_FLAGS, respClusterPortOf, scanAll } from './support/respPorts.js';
import { TestCluster } from './support/testCluster.js';

type Three = [RespClient, RespClient, RespClient];
type Range = [first: number, last: number, master: [host: string, port: number, id: string]];

const KEYS = Array.from({ length: 200 }, (_, n) => `key:${n}`).sort();

let cluster: TestCluster;
let plain: Three;
let redirecting: Three;

beforeAll(async () => {
  const limits = ['--max-value', '1mb', '--max-backpressure', '2mb', '--frame-timeout', '1h'];
  cluster = await TestCluster.start([
    ...LATE_FAULTS,
    ...RESP_PORT_FLAGS,
    '--replicas',
    '2',
    ...limits,
  ]);
  const connect = (ports: number[]) => Promise.all(ports.map((port) => RespClient.connect(port)));
  await cluster.waitUntilRecovered();
  plain = (await connect(cluster.servers.map(({ respPort }) => respPort))) as Three;
  redirecting = (await connect(cluster.servers.map(respClusterPortOf))) as Three;
});

afterAll(async () => {
  await Promise.all([...plain, ...redirecting].map((client) => client.close()));
});

async function masterPortOf(client: RespClient, key: string): Promise<number | undefined> {
  const slot = slotOf(Buffer.from(key));
  const ranges = (await client.call('CLUSTER', 'SLOTS')) as Range[];
  return ranges.find(([first, last]) => first <= slot && slot <= last)?.[2][1];
}

// Of the three nodes one leads a key, one has its replica, and one has no copy.
describe.each([0, 1, 2] as const)('through node %i', (n) => {
  const send = async (client: RespClient, ...commands: string[]): Promise<string[]> => {
    const frames = await client.pipeline(commands.map((text) => text.split(' ')));
    return frames.map(({ raw }) => raw.replaceAll('\r\n', ' ').trim());
  };
  const next = (): RespClient => plain[(n + 1) % 3] as RespClient;

  it('a GET sees the INCR before it, also one through another node', async () => {
    const counts = Array.from({ length: 100 }, (_, at) => at + 1);
    const commands = counts.flatMap(() => ['INCR {t}n', 'GET {t}n']);
    const replies = await send(plain[n], 'SET {t}n 0', ...commands);
    expect(replies.slice(1)).toEqual(
      counts.flatMap((at) => [`:${at}`, `$${`${at}`.length} ${at}`]),
    );
    for (let round = 0; round < 20; round++) {
      const count = await next().call('INCR', '{t}n');
      expect(await plain[n].call('GET', '{t}n')).toBe(`${count}`);
    }
  });

  it('a script may declare an empty key and publish, but not list keys', async () => {
    const subscriber = await openClient(cluster.at(0).respPort);
    await subscriber.call('SUBSCRIBE', 'counted');
    const script = "redis.call('publish', 'counted', redis.call('incr', KEYS[2]))";
    await plain[n].call('SET', '{t}n', 0);
    for (const count of ['1', '2']) {
      expect(await plain[n].call('EVAL', script, 3, '', '{t}n', '')).toBeNull();
      expect((await subscriber.read()).items?.[2]?.text).toBe(count);
    }
    for (const command of ["'keys', '*'", "'dbsize'"])
      expect(await plain[n].raw('EVAL', `redis.call(${command})`, 0)).toMatch(/^-ERR .* cluster/);
  });

  it('a transaction keeps its place in a pipeline', async () => {
    const transaction = ['MULTI', 'INCR {t}a', 'RENAME {t}a {t}b', 'EXEC'];
    const replies = await send(plain[n], 'SET {t}a 1', ...transaction, 'GET {t}b', 'EXISTS {t}a');
    expect(replies.slice(-3)).toEqual(['*2 :2 +OK', '$1 2', ':0']);
  });

  it('WATCH notices a write through another node', async () => {
    const transaction = ['MULTI', 'SET {t}b watched', 'EXEC', 'GET {t}b'];
    await send(plain[n], 'MSET {t}a 1 {t}b old', 'WATCH {t}a {t}absent');
    await next().call('SET', '{t}a', 1);
    expect((await send(plain[n], ...transaction)).slice(-2)).toEqual(['*-1', '$3 old']);
    const replies = await send(plain[n], 'WATCH {t}a {t}absent', ...transaction);
    expect(replies.slice(-2)).toEqual(['*1 +OK', '$7 watched']);
  });

  it('WATCH notices an absent key that the connection has seen before its removal', async () => {
    const transaction = ['MULTI', 'SET {t}b seen', 'EXEC'];
    const before = await send(plain[n], 'WATCH {t}brief', 'GET {t}brief', 'SET u {t}brief');
    expect(before).toEqual(['+OK', '$-1', '+OK']);
    await next().call('SET', '{t}brief', 1);
    expect(await send(plain[n], 'GET {t}brief')).toEqual(['$1 1']);
    await next().call('DEL', '{t}brief');
    expect((await send(plain[n], ...transaction)).at(-1)).toBe('*-1');
    const replies = await send(plain[n], 'WATCH {t}brief', 'GET {t}brief', ...transaction);
    expect(replies.at(-1)).toBe('*1 +OK');
  });

  it('a batch on the keys of all nodes keeps its place in a pipeline', async () => {
    const mset = `MSET ${KEYS.map((key, at) => `${key} ${at}`).join(' ')}`;
    const [first, last] = [KEYS[0], KEYS.at(-1)];
    const batch = ['MULTI', `EXPIRE ${last} 600`, 'PING', `DEL none ${first}`];
    const exists = `EXISTS ${KEYS.join(' ')}`;
    const replies = await send(plain[n], `SET ${first} old`, mset, ...batch, 'EXEC', exists);
    expect(replies.slice(-2)).toEqual(['*3 :1 +PONG :1', ':199']);
  });

  it.each([
    ['PING', 'RENAME {t}c {u}c', /^-CROSSSLOT/],
    ['PING', 'INCR {u}c', /^-CROSSSLOT/],
    ['WATCH {u}c', 'PING', /^-CROSSSLOT/],
    ['WATCH {t}c {u}c', 'PING', /^-EXECABORT/],
  ])('nothing runs across slots: %s, MULTI, %s', async (before, queued, refusal) => {
    const transaction = ['MULTI', 'SET {t}c 1', queued, 'EXEC'];
    const replies = await send(plain[n], 'DEL {t}c', before, ...transaction, 'EXISTS {t}c {u}c');
    expect(replies.slice(-2)).toEqual([expect.stringMatching(refusal), ':0']);
  });
});

it('a pipeline gets replies from all nodes far beyond the limit on unread output', async () => {
  const client = await openClient(cluster.at(0).respPort);
  const [keys, value] = [KEYS.slice(0, 20), 'x'.repeat(128 * 1024)];
  for (const key of keys) await client.call('SET', key, value);
  const commands = Array.from({ length: 30 }, () => keys.map((key) => ['GET', key])).flat();
  client.socket.write(Buffer.concat(commands.map(encodeCommand)));
  for (const _ of commands) expect((await client.read()).text?.length).toBe(value.length);
});

it('runs a key on its master if its name starts like the prefix of a database', async () => {
  for (const name of KEYS.slice(0, 30)) {
    const key = Buffer.concat([Buffer.of(0xff, 1), Buffer.from(name)]);
    const counts = await Promise.all(plain.map((client) => client.call('INCR', key)));
    expect(counts.sort(), name).toEqual([1, 2, 3]);
  }
});

it('WATCH loses no update among the clients of all nodes', async () => {
  const add = async (client: RespClient): Promise<void> => {
    for (let done = 0; done < 20; ) {
      await client.call('WATCH', 'sum');
      const sum = Number(await client.call('GET', 'sum'));
      const frames = await client.pipeline([['MULTI'], ['SET', 'sum', sum + 1], ['EXEC']]);
      if (frames[2]?.items) done++;
    }
  };
  await Promise.all(plain.map(add));
  expect(await plain[0].call('GET', 'sum')).toBe('60');
});

it('invalidates a tracked key on every node and both ports, whichever nodes own it', async () => {
  const master = (await masterPortOf(redirecting[0], 'tracked')) as number;
  for (const port of [...cluster.servers.map(({ respPort }) => respPort), master]) {
    const client = await openClient(port, 3);
    if (port === master) await client.call('READONLY');
    await client.pipeline([
      ['CLIENT', 'TRACKING', 'ON'],
      ['GET', 'tracked'],
    ]);
    await plain[0].call('INCR', 'tracked');
    // A flush is right too, and follows if a node is suspected.
    expect((await client.read()).raw).toMatch(/^>2\r\n.*invalidate\r\n(_|.*tracked)\r\n$/s);
  }
});

it('puts the invalidations of a split batch behind its reply, and before later ones', async () => {
  const keys = KEYS.slice(0, 8).map((key) => `own:${key}`);
  const client = await openClient(cluster.at(0).respPort, 3);
  await client.call('CLIENT', 'TRACKING', 'ON');
  const read = `MGET ${keys.join(' ')}\r\n`;
  // A flush follows if a node is suspected, and spoils the round.
  await waitFor(async () => {
    client.socket.write(`${read}MSET ${keys.join(' 1 ')} 1\r\n${read}PING\r\n`);
    const frames = [];
    while (frames.at(-1)?.text !== 'PONG') frames.push(await client.read());
    expect(frames.map(({ type }) => type).join('')).toBe(`*+${'>'.repeat(keys.length)}*+`);
  });
});

describe('in order', () => {
  it('flushes all nodes', async () => {
    await plain[0].pipeline(KEYS.map((key) => ['SET', key, 1]));
    expect(await plain[1].call('FLUSHALL')).toBe('OK');
    expect(await plain[2].call('DBSIZE')).toBe(0);
    expect(await plain[0].call('EXISTS', ...KEYS)).toBe(0);
  });

  it('has each write on two nodes after WAIT 1, and counts no replica that is frozen', async () => {
    const [client] = plain;
    const countKeys = () =>
      Promise.all(
        plain.map(async (it) =>
          Number(/keys=(\d+)/.exec(await it.raw('INFO', 'keyspace'))?.[1] ?? 0),
        ),
      );
    await expect.poll(countKeys).toEqual([0, 0, 0]);
    // A key for each master other than the last node, and each replica.
    const keys = new Map<string, { key: string; isOnLast: boolean }>();
    for (let n = 0; keys.size < 4; n++) {
      const [key, before] = [`waited${n}`, await countKeys()];
      await client.call('SET', key, 1);
      expect(await client.call('WAIT', 1, 0)).toBe(1);
      const added = (await countKeys()).map((count, at) => count - (before[at] as number));
      expect([...added].sort()).toEqual([0, 1, 1]);
      const port = await masterPortOf(redirecting[0], key);
      if (port !== respClusterPortOf(cluster.at(2)))
        keys.set(`${port} ${added}`, { key, isOnLast: added[2] === 1 });
    }
    const writers = await Promise.all(
      [...keys.values()].flatMap(({ key, isOnLast }) =>
        [
          [['INCR', key]],
          [['EVAL', "return redis.call('incr', KEYS[1])", 1, key]],
          [['MULTI'], ['INCR', key], ['EXEC']],
          [['WATCH', `{${key}}.`], ['MULTI'], ['INCR', key], ['EXEC']],
        ].map(async (commands) => {
          const writer = await openClient(cluster.at(0).respPort);
          return { writer, commands, isOnLast };
        }),
      ),
    );
    await cluster.at(2).freeze();
    const counts = await Promise.all(
      writers.map(async ({ writer, commands, isOnLast }) => {
        await writer.pipeline(commands);
        return writer.call('WAIT', 1, isOnLast ? 100 : 0);
      }),
    ).finally(() => cluster.at(2).process.kill('SIGCONT'));
    expect(counts).toEqual(writers.map(({ isOnLast }) => (isOnLast ? 0 : 1)));
    for (const { writer } of writers) expect(await writer.call('WAIT', 1, 0)).toBe(1);
    await client.call('FLUSHALL');
  });

  it('sends no gossip for the requests of clients, however many there are @nightly', async () => {
    const count = 150;
    const countSent = () =>
      fetchMetric(cluster.at(0), 'orlop_gossip_datagrams_total{direction="sent"}');
    const repeat = <T>(make: (n: number) => T): T[] =>
      Array.from({ length: count }, (_, n) => make(n));
    const send = async (make: (n: number) => string[]): Promise<void> => {
      const replies = await plain[0].pipeline(
        repeat(make)
          .flat()
          .map((it) => it.split(' ')),
      );
      expect(replies.filter(({ raw }) => raw.startsWith('-'))).toEqual([]);
    };
    const getStatus = async () =>
      (await fetch(`${cluster.at(0).httpUrl}/cache/cluster/status`)).json();
    const requests = {
      count: () => send(() => ['DBSIZE']),
      list: () => send(() => ['KEYS *']),
      wait: () => send(() => ['DEL k', 'WAIT 1 0']),
      load: () => send((n) => [`SCRIPT LOAD return(${n})`]),
      status: () => Promise.all(repeat(getStatus)),
    };
    for (const [name, request] of Object.entries(requests)) {
      const before = await countSent();
      await request();
      // A call of both peers would take four datagrams.
      expect((await countSent()) - before, name).toBeLessThan(2 * count);
    }
  });

  it('lists each key once, whichever node continues the scan', async () => {
    await plain[0].pipeline(KEYS.map((key) => ['SET', key, 1]));
    expect(await plain[0].call('WAIT', 1, 0)).toBe(1);
    expect(await plain[0].call('WAIT', 2, 100)).toBeLessThan(2);
    await expect.poll(() => scanAll(plain, 'COUNT', 20)).toEqual(KEYS);
    expect(await plain[2].call('DBSIZE')).toBe(KEYS.length);
    const shares = await Promise.all(redirecting.map((client) => scanAll([client])));
    expect(shares.flat().sort()).toEqual(KEYS);
    expect(shares).not.toContainEqual([]);
    const sizes = await Promise.all(redirecting.map((client) => client.call('DBSIZE')));
    expect(sizes).toEqual(shares.map(({ length }) => length));
  });

  it('counts the keys of a database once, without those that are deleted', async () => {
    const [writer, reader] = plain;
    onTestFinished(async () => {
      for (const client of [writer, reader]) await client.call('SELECT', 0);
    });
    for (const client of [writer, reader]) await client.call('SELECT', 3);
    await writer.pipeline(KEYS.map((key) => ['SET', key, 1]));
    await writer.call('DEL', ...KEYS.slice(50));
    await expect.poll(() => reader.call('DBSIZE')).toBe(50);
    expect(await plain[2].call('DBSIZE')).toBe(KEYS.length);
  });

  it('is a single Redis on the plain port, and a cluster on the other', async () => {
    const modeOf = async (client: RespClient) => {
      const hello = (await client.call('HELLO')) as string[];
      const info = String(await client.call('INFO', 'server', 'cluster'));
      const fields = info.match(/(?<=redis_mode:|cluster_enabled:)\w+/g) ?? [];
      return [
        hello[hello.indexOf('mode') + 1],
        ...fields,
        await client.raw('CLUSTER', 'KEYSLOT', 'a'),
      ];
    };
    const refusal = '-ERR This instance has cluster support disabled\r\n';
    expect(await modeOf(plain[0])).toEqual(['standalone', 'standalone', '0', refusal]);
    expect(await modeOf(redirecting[0])).toEqual(['cluster', 'cluster', '1', ':15495\r\n']);
  });

  it('names the same masters in all three forms', async () => {
    const ids = await Promise.all(redirecting.map((client) => client.call('CLUSTER', 'MYID')));
    const ranges = (await redirecting[0].call('CLUSTER', 'SLOTS')) as Range[];
    const lines = String(await redirecting[0].call('CLUSTER', 'NODES')).split('\n');
    const shards = (await redirecting[0].call('CLUSTER', 'SHARDS')) as [
      0,
      number[],
      0,
      string[][],
    ][];
    for (const id of ids) {
      const own = ranges.filter(([, , master]) => master[2] === id).map(([a, b]) => [a, b]);
      const texts = own.map(([first, last]) => (first === last ? `${first}` : `${first}-${last}`));
      expect(
        lines
          .find((line) => line.startsWith(`${id}`))
          ?.split(' ')
          .slice(8),
      ).toEqual(texts);
      expect(shards.find((shard) => shard[3][0]?.[1] === id)?.[1]).toEqual(own.flat());
    }
    expect(await redirecting[0].call('CLUSTER', 'INFO')).toMatch(/slots_ok:16384[\s\S]*size:3\r\n/);
  });

  it('redirects on the cluster port only, and not after READONLY', async () => {
    const port = await masterPortOf(redirecting[0], 'key:0');
    const other = cluster.servers.findIndex((server) => respClusterPortOf(server) !== port);
    const [forwarding, client] = [plain[other], redirecting[other]] as [RespClient, RespClient];
    const moved = `-MOVED ${slotOf(Buffer.from('key:0'))} 127.0.0.1:${port}\r\n`;
    await expect.poll(() => client.raw('GET', 'key:0')).toBe(moved);
    expect(await client.raw('APPEND', 'key:0', 'x')).toBe(moved);
    expect(await client.raw('WATCH', 'key:0')).toBe(moved);
    expect((await client.pipeline([['MULTI'], ['EXEC']]))[1]?.raw).toBe('*0\r\n');
    const queued = await client.pipeline([['MULTI'], ['PTTL', 'key:0'], ['PING'], ['EXEC']]);
    expect(queued.map(({ raw }) => raw)).toEqual([
      '+OK\r\n',
      moved,
      '+QUEUED\r\n',
      '-EXECABORT Transaction discarded because of previous errors.\r\n',
    ]);
    expect(await forwarding.call('GET', 'key:0')).toBe('1');
    await client.call('READONLY');
    expect(await client.call('GET', 'key:0')).toBe('1');
    await client.call('READWRITE');
    expect(await client.raw('GET', 'key:0')).toBe(moved);
  });

  it('refuses a batch on two slots on the cluster port, and writes nothing', async () => {
    const transaction = async (client: RespClient, ...keys: string[]) => {
      await client.pipeline([['MULTI'], ...keys.map((key) => ['SET', key, 1])]);
      return client.raw('EXEC');
    };
    expect(await redirecting[0].raw('MSET', 'a', 1, 'b', 1)).toMatch(/^-CROSSSLOT/);
    const own: string[] = [];
    for (let n = 0; own.length < 2; n++) {
      const port = await masterPortOf(redirecting[0], `own${n}`);
      if (port === respClusterPortOf(cluster.at(0))) own.push(`own${n}`);
    }
    expect(await transaction(redirecting[0], ...own)).toMatch(/^-CROSSSLOT/);
    const queued = await redirecting[0].pipeline([['MULTI'], ['DEL', ...own], ['EXEC']]);
    expect(queued.map(({ raw }) => raw).join('')).toMatch(/^\+OK\s+-CROSSSLOT.*\s+-EXECABORT/);
    expect(await plain[1].call('MGET', 'a', 'b', ...own)).toEqual([null, null, null, null]);
    expect(await transaction(plain[0], '{t}a', '{t}b')).toBe('*2\r\n+OK\r\n+OK\r\n');
    expect(await plain[1].call('DEL', '{t}a', '{t}b', 'a')).toBe(2);
    expect(await plain[0].call('WAIT', 1, 0)).toBe(1);
  });

  it('finishes a scan during which a node fails, and stops naming that node', async () => {
    const [cursor, firstPage] = (await plain[0].call('SCAN', 0)) as [string, string[]];
    await cluster.at(2).stop('SIGKILL');
    await expect.poll(() => redirecting[0].call('CLUSTER', 'INFO')).toContain('cluster_size:2');
    const found = new Set(firstPage);
    for (let next = cursor; next !== '0'; ) {
      const page = (await plain[0].call('SCAN', next, 'COUNT', 100)) as [string, string[]];
      next = page[0];
      for (const key of page[1]) found.add(key);
    }
    expect([...found].sort()).toEqual(KEYS);
    expect(await plain[0].call('DBSIZE')).toBe(KEYS.length);
    expect(await plain[0].call('WAIT', 1, 100)).toBe(0);
  });
});
