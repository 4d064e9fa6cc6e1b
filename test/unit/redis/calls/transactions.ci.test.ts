/**
 * Guarantees of the staging area: cheap edits, all arenas, any size, pauses, and values on disk.
 */

import { beforeAll, describe, expect, test, vi } from 'vitest';
import type { Quota } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import * as wire from '../../../../src/protocol/wire.js';
import { KEYSPACE_COMMANDS } from '../../../../src/redis/engine/commandTable.js';
import { fitsArity, keysOf } from '../../../../src/redis/engine/redisCommand.js';
import { loadScriptEngine } from '../../../../src/redis/scripting/evalCommands.js';
import { LOCAL_WRITER } from '../../../../src/security/principal.js';
import type { Lane } from '../../../../src/store/lane.js';
import { CallFixture, call } from '../../../support/callFixture.js';
import { argumentListsOf, fillCommand } from '../../../support/commandExamples.js';
import { MIB, Rig } from '../../../support/rig.js';
import { replayLine, seed } from '../../../support/seed.js';
import { nightlyAfterFirst } from '../../../support/sets.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';
import { encodeStub } from '../../../support/wire.js';

/** Each command in `ARGV` is words. It returns the last reply. */
const SCRIPT = `local reply
  for _, line in ipairs(ARGV) do
    local words = {}
    for word in line:gmatch('%S+') do words[#words + 1] = word end
    reply = redis.call(unpack(words))
  end
  return reply`;
const scriptOf = (commands: string[]): string[] => ['eval', SCRIPT, '1', 'k', ...commands];
const times = <T>(length: number, make: (n: number) => T): T[] =>
  Array.from({ length }, (_, n) => make(n));

/** Adds an element that is too long for a stored tree. From 64 KiB on, its leaf is wide too. */
const addLong = (group: string, bytes: number): string[] =>
  fillCommand(group, 'k', 1).map((word) => word.replace('element:', 'x'.repeat(bytes)));

beforeAll(loadScriptEngine);

describe.each(nightlyAfterFirst([100_000, 20_000]))('with an element of %i bytes', (bytes) => {
  const COUNT = 20_000;

  test.each([
    ['set', 'smembers k', []],
    ['hash', 'hkeys k', []],
    ['list', 'lrange k 0 -1', []],
    ['sorted-set', 'zrange k 0 -1', []],
    ['sorted-set', 'zrange k 0 -1', ['nx']],
  ])('one command adds to a %s with little work for each: %s %j', async (group, list, options) => {
    const f = await CallFixture.start();
    const workOf = (words: string[]): number =>
      f.workOf(() => expect(f.runFor(50, [call(words)])[0]).toMatch(/^:/));
    const [name = '', key = '', ...elements] = fillCommand(group, 'k', COUNT);
    const adding = [name, key, ...options, ...elements];
    // The long element comes with the others, and then it is stored before them.
    const work = [workOf([...adding, ...addLong(group, bytes).slice(2)])];
    f.run(call('del k', addLong(group, bytes)));
    work.push(workOf(adding), workOf(adding));
    expect(Math.max(...work) / COUNT).toBeLessThan(10);
    const members = f.runFor(50, [call(list)])[0]?.match(/element:\d+|x+0/g);
    const expected = [`${'x'.repeat(bytes)}0`, ...times(COUNT, (n) => `element:${n}`)];
    expect([...new Set(members)].sort()).toEqual(expected.sort());
  });
});

