/** The commands that give a key a whole collection above the largest value. */
import { beforeAll, describe, expect, test } from 'vitest';
import { ReplyWriter } from '../../../../src/protocol/resp/replyWriter.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET } from '../../../../src/protocol/wire.js';
import { loadScriptEngine } from '../../../../src/redis/scripting/evalCommands.js';
import type { StoreOptions } from '../../../../src/store/store.js';
import { describeKey } from '../../../support/edits.js';
import { grow } from '../../../support/parts.js';
import type { RespCommand } from '../../../support/respClient.js';
import { MIB, Rig } from '../../../support/rig.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

const COUNT = 6000;

beforeAll(loadScriptEngine);

function filled(type: number, options: Partial<StoreOptions> = {}): TestKeyspace {
  const rig = new Rig({ maxValueBytes: 16 * 1024, memoryBytes: 64 * MIB, lanes: 2, ...options });
  grow(rig, type, 'k', [0, COUNT], 10);
  return new TestKeyspace(rig);
}

/** Returns a function that makes the call's next attempt. */
function begin(keyspace: TestKeyspace, ...commands: (string | RespCommand)[]) {
  const call = keyspace.prepare(commands);
  return () => keyspace.newAttempt(call).run(new ReplyWriter(2));
}

const usedBytes = ({ rig }: TestKeyspace) => rig.store.stats().databases[0]?.bytes ?? 0;

describe.each([1, 3])('with %d arenas, the outcome is that of a large max-value', (arenas) => {
  const BUSY_LOOP = 'for n = 1, 300000 do end';
  const script = (...steps: string[]) => [
    'EVAL',
    steps.map((it) => `redis.call('${it.replaceAll(' ', "','")}') ${BUSY_LOOP}`).join(' '),
    0,
  ];
  const cases: [number, (string | RespCommand)[]][] = [
    [TYPE_HASH, ['RENAME k a']],
    [TYPE_LIST, [`RPUSH k ${'x'.repeat(16_000)}`, 'EXPIRE k 100', 'RENAMENX k b', 'LPOP b']],
    [TYPE_SET, ['COPY k a', 'SET b v', 'COPY k b', 'COPY k b REPLACE', 'SADD b x', 'EXPIRE a 9']],
    [TYPE_SORTED_SET, ['RENAME k a', 'RENAME a b', 'ZADD b 1 x', 'RENAME b k']],
    [TYPE_LIST, ['COPY k a', 'LTRIM a 0 3', 'COPY k b', 'DEL b', 'RPUSH b x']],
    [TYPE_SET, ['SADD a x', 'SUNIONSTORE b k a', 'SDIFFSTORE c b a', 'RENAME c a', 'SREM b x']],
    [TYPE_SORTED_SET, ['ZUNIONSTORE k 1 k WEIGHTS 2']],
    [TYPE_SORTED_SET, ['ZRANGESTORE a k 5 -5', 'ZINTERSTORE b 2 a k']],
    [TYPE_LIST, [script('SET a v', 'RPUSH k x', 'RENAME k a', 'LPOP a', 'RPUSH a y', 'COPY a c')]],
  ];
  test.each(cases)('in case %#', (type, commands) => {
    const [small, large] = [16 * 1024, MIB].map((maxValueBytes) => {
      const keyspace = filled(type, { arenas, maxValueBytes });
      const replies = keyspace.call(...commands);
      const keys = [...'abck'].map((key) => {
        const found = describeKey(keyspace.rig, key, 2 * COUNT);
        return found && [found.ttlMs, Buffer.from(found.packed).toString('latin1')];
      });
      keyspace.call('DEL a b c k');
      return { replies, keys, bytesLeft: usedBytes(keyspace) };
    });
    expect(small?.replies).not.toMatch(/^-/m);
    expect(small).toEqual(large);
  });
});

test('RENAME shows nothing until its end, and edits of its source wait', () => {
  const keyspace = filled(TYPE_LIST);
  const other = new TestKeyspace(keyspace.rig.onLane(1));
  other.run('RPUSH a old');
  const [rename, push] = [begin(keyspace, 'RENAME k a'), begin(other, 'RPUSH k x')];
  let steps = 0;
  while (rename() === 'building') {
    expect([other.run('LLEN k'), other.run('LLEN a'), push()]).toEqual([COUNT, 1, 'stalled']);
    expect(other.run('RPUSH unrelated x')).toBe(++steps);
  }
  expect(steps).toBeGreaterThan(2);
  expect([push(), other.run('LLEN k'), other.run('LLEN a')]).toEqual([STATUS.OK, 1, COUNT]);
});

test('RENAME starts again if its source has changed after the lock has expired', () => {
  const keyspace = filled(TYPE_LIST);
  const rename = begin(keyspace, 'RENAME k a');
  expect([rename(), rename()]).toEqual(['building', 'building']);
  keyspace.rig.nowMs += 3000;
  keyspace.run('LSET k 0 0123456789');
  while (rename() === 'building');
  expect([keyspace.run('LINDEX a 0'), keyspace.run('LLEN a')]).toEqual(['0123456789', COUNT]);
});

test('a call whose result keeps changing gives up', () => {
  const keyspace = filled(TYPE_LIST);
  const rename = begin(keyspace, 'RENAME k a');
  let result = rename();
  for (; result === 'building'; result = rename()) {
    keyspace.rig.nowMs += 3000;
    keyspace.run('RPUSH k x');
  }
  expect([result, keyspace.run('EXISTS a')]).toEqual([STATUS.BUSY, 0]);
});

test('a copy needs room in the quota, besides that of the value which it replaces', () => {
  const bytes = Math.round(2.9 * usedBytes(filled(TYPE_LIST)));
  const keyspace = filled(TYPE_LIST, { quotas: [{ database: 0, bytes, mode: 'noeviction' }] });
  expect(keyspace.call('COPY k a')).toBe(':1\r\n');
  const before = usedBytes(keyspace);
  expect([keyspace.call('COPY k b'), usedBytes(keyspace)]).toEqual(['-NO_SPACE\r\n', before]);
  expect(keyspace.call('RENAME k a')).toBe('+OK\r\n');
});

test("a role's size limit applies, and a call has one draft per key", () => {
  const keyspace = filled(TYPE_SET);
  for (const second of ['COPY k a REPLACE', 'SUNIONSTORE a k'])
    expect(keyspace.call('COPY k a REPLACE', second)).toMatch(/^:1\r\n-ERR a call can replace/);
  keyspace.limits = { maxValueBytes: 20_000 };
  for (const command of ['RENAME k b', 'SUNIONSTORE b k'])
    expect(keyspace.call(command)).toContain('size limit');
});
