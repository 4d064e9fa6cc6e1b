/** Every command of the Redis port, with a low budget of work and data that exceeds it. */
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { KEYED_COMMANDS, KEYSPACE_COMMANDS } from '../../src/redis/engine/commandTable.js';
import { arityError, fitsArity } from '../../src/redis/engine/redisCommand.js';
import { SERVER_COMMANDS } from '../../src/redis/port/serverCommandTable.js';
import { argumentListsOf, fillCommand } from '../support/commandExamples.js';
import { RespClient } from '../support/respClient.js';
import { keyOf, request, SecretFolder, usersFile } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';

const OVER_BUDGET = /^-ERR the request exceeds its budget of work \(max-work 1000\)/;
const GROUPS = ['string', 'hash', 'list', 'set', 'sorted-set'];
/** Reading a value of this many elements exceeds the budget. */
const ELEMENTS = 90_000;
/** They need only the type or the expiry of a key that exists, and has no expiry. */
const METADATA_ONLY = `setnx msetnx touch type ttl pttl expiretime pexpiretime persist memory|usage
  object|encoding`.split(/\s+/);
/** A bit that stays as it is, or is found at once, costs nothing. */
const WHOLE_BITMAP: Readonly<Record<string, (string | number)[]>> = {
  setbit: ['setbit', 'string', 0, 1],
  bitpos: ['bitpos', 'zeros', 1],
};
/** Commands that can read a whole collection. The unit tests check the charges of every command. */
const WHOLE_COLLECTION = `hgetall hkeys hvals lrange lpos lrem linsert smembers sunion sinter sdiff
  sunionstore sinterstore sdiffstore zrange zrevrange zrangebyscore zrevrangebyscore zrangebylex
  zrevrangebylex zrangestore zunion zinter zdiff zunionstore zinterstore zdiffstore sort
  sort_ro`.split(/\s+/);
const LOOP = 'for i = 1, 1e6 do end';

/** The server commands whose work depends on stored data, with arguments that exceed the budget. */
const CHARGED: Readonly<Record<string, readonly (string | number)[]>> = {
  scan: [0, 'MATCH', `*[${'ab'.repeat(50)}]`, 'COUNT', 1000],
  keys: ['*absent'],
  eval: [LOOP, 0],
  eval_ro: [LOOP, 0],
  'script|load': [`local x = 0 ${'x = x + 1 '.repeat(50_000)}`],
};
/** All others, by what bounds them apart from the charge for their arguments. */
const BOUNDED: Readonly<Record<string, string>> = {
  'nothing else varies': `auth hello ping echo quit reset select readonly readwrite time acl|whoami
    client|getname client|setname client|setinfo client|id client|info client|help multi discard
    watch unwatch script|exists script|flush script|help script|kill pubsub|help cluster|keyslot
    cluster|myid role client|reply flushall flushdb wait sentinel|get-master-addr-by-name
    sentinel|master sentinel|masters sentinel|sentinels sentinel|replicas sentinel|slaves
    sentinel|help memory|purge`,
  'the size of a table, a log or the cluster': `command command|count command|docs command|getkeys
    command|info command|list config|get info slowlog|get slowlog|len client|list cluster|info
    client|kill client|unblock slowlog|reset config|set config|resetstat
    cluster|nodes cluster|shards cluster|slots object|help xgroup|help xinfo|help monitor`,
  'the limits of tracking': 'client|tracking client|caching client|getredir client|trackinginfo',
  'pages of a fixed size, in fair turns': 'dbsize randomkey',
  'the budget of a CALL': 'exec evalsha evalsha_ro',
  'the limits and budgets of pub/sub, which have tests of their own': `publish spublish subscribe
    psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe pubsub|channels pubsub|numpat
    pubsub|numsub pubsub|shardchannels pubsub|shardnumsub`,
};

let server: TestServer;
let root: RespClient;
let limited: RespClient;

async function logIn(user: string): Promise<RespClient> {
  const client = await RespClient.connect(server.respPort);
  expect(await client.call('AUTH', user, keyOf(user))).toBe('OK');
  return client;
}