describe.each([
  ['a transaction', (commands: string[]) => call(...commands)],
  ['a script', (commands: string[]) => call(scriptOf(commands))],
])('%s', (_, requestOf) => {
  const [ELEMENTS, EDITS] = [10_000, 2500];

  describe.each(nightlyAfterFirst([100_000, 0]))('with a long element of %i bytes', (longBytes) => {
    test.each([
      ['set', 'srem k element:N', 'scard', -EDITS],
      ['set', 'srem k absent:N', 'scard', 0],
      ['set', 'sadd k new:N', 'scard', EDITS],
      ['hash', 'hincrby k element:N 1', 'hlen', 0],
      ['list', 'lset k N new', 'llen', 0],
      ['list', 'rpop k', 'llen', -EDITS],
      ['sorted-set', 'zadd k N new:N', 'zcard', EDITS],
    ])('edits a large %s with little work each time: %s', async (group, line, size, change) => {
      const f = await CallFixture.start();
      f.run(
        call(
          ...(longBytes > 0 ? [addLong(group, longBytes)] : []),
          fillCommand(group, 'k', ELEMENTS),
        ),
      );
      const commands = times(EDITS, (n) => line.replaceAll('N', `${n}`));
      const work = f.workOf(() => expect(f.runFor(50, [requestOf(commands)])[0]).toMatch(/^[:+$]/));
      // One copy of the collection costs more than 60.
      expect(work / EDITS).toBeLessThan(35);
      expect(f.run(call(`${size} k`))).toEqual([`:${ELEMENTS + Math.sign(longBytes) + change}`]);
    });
  });

  test.each([
    `append k ${'x'.repeat(200)}`,
    'setrange k N00 x',
    'setbit k N000 1',
    'bitfield k incrby u8 N000 1 get u8 0',
  ])('edits a growing string with little work each time: %.20s', async (line) => {
    const f = await CallFixture.start();
    const commands = times(EDITS, (n) => line.replaceAll('N', `${n + 1}`));
    const work = f.workOf(() => expect(f.runFor(50, [requestOf(commands)])[0]).toMatch(/^[:*]/));
    // Copying the string would cost more than 400 on average.
    expect(work / EDITS).toBeLessThan(35);
  });

  test('edits a string as the same commands do one by one', async () => {
    const random = seededRandom(seed);
    const [f, alone] = [await CallFixture.start(), await CallFixture.start()];
    // The header of an item changes its form at 64 KiB.
    for (const size of [0, 300, 65_000]) {
      const at = (n: number, unit = 1): number => random.below(unit * (size + 20 * n + 1));
      const text = (): string => `${random.below(999)}`.repeat(1 + random.below(9));
      const field = (n: number): string => `${['u5', 'i16', 'i64'][random.below(3)]} ${at(n, 8)}`;
      const forms = [
        () => `append k ${text()}`,
        (n: number) => `setrange k ${at(n)} ${text()}`,
        (n: number) => `setbit k ${at(n, 8)} ${random.below(2)}`,
        (n: number) => `bitfield k incrby ${field(n)} 77 get ${field(n)} set ${field(n)} 3`,
      ];
      const edits = times(150, (n) => forms[random.below(forms.length)]?.(n) ?? '');
      const commands = ['del k', `setrange k ${size} x`, 'pexpireat k 4000000000000', ...edits];
      f.runFor(50, [requestOf(commands)]);
      for (const command of commands) alone.run(call(command));
      const state = call('digest k', 'strlen k', 'pexpiretime k');
      expect(f.run(state), replayLine('test/unit/redis/calls/transactions.ci.test.ts')).toEqual(
        alone.run(state),
      );
    }
  });

  test('that overflows its staging area moves to the large one, and is stored once', async () => {
    const f = await CallFixture.start();
    const closeGate = vi.spyOn(f.lane.arenaLanes[0] as Lane, 'closeGate');
    const keys = times(8, (n) => `{k}${n}`);
    const commands = ['incr {k}n', ...keys.map((key) => `setrange ${key} ${MIB - 1} x`)];
    expect(f.runFor(50, [requestOf(commands)])[0]).toMatch(new RegExp(`:${MIB}$`));
    expect(closeGate).toHaveBeenCalledOnce();
    expect(f.run(call('get {k}n', ['exists', ...keys]))).toEqual(['$1 1 :8']);
  });

  test('that overflows the large staging area stores nothing', async () => {
    const f = await CallFixture.start();
    const commands = times(70, (n) => `setrange {k}${n} ${MIB - 1} x`);
    expect(f.runFor(50, [requestOf(commands)])[0]).toMatch(/^-ERR .* exceed .*nothing was stored/);
    expect(f.runFor(50, [call('exists {k}0')])).toEqual([':0']);
  });

  test('is repeated if another lane writes its key while it is paused', async () => {
    const f = await CallFixture.start();
    f.run(call('set k 1'));
    f.pauseAfter(1, () => f.other.set('k', '10'));
    expect(f.run(requestOf(['incr k', 'incr k']))[0]).toMatch(/:12$/);
    expect(f.other.get('k')).toBe('12');
  });

  test('keeps its edits if another lane moves its keys while it is paused', async () => {
    const quota: Quota = { database: 0, bytes: 2 * MIB, mode: 'noeviction' };
    const f = await CallFixture.start(undefined, [quota]);
    f.run(call(fillCommand('set', 'k', 1000), 'set {k}s text', 'sismember k a'));
    const churn = new TestKeyspace(f.other);
    churn.database = 1;
    // The quota protects the keys, so the cleaner has to move them to reuse their memory.
    f.pauseAfter(3, () => {
      for (let n = 0; n < 1500; n++) churn.reply(`setrange {k}${n} 100000 x`);
    });
    const edits = [
      'srem k element:1',
      'sadd k new',
      'strlen {k}s',
      'sadd k newer',
      'append {k}s !',
    ];
    expect(f.run(requestOf(edits))[0]).toMatch(/:5$/);
    expect(f.store.stats().evicted.policy).toBeGreaterThan(500);
    const check = call('smismember k element:1 element:2 new newer', 'scard k', 'get {k}s');
    expect(f.run(check)).toEqual(['*4 :0 :1 :1 :1 :1001 $5 text!']);
  });
});

