/** To Redis commands, a protobuf or custom value is a string of its data. */
import { expect, it } from 'vitest';
import { MIB } from '../../../../src/base/sizes.js';
import { toStoredValue } from '../../../../src/protocol/typedValue.js';
import { ENCODING_GZIP, ENCODING_PROTOBUF } from '../../../../src/protocol/wire.js';
import { Rig } from '../../../support/rig.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

// With two arenas, some commands read `k` from another one than their own.
const keyspace = new TestKeyspace(new Rig({ arenas: 2, memoryBytes: 32 * MIB }));
const storedOf = (text: string, encoding: 'protobuf' | 'custom' = 'protobuf') =>
  toStoredValue({ encoding, typeName: 'a.B', data: Buffer.from(text) });

const CASES = `GET k; MGET a k b k; MGET b k; MGET c k; GETEX k EX 9; GETDEL k
  GETSET k v; SET k v GET
  STRLEN k; GETRANGE k 1 -2; DIGEST k; SET k v IFEQ data; DELEX k IFNE data; DELIFEQ k data
  APPEND k v; SETRANGE k 1 v; SETRANGE k 9 v; GETBIT k 1; SETBIT k 0 1; BITCOUNT k; BITPOS k 1
  BITFIELD k GET u8 0 INCRBY u8 8 1 GET u8 16; BITOP XOR a k b; SORT list BY nosort GET *`;

it.each([
  ['an empty message', '', 'protobuf'],
  ['a message', 'data', 'protobuf'],
  ['a custom value on several pages', 'abcdefg'.repeat(20_000), 'custom'],
] as const)('%s behaves like its data', (_, text, kind) => {
  const { value, encoding } = storedOf(text, kind);
  keyspace.reply('SET b other', 'DEL list', 'RPUSH list k');
  for (const command of CASES.split(/[;\n] +/)) {
    for (const way of ['reply', 'call'] as const) {
      const run = () => keyspace[way]('DEL a', command, 'MGET a k');
      keyspace.reply('DEL a', ['SET', 'k', text]);
      const expected = run();
      keyspace.reply('DEL a');
      keyspace.store('k', encoding, value);
      expect(expected, command).not.toMatch(/^-[A-Z]/m);
      expect(run() === expected, `${way} ${command}`).toBe(true);
    }
  }
});

it('keeps the type name when the key is touched, copied or renamed', () => {
  const { value, encoding } = storedOf('data');
  keyspace.store('k', encoding, value);
  keyspace.call('GETEX k EX 9', 'COPY k copy', 'RENAME copy renamed');
  expect([...(keyspace.valueOf('renamed', 0) ?? [])]).toEqual([...value]);
});

it('returns the gzip data of a compressed value, and all of one whose name is cut off', () => {
  keyspace.store('k', ENCODING_PROTOBUF | ENCODING_GZIP, storedOf('gzip').value);
  expect(keyspace.run('GET k')).toBe('gzip');
  for (const text of ['', '\x03ab', '\0ab']) {
    keyspace.store('k', ENCODING_PROTOBUF, Buffer.from(text));
    expect(keyspace.run('GET k')).toBe(text);
  }
});
