/** The behaviors of streams that are easy to get wrong. Each test runs on Redis and on Orlop. */
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { WRONG_TYPE } from '../../src/protocol/resp/reply.js';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { block, countBlocked } from '../support/blockedClients.js';
import { openClient } from '../support/openClient.js';
import { type RedisServer, startRedis } from '../support/redisServer.js';
import { RespClient, type RespValue } from '../support/respClient.js';
import { subscribeToEvents } from './differential/events.js';

const MAX = '18446744073709551615';
const NO_GROUP = new Error(
  "NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option",
);
const entry = (id: string, value = 'v'): RespValue => [id, ['f', value]];

let orlop: TestServer;
let redis: RedisServer;

beforeAll(async () => {
  const flags = ['--resp-port', '0', '--threads', '2', '--quota', '1=256kb:noeviction'];
  [orlop, redis] = await Promise.all([startServer({ flags }), startRedis(['--hz', '100'])]);
});

afterAll(() => Promise.all([orlop?.stop('SIGKILL'), redis?.stop()]));

describe.each(['Redis 8.8.0', 'Orlop'])('in %s', (server) => {
  const isOrlop = server === 'Orlop';
  const port = (): number => (isOrlop ? orlop.respPort : redis.port);
  let client: RespClient;

  beforeAll(async () => {
    client = await RespClient.connect(port());
    return () => client.close();
  });

  /** Runs commands that are separated by semicolons, and returns the last reply. */
  async function run(lines: string): Promise<RespValue> {
    let reply: RespValue = null;
    for (const line of lines.split('; ')) reply = await client.call(...line.split(' '));
    return reply;
  }

  const wait = async (line: string) => block(client, await openClient(port()), line);
  const fieldOf = (reply: RespValue, name: string): RespValue | undefined => {
    const words = reply as RespValue[];
    return words[words.indexOf(name) + 1];
  };
  const lagOf = async (lines: string) =>
    fieldOf(((await run(`${lines}; XINFO GROUPS s`)) as RespValue[]).at(-1) ?? [], 'lag');
  const deliveriesOf = async (lines: string) =>
    ((await run(`${lines}; XPENDING s g - + 9`)) as RespValue[][]).map((pending) => pending[3]);

  beforeEach(async () => {
    // A flush could still invalidate all keys of a client that starts to track just after it.
    await client.call('DEL', 's', ...((await run('KEYS *')) as string[]));
    await run('XADD s 1 f v; XADD s 2 f v; XADD s 3 f v; XGROUP CREATE s g 0');
  });

  it('BLOCK is whole milliseconds, and does not wait in a script or a transaction', async () => {
    expect(await run('XREAD BLOCK 0.5 STREAMS s $')).toEqual(
      new Error('ERR timeout is not an integer or out of range'),
    );
    expect(await client.raw('XREAD', 'BLOCK', 1, 'STREAMS', 's', '$')).toBe('*-1\r\n');
    expect(await run('MULTI; XREAD BLOCK 0 STREAMS s $; EXEC')).toEqual([null]);
    expect(await run('EVAL return(redis.call(unpack(ARGV))) 0 XREAD BLOCK 0 STREAMS s $')).toBe(
      null,
    );
  });

  it('a read of history never waits, and names the key even with no entries', async () => {
    expect(await run('XREADGROUP GROUP g c BLOCK 0 STREAMS s 0')).toEqual([['s', []]]);
  });

  it.each([
    ['its key is deleted', 'DEL s', NO_GROUP],
    ['its key expires', 'PEXPIRE s 1', NO_GROUP],
    ['its database is flushed', 'FLUSHDB', NO_GROUP],
    ['its group is destroyed', 'XGROUP DESTROY s g', NO_GROUP],
    ['SET replaces its key', 'SET s 1', new Error(WRONG_TYPE)],
  ])('a blocked XREADGROUP gets an error when %s', async (_, line, error) => {
    await run('XGROUP SETID s g $');
    const { reply } = await wait('XREADGROUP GROUP g c BLOCK 0 STREAMS s >');
    await run(line);
    expect(await reply).toEqual(error);
  });

  it('a blocked XREAD waits on with its old id when its key is deleted or replaced', async () => {
    const { reply } = await wait('XREAD BLOCK 0 STREAMS s $');
    await run('DEL s; SET s 1; DEL s; XADD s 3 f old; XADD s 4 f new');
    expect(await reply).toEqual([['s', [entry('4-0', 'new')]]]);
  });

  it('an entry wakes all plain readers, and the first consumer of each group', async () => {
    await run('XGROUP SETID s g $; XGROUP CREATE s h $');
    const woken = [];
    for (const keys of ['s $', 'absent s 0 $'])
      woken.push(await wait(`XREAD BLOCK 0 STREAMS ${keys}`));
    for (const group of ['g', 'h'])
      woken.push(await wait(`XREADGROUP GROUP ${group} a BLOCK 0 STREAMS s >`));
    const ahead = await wait('XREAD BLOCK 0 STREAMS s 4');
    const second = await wait('XREADGROUP GROUP g b BLOCK 0 STREAMS s >');
    const third = await wait('XREADGROUP GROUP g c BLOCK 0 STREAMS s >');
    await run('XADD s 4 f v');
    for (const { reply } of woken) expect(await reply).toEqual([['s', [entry('4-0')]]]);
    await run('XADD s 5 f v');
    for (const { reply } of [ahead, second]) expect(await reply).toEqual([['s', [entry('5-0')]]]);
    expect(await run(`CLIENT UNBLOCK ${third.id}`)).toBe(1);
    expect(await third.reply).toBe(null);
  });

  it('XGROUP SETID wakes no consumer in Redis; Orlop serves one that has entries', async () => {
    await run('XGROUP SETID s g $');
    const { reply } = await wait('XREADGROUP GROUP g c BLOCK 0 STREAMS s >');
    await run('XGROUP SETID s g 2');
    if (isOrlop) expect(await reply).toEqual([['s', [entry('3-0')]]]);
    else expect(await countBlocked(client)).toBe(1);
  });

  it.each([
    'XREADGROUP GROUP g c STREAMS s >',
    'XACK s g 1',
    'XCLAIM s g d 0 1',
    'XAUTOCLAIM s g d 0 0',
    'XSETID s 9',
    'XGROUP CREATE s h 0',
  ])('%s breaks no WATCH and invalidates nothing in Redis; in Orlop it does', async (line) => {
    await run('XREADGROUP GROUP g c COUNT 1 STREAMS s >');
    const [watcher, tracker] = [await openClient(port()), await openClient(port(), 3)];
    await watcher.call('WATCH', 's');
    await tracker.pipeline([
      ['CLIENT', 'TRACKING', 'ON'],
      ['XLEN', 's'],
      ['GET', 'mark'],
    ]);
    await run(`${line}; SET mark 1`);
    const [, , exec] = await watcher.pipeline([['MULTI'], ['XLEN', 's'], ['EXEC']]);
    expect(exec?.raw).toBe(isOrlop ? '*-1\r\n' : '*1\r\n:3\r\n');
    const expected = isOrlop ? ['mark', 's'] : ['mark'];
    const keys: unknown[] = [];
    while (keys.length < expected.length)
      keys.push(...((await tracker.read()).items?.[1]?.items ?? []).map(({ text }) => text));
    expect(keys.sort()).toEqual(expected);
  });

  it('reads and claims raise only xgroup-createconsumer; a trimming XADD raises two', async () => {
    const takeEvents = await subscribeToEvents(port(), client, 'EA');
    onTestFinished(
      async () => void (await client.call('CONFIG', 'SET', 'notify-keyspace-events', '')),
    );
    await run('XREADGROUP GROUP g a STREAMS s 0; XREADGROUP GROUP g a STREAMS s >; XACK s g 1');
    await run('XCLAIM s g b 0 9; XAUTOCLAIM s g c 0 9; XCLAIM s g b 0 2; XADD s MAXLEN 1 4 f v');
    const events = await takeEvents('s', (command) => client.call(...command));
    expect(events.slice(0, -1).map((event) => event.replace(/^.*:/, ''))).toEqual([
      ...new Array(3).fill('xgroup-createconsumer s'),
      ...['xadd s', 'xtrim s'],
    ]);
  });

  it('removed entries stay pending, until a claim drops them however briefly idle', async () => {
    await run('XREADGROUP GROUP g c STREAMS s >; XDEL s 2; XTRIM s MINID 2');
    expect(
      await client.raw('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 2, 'STREAMS', 's', 0),
    ).toContain('1-0\r\n*-1\r\n*2\r\n$3\r\n2-0\r\n*-1\r\n');
    expect(await run('XCLAIM s g d 999999 1')).toEqual([]);
    expect(await run('XAUTOCLAIM s g d 999999 0')).toEqual(['0-0', [], ['2-0']]);
    expect(await run('XPENDING s g')).toEqual([1, '3-0', '3-0', [['c', '1']]]);
  });

  it('history raises the delivery count, JUSTID keeps it, a new delivery resets it', async () => {
    const read = 'XREADGROUP GROUP g c COUNT 1 STREAMS s';
    expect(await deliveriesOf(`${read} >; ${read} 0`)).toEqual([2]);
    expect(await deliveriesOf('XCLAIM s g c 0 1 JUSTID')).toEqual([2]);
    expect(await deliveriesOf('XCLAIM s g c 0 1')).toEqual([3]);
    expect(await deliveriesOf(`XGROUP SETID s g 0; ${read} >`)).toEqual([1]);
  });

  it('the lag is null after an XDEL ahead of a group, or for one created midway', async () => {
    expect(await lagOf('XREADGROUP GROUP g c COUNT 1 STREAMS s >')).toBe(2);
    expect(await lagOf('XGROUP CREATE s h 2')).toBe(null);
    expect(await lagOf('XGROUP DESTROY s h; XDEL s 2')).toBe(null);
  });

  it('the lag is the length after a trim past the group', async () => {
    expect(await lagOf('XREADGROUP GROUP g c COUNT 1 STREAMS s >; XTRIM s MAXLEN 1')).toBe(1);
  });

  it('XREAD + gives the last entry that remains', async () => {
    expect(await run('XDEL s 3; XREAD STREAMS s +')).toEqual([['s', [entry('2-0')]]]);
  });

  it('COUNT 0 is a null array for XRANGE, and means all for XREAD', async () => {
    expect(await client.raw('XRANGE', 's', '-', '+', 'COUNT', 0)).toBe('*-1\r\n');
    expect(await run('XREAD COUNT 0 STREAMS s 1')).toEqual([['s', [entry('2-0'), entry('3-0')]]]);
  });

  it('the end (2 includes 2-0', async () => {
    expect(await run('XRANGE s (1 (2')).toEqual([entry('2-0')]);
  });

  it('an empty stream stays, with its last id', async () => {
    expect(await run('XGROUP DESTROY s g; XTRIM s MAXLEN 0; TYPE s')).toBe('stream');
    expect(await run('XADD s 3-* f v')).toBe('3-1');
  });

  it('fields may repeat, and stay a flat array in RESP3, where XREAD is a map', async () => {
    await run('XADD s 4 a 1 a 2');
    const frame = await (await openClient(port(), 3)).raw('XREAD', 'STREAMS', 's', 3);
    expect(frame.replaceAll('\r\n', ' ')).toBe('%1 $1 s *1 *2 $3 4-0 *4 $1 a $1 1 $1 a $1 2 ');
  });

  it("XPENDING's count for a consumer is a string", async () => {
    const reply = await run('XREADGROUP GROUP g c STREAMS s >; XPENDING s g');
    expect(reply).toEqual([3, '1-0', '3-0', [['c', '3']]]);
  });

  it('both halves of an id use 64 bits, and * follows an id from the future', async () => {
    expect(await run(`XADD s 18446744073709551614-${MAX} f v; XADD s * f v`)).toBe(`${MAX}-0`);
    expect(`${await run(`XADD s ${MAX}-${MAX} f v; XADD s * f v`)}`).toMatch(/has exhausted/);
  });

  it('~ removes whole blocks in Redis and is exact in Orlop, up to 10,000 a call', async () => {
    await client.call('EVAL', "for n = 4, 10350 do redis.call('xadd', 's', n, 'f', 'v') end", 0);
    expect(await run('XTRIM s MAXLEN ~ 10')).toBe(10_000);
    expect(await run('XTRIM s MAXLEN ~ 10')).toBe(isOrlop ? 340 : 300);
  });

  it('MAXLEN ~ leaves a stream alone that is only a little too long', async () => {
    await client.call('EVAL', "for n = 4, 1009 do redis.call('xadd', 's', n, 'f', 'v') end", 0);
    expect(await run('XTRIM s MAXLEN ~ 1000')).toBe(0);
    expect(await run('XADD s MAXLEN ~ 1000 * f v; XLEN s')).toBe(isOrlop ? 1000 : 1010);
    expect(await run('XADD s MAXLEN 1000 * f v; XLEN s')).toBe(1000);
  });

  it('XINFO STREAM has 16 fields', async () => {
    expect(await run('XINFO STREAM s')).toHaveLength(32);
  });

  it('when full, XADD and XGROUP CREATE get OOM, and consumers can still drain', async () => {
    onTestFinished(
      async () => void (await run(isOrlop ? 'SELECT 0' : 'SELECT 0; CONFIG SET maxmemory 0')),
    );
    await run('SELECT 1; XADD s 1 f v; XADD s 2 f v; XGROUP CREATE s g 0');
    if (!isOrlop) await run('CONFIG SET maxmemory 1');
    for (let bytes = 2 ** 18; bytes >= 1; bytes /= 2)
      await run(`APPEND filler ${'x'.repeat(bytes)}`);
    for (const line of ['XADD s 3 f v', 'XGROUP CREATE s h 0'])
      expect(`${await run(line)}`).toMatch(/OOM/);
    expect(await run('XREADGROUP GROUP g c COUNT 1 STREAMS s >')).toEqual([['s', [entry('1-0')]]]);
    expect(await run('MULTI; XCLAIM s g d 0 1 JUSTID; EXEC')).toEqual([['1-0']]);
    expect([await run('XACK s g 1'), await run('XTRIM s MAXLEN 0')]).toEqual([1, 2]);
  });
});

it('Orlop names the additions of Redis 8 that it lacks, and its own limits', async () => {
  const client = await openClient(orlop.respPort);
  const errorOf = async (line: string) =>
    ((await client.call(...line.split(' '))) as Error).message;
  for (const line of [
    'XADD s ACKED * f v',
    'XADD s IDMP p 1 * f v',
    'XTRIM s MAXLEN 0 DELREF',
    'XREADGROUP GROUP g c CLAIM 1 STREAMS s >',
  ])
    expect(await errorOf(line)).toMatch(/^ERR Orlop does not support the stream option [A-Z]+$/);
  for (const name of ['XDELEX', 'XACKDEL', 'XNACK', 'XCFGSET', 'XIDMPRECORD'])
    expect(await errorOf(`${name} s`)).toMatch(`unknown command '${name}'`);
  expect(await errorOf(`XGROUP CREATE t ${'g'.repeat(1025)} 0 MKSTREAM`)).toMatch('limit of 1024');
  await client.call('XGROUP', 'CREATE', 't', 'g', 0, 'MKSTREAM');
  expect(await errorOf('XREADGROUP GROUP g c STREAMS t t > >')).toMatch('only once');
  expect(await client.call('XGROUP', 'HELP')).toContain('XGROUP CREATE: Creates a consumer group.');
});
