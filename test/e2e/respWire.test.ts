/** The Redis port of a real node without users: the wire, the handshake and transactions. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { openClient } from '../support/openClient.js';
import {
  encodeCommand,
  plainValue,
  type RespClient,
  type RespCommand,
} from '../support/respClient.js';
import { bySet } from '../support/sets.js';
import { startServer, type TestServer } from './support/server.js';
import { startTemporaryServer } from './support/temporaryServer.js';

const OK = '+OK\r\n';
const QUEUED = '+QUEUED\r\n';
const LARGE = 'x'.repeat(256 * 1024);
const PIPELINE_ROUNDS = bySet({ ci: 900, nightly: 20_000 });
let server: TestServer;

beforeAll(async () => {
  const limits = ['--max-value', '1mb', '--max-backpressure', '2mb', '--drain-timeout', '10m'];
  server = await startServer({ flags: ['--resp-port', '0', '--threads', '2', ...limits] });
});
afterAll(() => server.stop('SIGKILL'));

const open = (version: 2 | 3 = 2, { respPort } = server) => openClient(respPort, version);

/** Sends the commands in one write, and compares the bytes of each reply. */
async function expectReplies(client: RespClient, ...steps: [string, string][]): Promise<void> {
  const frames = await client.pipeline(steps.map(([command]) => command.split(' ')));
  expect(frames.map(({ raw }, n) => [steps[n]?.[0], raw])).toEqual(steps);
}

/** Reads until the server closes the connection. */
async function readAll(client: RespClient): Promise<string[]> {
  const replies: string[] = [];
  for (;;) {
    const frame = await client.read().catch(() => undefined);
    if (frame === undefined) return replies;
    replies.push(frame.raw);
  }
}

