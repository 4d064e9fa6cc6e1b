/** Collections above the largest value: their limits, their snapshots and their drafts. */
import { describe, expect, test } from 'vitest';
import { splitIntoParts } from '../../../src/protocol/packed.js';
import { readPartRequest } from '../../../src/protocol/parts.js';
import {
  ENCODING_PART,
  TYPE_HASH,
  TYPE_LIST,
  TYPE_SET,
  TYPE_SORTED_SET,
} from '../../../src/protocol/wire.js';
import type { StoreOptions } from '../../../src/store/store.js';
import { pack } from '../../support/collections.js';
import { describeKey, transact } from '../../support/edits.js';
import { fingerprintOf, grow, mergeAll, partsOf, responseTo } from '../../support/parts.js';
import type { RespCommand } from '../../support/respClient.js';
import { CLIENT_PERMISSIONS, MIB, Rig } from '../../support/rig.js';
import { OP, overQuota, STATUS } from '../../support/wire.js';

const MAX_VALUE_BYTES = 16 * 1024;
const open = (options: Partial<StoreOptions> = {}) =>
  new Rig({ maxValueBytes: MAX_VALUE_BYTES, ...options });
const run = (rig: Rig, ...commands: RespCommand[]) =>
  transact(rig, 'k', () => commands).map(({ text, items }) => text ?? items?.length);
const usedBytes = (rig: Rig) => rig.store.stats().databases[0]?.bytes ?? 0;

function filled(type = TYPE_LIST, count = 1000, options: Partial<StoreOptions> = {}): Rig {
  const rig = open(options);
  grow(rig, type, 'k', [0, count]);
  return rig;
}

describe('limits', () => {
  test('apply to each element', () => {
    const rig = filled();
    const largest = 'x'.repeat(MAX_VALUE_BYTES - 6);
    expect(run(rig, ['LSET', 'k', 5, largest], ['RPUSH', 'k', largest])).toEqual(['OK', '1001']);
    expect(run(rig, ['RPUSH', 'k', `${largest}x`])[0]).toContain('size limit');
    expect(rig.call({ op: OP.GET, key: 'k', encoding: TYPE_LIST }).status).toBe(STATUS.TOO_LARGE);
    mergeAll(open(), partsOf(rig, 'k'));
  });

  test.each([
    ['share of the arena', []],
    ['quota', [{ database: 0, bytes: MIB, mode: 'noeviction' }]],
  ] as const)('let a list at its %s shrink', (_, quotas) => {
    const rig = open({ quotas });
    expect(() => grow(rig, TYPE_LIST, 'k', [0, 100_000], 500)).toThrow('NO_SPACE');
    expect(describeKey(rig, 'k')?.length).toBeGreaterThan(20 * MAX_VALUE_BYTES);
    expect(run(rig, ['LPOP', 'k', 2], ['RPOP', 'k', 3], ['EXPIRE', 'k', 9])).toEqual([2, 3, '1']);
    expect(run(rig, ['LREM', 'k', 1, '50'.padEnd(500, '.')])).toEqual(['1']);
    expect(run(rig, ['LTRIM', 'k', 0, 1], ['LLEN', 'k'])).toEqual(['OK', '2']);
  });

  test.each(['a', 'b', 'c'])('let commands that run at %s use a set of any arena', (other) => {
    const rig = filled(TYPE_SET, 1000, { arenas: 3, memoryBytes: 48 * MIB });
    run(rig, ['SADD', other, 'x', 'y']);
    expect(run(rig, ['SMOVE', other, 'k', 'x'])).toEqual(['1']);
    expect(run(rig, ['SUNION', other, 'k'])).toEqual([1002]);
    expect(run(rig, ['SUNIONSTORE', other, 'k', other])).toEqual(['1002']);
    expect(run(rig, ['SCARD', 'k'], ['SCARD', other])).toEqual(['1001', '1002']);
    expect(run(rig, ['RENAME', 'k', other])).toEqual(['OK']);
    expect(run(rig, ['SCARD', 'k'], ['SCARD', other])).toEqual(['0', '1001']);
  });
});

