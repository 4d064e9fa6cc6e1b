/** A connection that believes it has peers, on a single node's pipeline that can fail requests. */

import { expect, it, vi } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { STATUSES } from '../../../../src/protocol/status.js';
import { statusErrorText } from '../../../../src/redis/port/errorReplies.js';
import { principalWith } from '../../../support/accessHarness.js';
import { replayLine, seed } from '../../../support/seed.js';
import { connect, newNode, type Options, withoutDirectAccess } from './support/localNode.js';

const PARTIAL = /^-ERR the batch may have run in part; a slot failed with: /;
const SPLIT_ALL: Options = { limits: { respCrossSlot: 'split' } };

const transaction = (...commands: string[]): string[] => ['MULTI', ...commands, 'EXEC'];
const msetOf = (count: number): string =>
  `MSET ${Array.from({ length: count }, (_, n) => `k${n} ${n}`).join(' ')}`;

it('gives the replies of a single node to random pipelines of batches', async () => {
  const random = seededRandom(seed);
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)] as T;
  const some = (make: () => string): string[] => Array.from({ length: 1 + random.below(6) }, make);
  const key = (): string => pick(['{a}1', '{a}2', '{b}1', 'c', 'd']);
  const mset = (): string => `MSET ${some(() => `${key()} ${random.below(99)}`).join(' ')}`;
  const forms = [
    mset,
    () => `${mset()} ${pick([key(), `${key()} ${'x'.repeat(1025)}`])}`,
    () => `${pick(['MGET', 'DEL', 'UNLINK', 'EXISTS', 'TOUCH'])} ${some(key).join(' ')}`,
    () => `${pick(['INCR', 'GET', 'LPOP'])} ${key()}`,
    () => `RPUSH ${key()} x`,
    () => pick(['RENAME {a}1 {a}2', 'ECHO hello']),
  ];
  const batches = Array.from({ length: 60 }, () => [
    ...transaction(...some(() => pick(forms)())),
    mset(),
    `APPEND ${key()} 1`,
  ]);
  const commands = batches.flat();
  const single = await connect(newNode(), { hasPeers: false });
  const split = await connect(newNode(), SPLIT_ALL);
  const replay = replayLine('test/unit/redis/port/splitBatch.ci.test.ts');
  expect(await split(...commands), replay).toEqual(await single(...commands));
});

it('splits a transaction of blind writes and expiries by default', async () => {
  const send = await connect(newNode());
  const writes = ['MSET a 1 b 2', 'SET c 3 ex 60', 'SETEX d 60 4', 'PEXPIRE a 60000', 'UNLINK b e'];
  expect((await send(...transaction(...writes))).at(-1)).toBe('*5 +OK +OK +OK :1 :1');
});

it('splits a transaction that only reads, also in a durable database', async () => {
  const node = newNode();
  vi.spyOn(node.view, 'durable', 'get').mockReturnValue(1 << 2);
  const send = await connect(node);
  const reads = transaction('EXISTS a', 'PTTL b', 'MGET a b', 'HLEN c');
  for (const database of [0, 2]) {
    const replies = await send(`SELECT ${database}`, 'MSET a 1 b 2', ...reads);
    expect(replies.at(-1)).toBe('*4 :1 :-1 *2 $1 1 $1 2 :0');
  }
});

it.each([
  ...['GET b', 'MGET a b', 'EXISTS b', 'INCR b', 'RPUSH b x', 'HSET b f 1', 'GETDEL b'],
  ...['SET b 1 NX', 'SET b 1 EX 60 GET', 'DELEX b IFEQ 1', 'EVAL return 1 b'],
])('refuses a transaction on two slots with %s by default', async (command) => {
  const send = await connect(newNode());
  expect((await send(...transaction('SET a 1', command), 'EXISTS a b')).slice(-2)).toEqual([
    expect.stringMatching(/^-CROSSSLOT .* hash tag, .* --unsharded-databases$/),
    ':0',
  ]);
});