beforeAll(async () => {
  const folder = new SecretFolder();
  const roles = { low: [{ allow: ['read', 'write', 'monitor'] }] };
  const users = folder.write('users.yaml', usersFile({ ann: ['low'], root: ['admin'] }, roles));
  const firewall = folder.write('firewall.yaml', 'roles: { low: { max-work: 1000 } }');
  const flags = ['--resp-port', '0', '--users-file', users, '--firewall-file', firewall];
  server = await startServer({ flags: [...flags, '--max-work', '2000000', '--max-value', '4mb'] });
  [root, limited] = [await logIn('root'), await logIn('ann')];
  for (const group of GROUPS) {
    // A search of a list compares only hashes, which costs less than reading.
    const elements = group === 'string' || group === 'list' ? 2 * ELEMENTS : ELEMENTS;
    const [reply] = await root.pipeline([fillCommand(group, group, elements)]);
    expect(reply?.raw).toMatch(/^[+:]/);
  }
  expect(await root.call('SETBIT', 'zeros', 24_000_000, 1)).toBe(0);
  const keys = Array.from({ length: 3000 }, (_, n) => `page:${'x'.repeat(900)}:${n}`);
  expect(await root.call('MSET', ...keys.flatMap((key) => [key, 'v']))).toBe('OK');
});

afterAll(async () => {
  for (const client of [root, limited]) client?.close();
  await server?.stop('SIGKILL');
});

it('refuses the commands that read all the data, and changes nothing', async () => {
  /** They replace the value without reading it, or need only its length or its expiry. */
  const unread = `get set setex psetex mset msetex del delex unlink exists incr decr incrby decrby
    incrbyfloat increx strlen getbit expire pexpire expireat pexpireat delifeq bitfield_ro`;
  const lengths = ['STRLEN', 'HLEN', 'LLEN', 'SCARD', 'ZCARD'];
  const sizes = () => root.pipeline(GROUPS.map((key, n) => [lengths[n] as string, key]));
  const before = await sizes();
  for (const { name, group } of KEYSPACE_COMMANDS) {
    if ([...unread.split(/\s+/), ...METADATA_ONLY].includes(name)) continue;
    // A HyperLogLog has at most 12 KiB.
    if (group === 'hyperloglog') continue;
    // They read no string, and the unit tests check their charges.
    if (group === 'stream') continue;
    const key = name.startsWith('sort') ? 'list' : GROUPS.includes(group) ? group : 'string';
    if (key !== 'string' && !WHOLE_COLLECTION.includes(name)) continue;
    let reply = '';
    const lists = name in WHOLE_BITMAP ? [WHOLE_BITMAP[name] ?? []] : argumentListsOf(name, key);
    for (const words of lists) {
      // A destination is replaced without being read.
      if (name.endsWith('store') && words[1] === key) continue;
      // The first write of the transaction would show an effect.
      const replies = await limited.pipeline([['MULTI'], ['SET', 'mark', 1], words, ['EXEC']]);
      reply = replies.at(-1)?.raw.replace(/^\*2\r\n/, '') ?? '';
      if (OVER_BUDGET.test(reply)) break;
      await root.call('DEL', 'mark', 'other');
    }
    expect(reply, name).toMatch(OVER_BUDGET);
    expect(await root.call('EXISTS', 'mark', 'other'), name).toBe(0);
  }
  expect(await sizes()).toEqual(before);
});

it('does not charge a command for a value that it does not use', async () => {
  for (const name of METADATA_ONLY) {
    const words = name.endsWith('setnx') ? [name, 'list', 'v'] : [...name.split('|'), 'list'];
    const replies = await limited.pipeline([['MULTI'], words, ['EXEC']]);
    expect(replies.at(-1)?.raw, name).toMatch(/^\*1\r\n([+:]|\$9\r\nquicklist)/);
  }
});

it('refuses every command with more arguments than the budget pays for', async () => {
  const operands = Array.from({ length: 4000 }, (_, n) => n);
  for (const row of [...KEYED_COMMANDS, ...SERVER_COMMANDS]) {
    if (row.name === 'command') continue;
    const words = [...row.name.split('|'), ...operands];
    if (!('keys' in row) && row.name !== 'ping') {
      expect(await limited.raw(...words), row.name).toMatch(OVER_BUDGET);
      continue;
    }
    // The core makes no objects of the arguments of its commands, so only keeping them is charged.
    const [, queued] = await limited.pipeline([['MULTI'], words, ['DISCARD']]);
    const refusal = fitsArity(row, words.length) ? OVER_BUDGET : `-${arityError(row)}`;
    expect(queued?.raw, row.name).toMatch(refusal);
  }
  expect(await limited.raw('RPUSH', 'short', ...operands)).toMatch(OVER_BUDGET);
  expect(await root.call('RPUSH', 'short', ...operands)).toBe(operands.length);
});