describe('a copy in parts', () => {
  test.each([TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET])(
    'of the type %d is invisible until it is complete',
    (type) => {
      const [source, target] = [filled(type, 3000), open()];
      grow(source, type, 'k', [3000, 3001], 9000);
      run(source, ['EXPIRE', 'k', 100]);
      const parts = [...partsOf(source, 'k')];
      // Each part comes twice.
      mergeAll(
        target,
        parts.slice(0, -1).flatMap((part) => [part, part]),
      );
      expect([target.scan(), run(target, ['EXISTS', 'k'])]).toEqual([[], ['0']]);
      expect(target.store.stats().databases[0]?.keys).toBe(0);
      mergeAll(target, parts.slice(-1));
      expect(fingerprintOf(target, 'k')).toBe(fingerprintOf(source, 'k'));
      expect(responseTo(target, parts[0] as Uint8Array).status).toBe(STATUS.EXISTS);
      target.delete('k');
      expect(usedBytes(target)).toBe(0);
    },
  );

  test('has the state of its start, while both stores reuse their memory', () => {
    const [source, target] = [filled(TYPE_SORTED_SET, 5000), open()];
    const before = fingerprintOf(source, 'k');
    for (const part of partsOf(source, 'k')) {
      mergeAll(target, [part]);
      source.delete('k');
      grow(source, TYPE_SORTED_SET, 'k', [0, 500]);
    }
    expect(fingerprintOf(target, 'k')).toBe(before);
  });

  test('ends if writes need the memory of its snapshot', () => {
    const rig = filled();
    for (let n = 0; n < 40; n++) grow(rig, TYPE_LIST, `old ${n}`, [0, 400], 500);
    const parts = partsOf(rig, 'k');
    parts.next();
    for (let n = 0; n < 150; n++) grow(rig, TYPE_LIST, `new ${n}`, [0, 400], 500);
    expect(() => parts.next()).toThrow(`status ${STATUS.TIMEOUT}`);
  });

  test('waits for a snapshot until the abandoned ones have expired', () => {
    const rig = filled();
    const begin = () => responseTo(rig, readPartRequest(Buffer.from('k'), 0n)).status;
    expect(Array.from({ length: 9 }, begin).slice(-2)).toEqual([STATUS.OK, STATUS.BUSY]);
    rig.nowMs += 60_000;
    expect(begin()).toBe(STATUS.OK);
  });

  test('keeps the old value if a part is missing, and loses to a newer write', () => {
    const parts = [...partsOf(filled(), 'k')];
    const target = open();
    const statusOf = (n: number) => responseTo(target, parts.at(n) as Uint8Array).status;
    target.nowMs -= 1000;
    target.set('k', 'old');
    expect([0, 2, -1].map(statusOf)).toEqual([STATUS.OK, STATUS.NOT_FOUND, STATUS.BEHIND]);
    expect(target.get('k')).toBe('old');
    target.nowMs += 2000;
    target.set('k', 'new');
    expect([statusOf(1), target.get('k')]).toEqual([STATUS.EXISTS, 'new']);
    expect(usedBytes(target)).toBeLessThan(100);
  });

  test('may replace a value that fills most of a quota, but not exceed the quota', () => {
    const source = filled();
    // The second leaves merges little slack.
    const quotas = [300_000, 8 * MIB].map((bytes, database) => ({
      database,
      bytes,
      mode: 'noeviction' as const,
    }));
    const target = open({ quotas });
    mergeAll(target, partsOf(source, 'k'));
    grow(source, TYPE_LIST, 'k', [0, 1]);
    mergeAll(target, partsOf(source, 'k'));
    const before = usedBytes(target);
    grow(source, TYPE_LIST, 'k', [0, 3000]);
    const statuses = [...partsOf(source, 'k')].map((part) => responseTo(target, part).status);
    expect(statuses).toContain(overQuota(0));
    expect([usedBytes(target), describeKey(target, 'k')?.count]).toEqual([before, 1001]);
  });

  test('from a client is checked', () => {
    const rig = open();
    rig.permissions = CLIENT_PERMISSIONS;
    const elements = Array.from({ length: 2000 }, (_, n) => ({ member: Buffer.from(`m ${n}`) }));
    const write = (value: Uint8Array) =>
      rig.set('k', value, { encoding: TYPE_SET | ENCODING_PART }).status;
    const split = (list: typeof elements) => [
      ...splitIntoParts('set', pack(TYPE_SET, list), new Uint8Array(8), MAX_VALUE_BYTES),
    ];
    const [first = new Uint8Array()] = split(elements);
    for (const length of [5, 13, 16, 17, first.length - 1])
      expect(write(first.subarray(0, length))).toBe(STATUS.BAD_REQUEST);
    expect(split([...elements, ...elements]).map(write)).toContain(STATUS.BAD_REQUEST);
    expect(usedBytes(rig)).toBe(0);
    expect(split(elements).map(write)).toEqual([STATUS.OK, STATUS.OK, STATUS.OK]);
    expect(run(rig, ['SCARD', 'k'])).toEqual(['2000']);
  });
});