/** The commands of a row that have the right arity, on the keys `k` and `other`. */
const linesOf = (row: (typeof KEYSPACE_COMMANDS)[number]): string[][] =>
  argumentListsOf(row.name, 'k').filter((words) => fitsArity(row, words.length));

test.each(nightlyAfterFirst(['noeviction', 'volatile']))(
  'a full %s quota refuses only what grows',
  (mode) => {
    const rig = new Rig({ quotas: [{ database: 0, bytes: 20_000, mode }] });
    const keyspace = new TestKeyspace(rig);
    const longer = 'other'.repeat(20);
    const refused: string[] = [];
    for (const row of KEYSPACE_COMMANDS.filter(
      ({ category, grows }) => category === 'write' && !grows,
    )) {
      const fill = fillCommand(row.group, 'k', 3);
      const lines = [
        ...linesOf(row),
        ...(row.name === 'smove' ? [['smove', 'k', 'other', 'element:1']] : []),
      ];
      for (const line of lines) {
        const words = line.map((word) => (word === 'other' ? longer : word));
        for (const isAlone of [true, false]) {
          keyspace.reply(['del', ...words], fill, 'set filler x');
          for (let bytes = 16_384; bytes >= 1; bytes /= 2)
            keyspace.reply(['append', 'filler', 'x'.repeat(bytes)]);
          expect(keyspace.reply('append filler xxxx')).toBe('-NO_SPACE\r\n');
          const reply = isAlone ? keyspace.reply(words) : keyspace.call(words, 'exists none');
          if (reply.includes('NO_SPACE')) refused.push(line.join(' '));
        }
      }
    }
    expect(refused).toEqual([]);
  },
);

