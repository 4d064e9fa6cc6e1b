/** Limits of the engine that random input (`test/model/redisFuzz.test.ts`) rarely reaches. */
import { afterEach, describe, expect, test } from 'vitest';
import { TYPE_SET } from '../../../../src/protocol/wire.js';
import { MODE, OUTCOME, W } from '../../../../src/redis/engine/workspace.js';
import { Driver, nameOf } from '../../../model/support/redisFuzz/driver.js';
import { bytesOf, type Command, encode } from '../../../model/support/redisFuzz/inputs.js';
import { pack } from '../../../support/collections.js';
import { MIB } from '../../../support/rig.js';

const VALUE_BYTES = 2 * MIB;
const AMPLE_WORK = 2 ** 30;

describe.each([1, 3])('the engine on %i arenas', (arenas) => {
  const driver = new Driver({ arenas, memoryBytes: arenas * 48 * MIB, maxValueBytes: VALUE_BYTES });
  afterEach(() => driver.checkGuards());

  /** The reply of a lone command, or else its outcome. */
  function call(command: Command, work = AMPLE_WORK, mode = 0): string {
    return driver.transaction(mode, () => {
      const { outcome, replies } = driver.run(encode(command), MODE.WRITES | MODE.ALONE, work);
      if (outcome === OUTCOME.DONE) expect(nameOf(driver.engine.commit(false))).toBe('DONE');
      return replies[0] ?? nameOf(outcome);
    });
  }

  const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`;

  test('parses and replies elements whose lengths have any number of digits', () => {
    for (const length of [0, 1, 8, 9, 10, 16, 17, 99, 100, 119, 120, 127, 128, 999, 1000]) {
      const text = 'm'.repeat(length);
      const both = `*2\r\n${bulk(text)}${bulk('z')}`;
      call(['HSET', `h${length}`, text, 'z']);
      call(['RPUSH', `l${length}`, 'first', text, 'z', 'last']);
      call(['ZADD', `z${length}`, '1', text, '2', 'z']);
      expect(call(['HGETALL', `h${length}`])).toBe(both);
      expect(call(['LRANGE', `l${length}`, '1', '2'])).toBe(both);
      expect(call(['ZRANGE', `z${length}`, '0', '-1'])).toBe(both);
    }
  });

  test('replies a packed set whose members take more than the outbox', () => {
    const members = Array.from({ length: 12_000 }, (_, n) => `${n}`.padEnd(5 + (n % 140), 'm'));
    call(['SADD', 'spilled', ...members], AMPLE_WORK, MODE.EXCLUSIVE);
    const lines = call(['SMEMBERS', 'spilled']).split(/(?=\$)/);
    expect(lines.sort().join('')).toBe(
      [`*${members.length}\r\n`, ...members.map(bulk)].sort().join(''),
    );
  });

  test('does not interrupt a command that has written, whatever its budget', () => {
    // Printing a score of another magnitude than the last takes work.
    for (let work = 0; work < 60; work++) {
      const score = work % 2 === 0 ? '1.5e+300' : '1.5';
      call(['DEL', 'z']);
      const reply = call(['ZINCRBY', 'z', score, 'm'], work);
      expect(call(['ZCARD', 'z']), `${work} units`).toBe(
        reply === 'OVER_BUDGET' ? ':0\r\n' : ':1\r\n',
      );
    }
  });

  test('names a command whose arguments do not fit into the staging area', () => {
    const command = ['SADD', 's'].concat(new Array(300_000).fill(''));
    expect(call(['unknown'])).toBe('FOR_HOST');
    expect(call(command)).toBe('STAGING_FULL');
    expect(driver.engine.row.name).toBe('sadd');
    expect(call(command, AMPLE_WORK, MODE.EXCLUSIVE)).toBe(':1\r\n');
    expect(call(command.with(0, 'unknown'))).toBe('FOR_HOST');
  });

  test('does not fail between the two writes of a move from a set with repeated members', () => {
    const members = Array.from({ length: 5000 }, (_, n) => ({ member: bytesOf(`m${n % 4999}`) }));
    driver.rig.set('malformed', pack(TYPE_SET, members), { encoding: TYPE_SET });
    const [, moved] = driver.transaction(0, () =>
      ['COPY malformed copy', 'SMOVE copy target m1'].map((text) =>
        driver.run(encode(text.split(' ')), MODE.WRITES, AMPLE_WORK),
      ),
    );
    expect(moved?.replies).toEqual([':1\r\n']);
  });

  test('charges for a long pattern that never backtracks', () => {
    call(['SADD', 'members', ...Array.from({ length: 1000 }, (_, n) => `m${n}`)]);
    const workOf = (pattern: string): number => {
      call(['SSCAN', 'members', '0', 'COUNT', '1000', 'MATCH', pattern]);
      return driver.engine.current.word(W.WORK);
    };
    expect(workOf(`[${'x'.repeat(1000)}]`)).toBeGreaterThan(5 * workOf('x'));
  });

  test('keeps the largest values within scratch space', () => {
    const element = 'x'.repeat(VALUE_BYTES - 7);
    expect(call(['SETRANGE', 'a', `${VALUE_BYTES - 1}`, 'x'])).toBe(`:${VALUE_BYTES}\r\n`);
    expect(call(['APPEND', 'a', 'x'])).toMatch(/^-ERR string exceeds/);
    expect(call(['SETBIT', 'a', `${8 * VALUE_BYTES}`, '1'])).toMatch(/^-ERR string exceeds/);
    for (const key of ['b', 'c', 'd']) {
      expect(call(['COPY', 'a', key], AMPLE_WORK, MODE.EXCLUSIVE)).toBe(':1\r\n');
      expect(call(['RPUSH', 'from', element], AMPLE_WORK, MODE.EXCLUSIVE)).toBe(':1\r\n');
      const move = ['RPOPLPUSH', 'from', `list ${key}`];
      expect(call(move, AMPLE_WORK, MODE.EXCLUSIVE)).toContain(element);
      expect(call(['RPUSH', `list ${key}`, `${element}x`])).toMatch(/^-ERR the value exceeds/);
    }
    const bitOp = ['BITOP', 'ONE', 'e', 'a', 'b', 'c'];
    expect(call(bitOp.with(1, 'AND'), AMPLE_WORK, MODE.EXCLUSIVE)).toBe(`:${VALUE_BYTES}\r\n`);
    expect(call(['BITPOS', 'e', '1'])).toBe(`:${8 * VALUE_BYTES - 7}\r\n`);
    expect(call(bitOp, AMPLE_WORK, MODE.EXCLUSIVE)).toBe(`:${VALUE_BYTES}\r\n`);
    expect(call(['BITPOS', 'e', '1'])).toBe(':-1\r\n');
    expect(call(['MGET', 'a', 'b', 'c', 'd', 'a'])).toMatch(/^-ERR the reply would be too large/);
    driver.audit();
  });

  test('prints the longest numbers within its text area', () => {
    for (const number of ['1.18e4932', '-1.18e4932', `0.${'0'.repeat(4940)}${'9'.repeat(177)}`]) {
      call(['DEL', 'n']);
      expect(call(['INCRBYFLOAT', 'n', number])).toMatch(/^\$(4933|4934|1)\r\n/);
    }
  });
});