describe('the handshake', () => {
  it('starts in RESP2, and HELLO switches between pipelined commands', async () => {
    const commands = ['GET none', 'HELLO 3', 'GET none', 'HELLO 4', 'HELLO', 'HELLO 2', 'GET none'];
    const frames = await (await open()).pipeline(commands.map((text) => text.split(' ')));
    expect(frames.map(({ type }) => type).join('')).toBe('$%_-%*$');
    expect(frames[3]?.text).toBe('NOPROTO unsupported protocol version');
    expect(frames.map(plainValue)[1]).toEqual([
      ...['server', 'redis', 'version', '7.4.0', 'proto', 3, 'id', expect.any(Number)],
      ...['mode', 'standalone', 'role', 'master', 'modules', []],
    ]);
  });

  // ioredis 6.2 sends MAINT_NOTIFICATIONS at each connect, also to a sentinel, without needing it.
  it('answers what ioredis and node-redis send after HELLO, and logs nothing', async () => {
    const client = await open(3);
    await expectReplies(
      client,
      ['SELECT 0', OK],
      ['CLIENT SETNAME app', OK],
      ['client setinfo LIB-NAME ioredis', OK],
      ['CLIENT SETINFO lib-ver 6.2.0', OK],
      [
        'CLIENT MAINT_NOTIFICATIONS ON',
        "-ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP.\r\n",
      ],
      ['CLIENT GETNAME', '$3\r\napp\r\n'],
      ['ACL WHOAMI', '$7\r\ndefault\r\n'],
      ['SELECT 16', '-ERR DB index is out of range\r\n'],
      ['NOSUCH a', "-ERR unknown command 'NOSUCH', with args beginning with: 'a' \r\n"],
      ['GET', "-ERR wrong number of arguments for 'get' command\r\n"],
    );
    expect(await client.raw('CLIENT', 'INFO')).toMatch(/^=.*name=app .*lib-name=ioredis/s);
    expect(server.output()).not.toMatch(/MAINT|"level":"error"/i);
  });

  it.each(['INFO', 'info server', 'INFO REPLICATION', 'Info All'])('includes %s', async (text) => {
    const [frame] = await (await open(3)).pipeline([text.split(' ')]);
    expect(frame?.type).toBe('=');
    const info = String(frame?.text);
    expect(info).toMatch(/^[^\n]*(\r\n[^\n]*)*\r\n$/);
    const lines = info.split('\r\n');
    expect(lines.includes('redis_version:7.4.0')).toBe(!text.includes('REPLICATION'));
    expect(lines.includes('server_name:orlop')).toBe(!text.includes('REPLICATION'));
    expect(lines.includes('role:master')).toBe(!text.includes('server'));
    expect(lines).not.toContain('loading:1');
  });

  it('takes any password for the default user, but not a bare AUTH', async () => {
    const commands = ['HELLO 3 AUTH default any', 'AUTH any', 'AUTH bob any'];
    const frames = await (await open()).pipeline(commands.map((text) => text.split(' ')));
    expect(frames.map(({ raw }) => raw.slice(0, 12))).toEqual([
      '%7\r\n$6\r\nserv',
      '-ERR AUTH <p',
      '-WRONGPASS i',
    ]);
  });

  it('lists, filters and kills thousands of clients of all threads', async () => {
    const admin = await open();
    const clients: RespClient[] = [];
    while (clients.length < 2000)
      clients.push(...(await Promise.all(Array.from({ length: 100 }, () => open()))));
    const ids = await Promise.all(clients.map((client) => client.call('CLIENT', 'ID')));
    expect(new Set(ids).size).toBe(ids.length);
    const listed = async (client: RespClient, ...filter: string[]): Promise<number[]> => {
      const list = `${await client.call('CLIENT', 'LIST', ...filter)}`;
      return (list.match(/(?<=^id=)\d+/gm) ?? []).map(Number).sort();
    };
    const lists = await Promise.all(clients.slice(0, 8).map((client) => listed(client)));
    for (const list of lists) expect(ids.filter((id) => !list.includes(Number(id)))).toEqual([]);
    const subscribers = ids.slice(1000).sort();
    await Promise.all(clients.slice(1000).map((client) => client.call('SUBSCRIBE', 'many')));
    expect(await listed(admin, 'TYPE', 'pubsub')).toEqual(subscribers);
    expect(await listed(admin, 'ID', ...subscribers.map(String))).toEqual(subscribers);
    expect(await admin.call('CLIENT', 'KILL', 'TYPE', 'pubsub')).toBe(1000);
    expect(await listed(admin, 'TYPE', 'pubsub')).toEqual([]);
  });

  it('RESET undoes HELLO, the name and MULTI', async () => {
    await expectReplies(
      await open(3),
      ['CLIENT SETNAME app', OK],
      ['MULTI', OK],
      ['SET reset 1', QUEUED],
      ['RESET', '+RESET\r\n'],
      ['CLIENT GETNAME', '$-1\r\n'],
      ['GET reset', '$-1\r\n'],
    );
  });
});