/** Runs every command that has several keys, on collections of `count` elements. */
function compareWithOneArena(count: number): void {
  const [one, several] = [1, 2].map(
    (arenas) => new TestKeyspace(new Rig({ arenas, memoryBytes: 64 * MIB })),
  ) as [TestKeyspace, TestKeyspace];
  const arenaOf = (key: string): number => several.rig.store.arenaOf(Buffer.from(key));
  const other = times(9, (n) => `other${n}`).find((key) => arenaOf(key) !== arenaOf('k')) as string;
  const contents = (key: string): string[] =>
    ['get K', 'lrange K 0 -1', 'smembers K', 'zrange K 0 -1 withscores', 'pttl K'].map((line) =>
      line.replace('K', key),
    );
  // The order of a set is not defined.
  const sorted = (reply: string): string => reply.split('\r\n').sort().join();
  const more = [
    'K 1 O 2',
    '2 K O',
    '2 O K',
    'O 2 K O',
    'K 2 O K',
    'K O element:1',
    '2 K 1 O 2',
    '2 O K LEFT',
    '2 O K MIN',
    'K ALPHA STORE O',
  ];
  let compared = 0;
  for (const row of KEYSPACE_COMMANDS) {
    const lines = [...linesOf(row), ...more.map((line) => [row.name, ...line.split(' ')])]
      .map((words) => words.map((word) => ({ K: 'k', O: other, other })[word] ?? word))
      .filter((words) => fitsArity(row, words.length))
      .filter((words) => {
        const keys = keysOf(
          row.keys,
          words.map((word) => Buffer.from(word)),
        ).map(String);
        return keys.includes('k') && keys.includes(other);
      });
    for (const words of lines) {
      for (const otherCount of [0, count - 1]) {
        const [expected, actual] = [one, several].map((keyspace) => {
          keyspace.rig.clear();
          const group = row.group === 'generic' ? 'list' : row.group;
          keyspace.reply(fillCommand(group, 'k', count), 'expire k 9');
          if (otherCount > 0) keyspace.reply(fillCommand(group, other, otherCount));
          const replies = [keyspace.call(words), keyspace.call(words, words)];
          const state = [...contents('k'), ...contents(other)].map((line) => keyspace.reply(line));
          return [...replies, ...state].map(sorted);
        });
        expect(actual, words.join(' ')).toEqual(expected);
        compared++;
      }
    }
  }
  expect(compared).toBeGreaterThan(100);
}

test('commands on keys of two arenas reply as in one', () => compareWithOneArena(3));
test('commands on trees of two arenas reply as in one @nightly', () => compareWithOneArena(600));

test('a transaction that one arena refuses stores nothing in the other', async () => {
  const f = await CallFixture.start(undefined, [
    { database: 0, bytes: 20_000, mode: 'noeviction' },
  ]);
  const [a, b] = [f.keyIn(0), f.keyIn(1)];
  for (const [small, large] of [
    [a, b],
    [b, a],
  ])
    expect(f.run(call(`set ${small} 1`, `setrange ${large} 15000 x`))).toEqual(['NO_SPACE']);
  expect(f.run(call(`exists ${a} ${b}`))).toEqual([':0']);
});

describe('with a value on disk', () => {
  const VALUE = 'v'.repeat(300);

  /** `O` is a key of the other arena. */
  test.each([
    [['strlen K', 'type K', 'exists K O', 'ttl K'], ':300 +string :1 :-1', 0],
    [['set K new', 'get K'], '+OK $3 new', 0],
    [['del O K', 'exists K'], ':1 :0', 0],
    [['getrange K 0 1'], '$2 vv', 1],
    [['append K x'], ':301', 1],
    [['expire K 9', 'ttl K', 'getrange K 0 1'], ':1 :9 $2 vv', 1],
    [['mget O K'], `*2 $-1 $300 ${VALUE}`, 1],
    [['rename K O', 'strlen O', 'exists K'], '+OK :300 :0', 1],
    [['incr O', 'append K x', 'strlen K'], ':1 :301 :301', 1],
  ])('%j reads it only if it needs it', async (lines, outcome, reads) => {
    const read = vi.fn(() => Promise.resolve(Buffer.from(VALUE)));
    const f = await CallFixture.start(undefined, undefined, { read: (_, use) => read().then(use) });
    const [key, other] = [f.keyIn(0), f.keyIn(1)];
    const version = f.other.set(key, VALUE).version as bigint;
    f.other.delete(key);
    f.other.permissions = LOCAL_WRITER.permissions;
    const item = { key: Buffer.from(key), version, expiryMs: 0, kind: wire.ENCODING_UTF8 };
    f.other.send(encodeStub(item, { file: 4, offset: 128 }, VALUE.length));
    const outcomes = f.run(
      call(...lines.map((line) => line.replace('K', key).replace('O', other))),
    );
    await expect.poll(() => outcomes.push(...f.runFor(1)), { interval: 1 }).toBe(1);
    expect([outcomes, read.mock.calls.length]).toEqual([[outcome], reads]);
  });
});
