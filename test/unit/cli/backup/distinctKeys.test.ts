import { afterEach, expect, it, vi } from 'vitest';
import { InputError } from '../../../../src/base/errors.js';
import { systemRandom } from '../../../../src/base/random.js';
import { DistinctKeys } from '../../../../src/cli/backup/distinctKeys.js';
import { Spool } from '../../../../src/persistence/backup/spool.js';

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

const hex = (key: Uint8Array): string => Buffer.from(key).toString('hex');

it.each([2 ** 30, 64_000, 8_000])('yields each key once with %i bytes of memory', (maxBytes) => {
  const keys = Array.from({ length: 2_000 }, (_, n) => Buffer.from([0xff, n >> 8, n & 0xff]));
  keys.push(Buffer.alloc(65_535, 0x80));
  const distinct = new DistinctKeys(maxBytes, systemRandom);
  for (const key of [...keys, ...[...keys].reverse(), ...keys]) distinct.add(key);
  expect([...distinct.drain()].map(hex).sort()).toEqual(keys.map(hex).sort());
});

it('encrypts the keys that it writes to disk', () => {
  const written: Buffer[] = [];
  const { add } = Spool.prototype;
  vi.spyOn(Spool.prototype, 'add').mockImplementation(function (this: Spool, bytes) {
    written.push(Buffer.from(bytes));
    add.call(this, bytes);
  });
  const distinct = new DistinctKeys(1, systemRandom);
  for (const key of ['secret 1', 'secret 2']) distinct.add(Buffer.from(key));
  expect([...distinct.drain()]).toHaveLength(2);
  expect(written).not.toEqual([]);
  expect(Buffer.concat(written).includes('secret')).toBe(false);
});

it('needs the temporary directory only once its memory is full', () => {
  vi.stubEnv('TMPDIR', '/nonexistent');
  const distinct = new DistinctKeys(1, systemRandom);
  distinct.add(Buffer.from('a'));
  expect(() => distinct.add(Buffer.from('b'))).toThrow(InputError);
  expect(() => distinct.add(Buffer.from('b'))).toThrow('/nonexistent (set TMPDIR)');
});