describe('replies', () => {
  it.each([
    [2, '*2\r\n$1\r\nf\r\n$1\r\nv\r\n', '*1', '$3\r\n1.5\r\n', '*2\r\n$1\r\nm\r\n$3\r\n1.5\r\n'],
    [3, '%1\r\n$1\r\nf\r\n$1\r\nv\r\n', '~1', ',1.5\r\n', '*1\r\n*2\r\n$1\r\nm\r\n,1.5\r\n'],
  ] as const)('have the exact types of RESP%i', async (version, hash, set, score, pairs) => {
    await expectReplies(
      await open(version),
      [`HSET h${version} f v`, ':1\r\n'],
      [`HGETALL h${version}`, hash],
      [`SADD s${version} m`, ':1\r\n'],
      [`SMEMBERS s${version}`, `${set}\r\n$1\r\nm\r\n`],
      [`ZADD z${version} 1.5 m`, ':1\r\n'],
      [`ZSCORE z${version} m`, score],
      [`ZRANGE z${version} 0 -1 WITHSCORES`, pairs],
    );
  });

  it('keep their order, as do the effects, in a long pipeline of all kinds', async () => {
    const commands: RespCommand[] = [];
    const expected: unknown[] = [];
    // Even the shorter one has more commands than may be unanswered at a time.
    for (let n = 1; n <= PIPELINE_ROUNDS; n++) {
      commands.push(['SET', 'order', n], ['APPEND', 'order', 0], ['INCR', 'order']);
      expected.push('OK', `${n}0`.length, 10 * n + 1);
      commands.push(['MGET', 'order', 'none'], n % 50 === 0 ? ['ECHO', n] : ['GET', 'order']);
      expected.push([`${10 * n + 1}`, null], `${n % 50 === 0 ? n : 10 * n + 1}`);
    }
    expect((await (await open()).pipeline(commands)).map(plainValue)).toEqual(expected);
  });

  it('of the fast path equal those of the same commands in a transaction', async () => {
    const client = await open();
    const laterMs = Date.now() + 3_600_000;
    const states = ['DEL K', 'SET K 5 EX 900', 'SET K 05', 'SET K +5', 'SET K 1.5', 'HSET K f v'];
    states.push('SET K 9223372036854775807', 'SET K -9223372036854775808', 'SET K -0', 'SET K ');
    const commands = ['GET K', 'DEL K', 'UNLINK K', 'EXISTS K', 'INCR K', 'DECR K', 'SETNX K v'];
    commands.push('INCRBY K 5000000000', 'DECRBY K 5000000000', 'SETEX K 60 v', 'PSETEX K 60000 v');
    for (const options of [
      '',
      ' NX',
      ' xx',
      ' EX 60',
      ' PX 60000 NX',
      ` PXAT ${laterMs}`,
      ' PXAT 1',
    ])
      commands.push(`SET K v${options}`);
    for (const state of states) {
      for (const command of commands) {
        const lines = ['DEL K', state, command, 'TYPE K', 'MGET K', 'EXPIRE K 9999 NX'];
        const steps = lines.map((line) => line.split(' '));
        const direct = (await client.pipeline(steps)).map(({ raw }) => raw);
        const queued = (await client.pipeline([['MULTI'], ...steps, ['EXEC']])).at(-1)?.items;
        const expected = queued?.slice(1).map(({ raw }) => raw);
        expect(direct.slice(1), `${state}; ${command}`).toEqual(expected);
      }
    }
  });

  it('to SET with a past PXAT is OK, and the key is gone', async () => {
    const steps: [string, string][] = [['SET past 1', OK]];
    steps.push(['SET past 2 PXAT 60000', OK], ['EXISTS past', ':0\r\n']);
    await expectReplies(await open(), ...steps);
  });

  it('to inline commands come also after the client has ended its side', async () => {
    const client = await open();
    const echo = encodeCommand(['ECHO', Buffer.from([0, 255, 13, 10])]);
    client.socket.end(Buffer.concat([Buffer.from('set inline "a b"\n\r\nGET inline\r\n'), echo]));
    expect(await readAll(client)).toEqual([OK, '$3\r\na b\r\n', '$4\r\n\0\xff\r\n\r\n']);
  });

  it('all arrive at a client that sends more than --max-pipelined before it reads', async () => {
    const client = await open();
    await client.call('SET', 'large', LARGE);
    const pair = [
      ['GET', 'large'],
      ['SET', 'copy', LARGE],
    ];
    client.socket.pause();
    const replies = client.pipeline(new Array(250).fill(pair).flat());
    await new Promise((sent) => client.socket.write('', sent));
    client.socket.resume();
    expect((await replies).filter(({ text }) => text === LARGE)).toHaveLength(250);
  });

  it('all arrive when they far exceed the limit on unread output', async () => {
    const client = await open();
    await client.call('SET', 'large', LARGE);
    const commands = Array.from({ length: 64 }, (_, n) => [n % 2 ? 'GET' : 'MGET', 'large']);
    const frames = await client.pipeline(commands);
    expect(frames.filter((frame) => (frame.items?.[0] ?? frame).text === LARGE)).toHaveLength(64);
  });
});