it('splits a transaction in a durable database only if the setting says so', async () => {
  const node = newNode();
  vi.spyOn(node.view, 'durable', 'get').mockReturnValue(1 << 2);
  const batch = transaction('SET a 1', 'SET b 1');
  const send = await connect(node);
  expect((await send(...batch)).at(-1)).toBe('*2 +OK +OK');
  expect((await send('SELECT 2', ...batch, 'EXISTS a b', 'MSET a 1 b 1')).slice(-3)).toEqual([
    expect.stringMatching(/^-CROSSSLOT .* hash tag/),
    ':0',
    '+OK',
  ]);
  const split = await connect(node, SPLIT_ALL);
  expect((await split('SELECT 2', ...batch)).at(-1)).toBe('*2 +OK +OK');
});

it('stores thousands of slots before the next command starts', async () => {
  const send = await connect(newNode());
  expect(await send(msetOf(2000), 'MGET k0 k1999')).toEqual(['+OK', '*2 $1 0 $4 1999']);
});

it('runs the other slots if one fails, and does not invite a retry', async () => {
  const send = await connect(newNode(), SPLIT_ALL);
  expect(await send('MSET BUSY 1 a 1', 'GET a')).toEqual([expect.stringMatching(PARTIAL), '$1 1']);
  const replies = await send(...transaction('INCR a', 'INCR UNAVAILABLE', 'DEL b BUSY', 'INCR a'));
  expect(replies.at(-1)).toMatch(/^\*4 :2 -ERR the batch .* CLUSTERDOWN .* -ERR the batch .* :3$/);
});

it('an error of one slot is the whole reply of a command on several', async () => {
  const send = await connect(newNode());
  expect(await send('SET a 1', 'MGET a BUSY', 'DEL {a}1 a BUSY', 'EXISTS a b')).toEqual([
    '+OK',
    expect.stringMatching(/^-TRYAGAIN/),
    expect.stringMatching(/^-ERR not all keys were deleted: TRYAGAIN/),
    ':0',
  ]);
});

// Clients do not expect an error among the replies of reads, and may repeat all of them.
it.each([
  ['BUSY', /^-TRYAGAIN/],
  ['UNAVAILABLE', /^-CLUSTERDOWN/],
  ['OUTCOME_UNKNOWN', /^-/],
])('fails a transaction of reads as a whole if one slot is %s', async (key, error) => {
  const send = await connect(newNode(), SPLIT_ALL);
  for (const read of [`MGET a ${key}`, `PTTL ${key}`, `EXISTS ${key} b`]) {
    const reply = (await send(...transaction('PTTL a', read, 'GET b'))).at(-1);
    expect(reply).toMatch(error);
    expect(reply).not.toMatch(PARTIAL);
  }
});

it('gives the usual error only if certainly no slot ran', async () => {
  const send = await connect(newNode());
  expect(await send('MSET BUSY 1 TIMEOUT 1', 'MSET BUSY 1 OUTCOME_UNKNOWN 1')).toEqual([
    expect.stringMatching(/^-TRYAGAIN/),
    expect.stringMatching(PARTIAL),
  ]);
});

// go-redis 9.22 repeats a command after each of these errors, and node-redis 6.4 with Sentinel
// repeats a write up to 16 times after READONLY.
const REPEATED = /^-(TRYAGAIN|CLUSTERDOWN|READONLY|LOADING|MASTERDOWN|NOREPLICAS)/;

// The data log reports a failed disk after the write has been applied.
it.each(['OUTCOME_UNKNOWN', 'DISK_FULL', 'DISK_FAILED', 'INTERNAL'])(
  'gives no error that go-redis 9.22 or node-redis 6.4 repeat for a write that ends with %s',
  async (status) => {
    const send = await connect(withoutDirectAccess(newNode()), SPLIT_ALL);
    for (const commands of [
      [`INCR ${status}`],
      [`EVAL return 1 ${status}`],
      [`MSET BUSY 1 ${status} 1`],
      [`DEL NO_MASTER ${status}`],
      transaction('INCR UNAVAILABLE', `INCR ${status}`),
    ]) {
      const reply = (await send(...commands)).at(-1);
      expect(reply).toMatch(/^(\*2 )?-/);
      expect(reply).not.toMatch(REPEATED);
    }
  },
);