it('charges or bounds every server command', async () => {
  const bounded = Object.values(BOUNDED).flatMap((names) => names.split(/\s+/));
  const scripts = KEYED_COMMANDS.filter(({ group }) => group === 'scripting');
  const names = [...SERVER_COMMANDS, ...scripts].map(({ name }) => name);
  expect([...Object.keys(CHARGED), ...bounded].sort()).toEqual(names.sort());
  for (const [name, args] of Object.entries(CHARGED)) {
    expect(await limited.raw(...name.split('|'), ...args), name).toMatch(OVER_BUDGET);
    expect(await root.raw(...name.split('|'), ...args), name).not.toMatch(/^-/);
  }
});

it('discards the transaction after a WATCH that exceeds the budget', async () => {
  const keys = Array.from({ length: 300 }, (_, n) => `watched:${n}`);
  const commands = [['WATCH', ...keys], ['MULTI'], ['SET', 'mark', 1], ['EXEC']];
  const replies = await limited.pipeline(commands);
  expect(replies[0]?.raw).toMatch(OVER_BUDGET);
  expect(replies[3]?.raw).toMatch(/^-EXECABORT/);
  expect(await root.call('EXISTS', 'mark')).toBe(0);
});

it('runs no server command of a transaction that exceeds the budget', async () => {
  const commands = [['MULTI'], ['CLIENT', 'SETNAME', 'ran'], ['EVAL', LOOP, 0], ['EXEC']];
  const [count, ...errors] = (await limited.pipeline(commands))[3]?.raw.trim().split('\r\n') ?? [];
  expect(count).toBe('*2');
  for (const text of errors) expect(text).toMatch(OVER_BUDGET);
  expect(await limited.call('CLIENT', 'GETNAME')).toBe(null);
});

it('stops queuing commands when the budget cannot pay for their arguments', async () => {
  const commands = Array.from({ length: 1000 }, () => ['SET', 'mark', 1]);
  const replies = await limited.pipeline([['MULTI'], ...commands, ['EXEC']]);
  expect(replies.at(-2)?.raw).toMatch(OVER_BUDGET);
  expect(replies.at(-1)?.raw).toMatch(/^-EXECABORT/);
});

it('does not copy the source of each EVALSHA into a transaction', async () => {
  const sha = String(await root.call('SCRIPT', 'LOAD', `return 1 --${'x'.repeat(100_000)}`));
  const commands = Array.from({ length: 60 }, () => ['EVALSHA', sha, 0]);
  // With tracking, a transaction becomes a CALL even on a single node.
  const client = await logIn('root');
  onTestFinished(() => client.close());
  await client.call('CLIENT', 'TRACKING', 'ON');
  const replies = await client.pipeline([['MULTI'], ...commands, ['EXEC']]);
  expect(replies.at(-1)?.raw).toBe(`*60\r\n${':1\r\n'.repeat(60)}`);
});

it('counts the refusals', async () => {
  expect(await limited.raw('LRANGE', 'list', 0, -1)).toMatch(OVER_BUDGET);
  const headers = { authorization: `Bearer ${keyOf('root')}` };
  const metrics = await fetch(`http://127.0.0.1:${server.port}/metrics`, { headers });
  expect(await metrics.text()).toMatch(/^orlop_refusals_total\{[^}]*rule="work"[^}]*\} [1-9]/m);
});

it.each(['/v1/keys', '/v1/prefixes', '/v1/strong/keys'])(
  'counts a pattern that exceeds the budget of %s',
  async (path) => {
    const refusals = async (): Promise<number> => {
      const { text } = await request(server, keyOf('root'), '/metrics');
      return Number(/^orlop_refusals_total\{[^}]*rule="work"[^}]*\} (\d+)/m.exec(text)?.[1] ?? 0);
    };
    const key = 'x'.repeat(8000);
    await request(server, keyOf('root'), `/v1/strong/keys/${key}`, { method: 'PUT', body: 'v' });
    const before = await refusals();
    const page = (cursor: string) =>
      request(server, keyOf('ann'), `${path}?match=*${'x'.repeat(500)}y&cursor=${cursor}`);
    let reply = await page('');
    // A page ends before the costly key, unless it starts with it.
    if (reply.status === 200) reply = await page(JSON.parse(reply.text).cursor);
    expect(reply.status).toBe(413);
    expect(await refusals()).toBeGreaterThan(before);
  },
);