describe('a connection', () => {
  it.each([
    ['QUIT\r\n', OK],
    ['*1\r\n:1\r\n', "-ERR Protocol error: expected '$', got ':'\r\n"],
    ['*1\r\n$999999999\r\n', '-ERR Protocol error: invalid bulk length\r\n'],
  ])('closes after %j, and runs only what came before', async (input, reply) => {
    const client = await open();
    client.socket.write(`SET closing before\r\n${input}SET closing after\r\n`);
    expect(await readAll(client)).toEqual([OK, reply]);
    expect(await (await open()).call('GET', 'closing')).toBe('before');
  });

  it.each(['POST / HTTP/1.1', 'PUT / HTTP/1.1\r\nHost: a'])('is hung up on at %j', async (head) => {
    const client = await open();
    client.socket.write(`${head}\r\n\r\nSET http 1\r\n`);
    await client.closed;
    expect(await (await open()).call('GET', 'http')).toBeNull();
  });

  it('stays usable after a value or key that cannot be stored', async () => {
    const client = await open();
    expect(await client.raw('SET', 'big', 'x'.repeat(2 ** 20 + 1))).toMatch(/^-ERR /);
    expect(await client.raw('GET', '')).toMatch(/^-ERR a key must have/);
    expect(await client.call('EXISTS', 'big')).toBe(0);
  });

  it('that never reads is paused, while others are served', async () => {
    const [silent, other] = [await open(), await open()];
    await other.call('SET', 'large', LARGE);
    const id = await silent.call('CLIENT', 'ID');
    silent.socket.pause().write('GET large\r\n'.repeat(8000));
    const unread = async (): Promise<number> =>
      Number(/omem=(\d+)/.exec(String(await other.call('CLIENT', 'LIST', 'ID', `${id}`)))?.[1]);
    await expect.poll(unread).toBeGreaterThan(0);
    expect(await other.call('STRLEN', 'large')).toBe(LARGE.length);
    expect(await unread()).toBeLessThan(16 * 2 ** 20);
  });

  it('is closed if a login, a command or replies stall, but may be idle', async () => {
    const token = 'the-auth-token-0123456789abcdef0123456789';
    const flags = ['--resp-port', '0', '--frame-timeout', '8s', '--auth-token', token];
    const node = await startTemporaryServer({ flags });
    const logIn = async (): Promise<RespClient> => {
      const client = await open(2, node);
      expect(await client.call('AUTH', token)).toBe('OK');
      return client;
    };
    const idle = await logIn();
    await idle.call('SET', 'large', LARGE);
    const [partial, silent, anonymous] = [await logIn(), await logIn(), await open(2, node)];
    anonymous.socket.write('PING\r\n');
    silent.socket.pause().write('GET large\r\n'.repeat(200));
    partial.socket.write('*2\r\n$3\r\nGET\r\n');
    await Promise.all([partial.closed, anonymous.closed]);
    await expect.poll(() => idle.call('CLIENT', 'LIST')).toMatch(/^id=[^\n]*\n$/);
  });
});