// go-redis 9.22 repeats a whole transaction if its first command has such an error.
it('gives no such error for a server command of a transaction whose writes have run', async () => {
  const send = await connect(newNode(), SPLIT_ALL);
  const replies = await send(...transaction('PUBLISH BUSY x', 'INCR a'));
  expect(replies.at(-1)).toMatch(/^\*2 -ERR .*: TRYAGAIN .* :1$/);
});

// Predis 3.6 repeats a command after LOADING, and doubles its pause each time, so that it would
// wait twice as long as a failover takes.
it('replies to no status with LOADING, READONLY, MASTERDOWN or NOREPLICAS', () => {
  const repeated = STATUSES.flatMap(({ code, name }) => {
    const word = REPEATED.exec(`-${statusErrorText(code)}`)?.[1];
    return word === undefined ? [] : `${name} ${word}`;
  });
  expect(repeated).toEqual([
    ...['BUSY TRYAGAIN', 'TIMEOUT TRYAGAIN', 'SHUTTING_DOWN TRYAGAIN'],
    ...['UNAVAILABLE CLUSTERDOWN', 'NO_MASTER CLUSTERDOWN'],
  ]);
});

const ALL = [{ allow: ['read', 'write'] }];
const WRITES_A = [{ allow: ['read'] }, { allow: ['write'], prefixes: ['a', '{b}1'] }];
const LONG_SETS = Array.from({ length: 9 }, () => `SET b ${'x'.repeat(1000)}`);

it.each<[string, string[], RegExp, Options & { grants?: object[]; firewall?: object }]>([
  ['the setting', ['MSET a 1 b 1'], /^-CROSSSLOT/, { limits: { respCrossSlot: 'refuse' } }],
  ['a watch', ['WATCH a', ...transaction('SET a 1', 'SET b 1')], /^-CROSSSLOT/, {}],
  ['a command on two slots', transaction('SET a 1', 'RENAME b c'), /^-CROSSSLOT/, {}],
  ['a condition', ['MSETNX a 1 b 1'], /^-CROSSSLOT/, {}],
  ['an empty key', ['MSET a 1 b 1  1'], /^-ERR a key must have/, {}],
  [
    'its size',
    transaction('SET a 1', ...LONG_SETS),
    /^-ERR .* exceeds the size limit/,
    { limits: { maxFrameBytes: 8192 } },
  ],
  ['a role', ['MSET a 1 {b}1 1 {b}2 1'], /^-NOPERM/, { grants: WRITES_A }],
  ['a role', transaction('SET a 1', 'DEL {b}1 c'), /^-EXECABORT .* NOPERM/, { grants: WRITES_A }],
  [
    'a rate limit',
    transaction('SET a 1', 'SET b 1', 'SET c 1'),
    /^-ERR too many requests/,
    { firewall: { users: { ann: { 'requests-per-second': 1, burst: 2 } } } },
  ],
  [
    'the budget of work',
    transaction('SET a 1', ...new Array(5).fill(msetOf(90))),
    /^-ERR .*max-work 1000/,
    { firewall: { roles: { own: { 'max-work': 1000 } } } },
  ],
])('runs nothing of a batch that is refused for %s', async (_, commands, refusal, options) => {
  const node = newNode();
  const principal = await principalWith(options.grants ?? ALL, options.firewall);
  const send = await connect(node, { ...options, principal });
  expect((await send(...commands)).at(-1)).toMatch(refusal);
  expect(await (await connect(node))('EXISTS a')).toEqual([':0']);
});

it('counts the commands of a batch against the rate limit, not its slots', async () => {
  const principal = await principalWith(ALL, {
    users: { ann: { 'requests-per-second': 1, burst: 3 } },
  });
  const send = await connect(newNode(), { ...SPLIT_ALL, principal });
  const replies = await send(msetOf(300), ...transaction('MGET k0 k299', 'GET k1'), 'GET k1');
  expect([replies[0], ...replies.slice(-2)]).toEqual([
    '+OK',
    '*2 *2 $1 0 $3 299 $1 1',
    expect.stringMatching(/^-ERR too many requests/),
  ]);
});