describe('a transaction', () => {
  it('runs commands of all kinds, and goes on after one that fails', async () => {
    const notInteger = '-ERR value is not an integer or out of range\r\n';
    await expectReplies(
      await open(),
      ['MULTI', OK],
      ['SET t1 a', QUEUED],
      ['MULTI', '-ERR MULTI calls can not be nested\r\n'],
      ['WATCH t1', '-ERR WATCH inside MULTI is not allowed\r\n'],
      ['PING', QUEUED],
      ['INCR t1', QUEUED],
      ['SADD t2 t1', QUEUED],
      ['EXEC', `*4\r\n${OK}+PONG\r\n${notInteger}:1\r\n`],
      ['EXEC', '-ERR EXEC without MULTI\r\n'],
    );
  });

  it.each([
    ['DISCARD', OK, '-ERR EXEC without MULTI\r\n'],
    [
      'GET',
      "-ERR wrong number of arguments for 'get' command\r\n",
      '-EXECABORT Transaction discarded because of previous errors.\r\n',
    ],
  ])('stores nothing after %s', async (command, reply, result) => {
    await expectReplies(
      await open(),
      ['MULTI', OK],
      ['SET t3 a', QUEUED],
      [command, reply],
      ['EXEC', result],
      ['EXISTS t3', ':0\r\n'],
    );
  });

  it('refuses SSUBSCRIBE when it runs, as Redis does', async () => {
    await expectReplies(
      await open(),
      ['MULTI', OK],
      ['SSUBSCRIBE channel', QUEUED],
      ['EXEC', "*1\r\n-ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client\r\n"],
      ['GET none', '$-1\r\n'],
    );
  });

  it.each([
    ['HELLO', ['MULTI', 'HELLO 3'], /^-EXECABORT/],
    ['a key after DBSIZE', ['MULTI', 'DBSIZE'], /^-EXECABORT/],
    ['a failed WATCH', ['WATCH t5 ', 'MULTI'], /^-EXECABORT/],
    [
      'more bytes than max-pipelined',
      ['MULTI', ...new Array(Math.ceil(2 ** 25 / LARGE.length)).fill(`SET t6 ${LARGE}`)],
      /^-EXECABORT/,
    ],
  ])('does not run with %s, but the next one does', async (_, start, refusal) => {
    const client = await open();
    const commands = ['DEL t5', ...start, 'SET t5 1', 'EXEC'];
    const frames = await client.pipeline(commands.map((text) => text.split(' ')));
    expect(frames.at(-1)?.raw).toMatch(refusal);
    await expectReplies(client, ['MULTI', OK], ['EXISTS t5 t6', QUEUED], ['EXEC', '*1\r\n:0\r\n']);
  });

  it.each([
    ['UNWATCH', ['UNWATCH']],
    ['DISCARD', ['MULTI', 'DISCARD']],
    ['EXEC', ['MULTI', 'EXEC']],
    ['RESET', ['RESET']],
  ])('watches nothing after %s', async (_, ending) => {
    const client = await open();
    await client.pipeline(['WATCH t7', ...ending, 'INCR t7'].map((text) => text.split(' ')));
    await expectReplies(client, ['MULTI', OK], ['EXEC', '*0\r\n']);
  });

  it('is never seen in part by connections on other threads', async () => {
    const clients = [await open(), await open(), await open(), await open()];
    const round = [['MULTI'], ['INCR', 'left'], ['INCR', 'right'], ['EXEC']];
    round.push(['MGET', 'left', 'right']);
    const commands = Array.from({ length: 100 }, () => round).flat();
    const frames = (await Promise.all(clients.map((client) => client.pipeline(commands)))).flat();
    const pairs = frames.flatMap(({ items }) => (items ? [items.map(({ raw }) => raw)] : []));
    expect(pairs).toHaveLength(800);
    expect(pairs.filter(([left, right]) => left !== right)).toEqual([]);
  });

  it('is not needed for MGET to see an MSET or DEL of another thread whole', async () => {
    const clients = [await open(), await open(), await open(), await open()];
    const keys = Array.from({ length: 40 }, (_, n) => `whole${n}`);
    const writes = (n: number): RespCommand =>
      n % 3 === 0 ? ['DEL', ...keys] : ['MSET', ...keys.flatMap((key) => [key, n])];
    const reads = (n: number): RespCommand => [n % 4 === 0 ? 'EXISTS' : 'MGET', ...keys];
    // Connections are given to the threads in turn, so each thread gets a writer and a reader.
    const runs = clients.map((client, c) =>
      client.pipeline(Array.from({ length: 500 }, (_, n) => (c < 2 ? writes(n) : reads(n)))),
    );
    const frames = (await Promise.all(runs)).slice(2).flat();
    const torn = frames.filter(({ items, text }) =>
      items ? items.some(({ raw }) => raw !== items[0]?.raw) : text !== '0' && text !== '40',
    );
    expect(torn.map(({ raw }) => raw)).toEqual([]);
  });

  it.each([
    ['SET w 1', 'SET w 1', false],
    ['SET w 1', 'FLUSHALL', false],
    ['HSET w f 1', 'HSET w f 2', false],
    ['SET w 1', 'DEL w', false],
    ['SET w 1', 'EXPIRE w 100', false],
    ['DEL w', 'SET w 1', false],
    ['SADD w a', 'SADD w a', true],
    ['SET w 1', 'GET w', true],
  ])('that watches the key of %s, after %s, runs: %s', async (before, between, runs) => {
    const [client, other] = [await open(3), await open()];
    await client.pipeline([['DEL', 'w'], before.split(' '), ['WATCH', 'w']]);
    await other.call(...between.split(' '));
    const frames = await client.pipeline([['MULTI'], ['SET', 't4', 1], ['EXEC']]);
    expect(frames[2]?.raw).toBe(runs ? `*1\r\n${OK}` : '_\r\n');
  });

  it('fails if a watched key expires, unless UNWATCH came first', async () => {
    const [client, unwatching] = [await open(), await open()];
    const watch = [
      ['UNWATCH'],
      ['SET', 'brief', 1, 'PX', 1000],
      ['WATCH', 'brief'],
      ['EXISTS', 'brief'],
    ];
    // On a stalled node, the key can expire before it is watched.
    await expect.poll(async () => (await client.pipeline(watch)).map(plainValue)[3]).toBe(1);
    await unwatching.pipeline([['WATCH', 'brief'], ['UNWATCH']]);
    await expect.poll(() => client.call('EXISTS', 'brief')).toBe(0);
    await expectReplies(client, ['MULTI', OK], ['EXEC', '*-1\r\n']);
    await expectReplies(unwatching, ['MULTI', OK], ['EXEC', '*0\r\n']);
  });

  it('with WATCH loses no update among connections on several threads', async () => {
    const clients = [await open(), await open(), await open(), await open()];
    const add = async (client: RespClient): Promise<void> => {
      for (let done = 0; done < 20; ) {
        await client.call('WATCH', 'sum');
        const sum = Number(await client.call('GET', 'sum'));
        const frames = await client.pipeline([['MULTI'], ['SET', 'sum', sum + 1], ['EXEC']]);
        if (frames[2]?.items) done++;
      }
    };
    await Promise.all(clients.map(add));
    expect(await clients[0]?.call('GET', 'sum')).toBe('80');
  });
});

it('a shutdown sends the replies to all commands that have started', async () => {
  // No command would start once the unread replies had reached the usual limit.
  const limits = ['--max-backpressure', '32mb', '--drain-timeout', '10m'];
  const server = await startTemporaryServer({
    flags: ['--resp-port', '0', '--threads', '2', ...limits],
  });
  const [idle, busy] = [await open(2, server), await open(2, server)];
  await busy.call('SET', 'large', LARGE);
  // These replies exceed the kernel's buffers, so some are still in the node at the signal.
  busy.socket.write('INCR n\r\nGET large\r\n'.repeat(64));
  await busy.read();
  busy.socket.pause();
  const stopped = server.stop();
  await expect.poll(server.output).toContain('stopping');
  busy.socket.resume();
  const replies = (await readAll(busy)).map((raw) => (raw[0] === '$' ? raw.length : raw));
  const replyAt = (n: number) => (n % 2 ? `:${(n + 3) / 2}\r\n` : LARGE.length + 11);
  expect(replies).toEqual(Array.from({ length: 127 }, (_, n) => replyAt(n)));
  await idle.closed;
  expect(await stopped).toEqual({ code: 0, signal: null });
});
