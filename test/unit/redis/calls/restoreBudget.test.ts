/** A collection that commands can build step by step must be restorable in one request. */
import { expect, it } from 'vitest';
import { MIB } from '../../../../src/base/sizes.js';
import { DEFAULT_MAX_WORK, MIN_MAX_WORK } from '../../../../src/base/workBudget.js';
import { TYPE_HASH, TYPE_SET, TYPE_SORTED_SET } from '../../../../src/protocol/wire.js';
import { packStrings } from '../../../support/packedElements.js';
import { Rig } from '../../../support/rig.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

const NAMES = Array.from({ length: 20_000 }, (_, n) => `m${String(n).padStart(5, '0')}`);
const elementsOf = {
  [TYPE_SET]: (name: string) => [name],
  [TYPE_HASH]: (name: string) => [name, 'v'],
  [TYPE_SORTED_SET]: (name: string) => ['\0'.repeat(8) + name],
};

const restoreOf = (kind: keyof typeof elementsOf, names: readonly string[]) => {
  const value = packStrings(names.flatMap(elementsOf[kind]).map((text) => Buffer.from(text)));
  return ['orlop.restore', 'k', kind, 0, value];
};

it.each([TYPE_SET, TYPE_HASH, TYPE_SORTED_SET] as const)(
  'checks a collection of the type %d without an object for each element',
  (kind) => {
    const keyspace = new TestKeyspace(new Rig(), { maxWork: DEFAULT_MAX_WORK, maxHeapBytes: MIB });
    expect(keyspace.call(restoreOf(kind, NAMES))).toBe('+OK\r\n');
    expect(keyspace.call(restoreOf(kind, [...NAMES, 'm19999']))).toMatch(/^-ERR .* corrupt/);
  },
);

it('exempts a restore from max-work, but not a call that has other commands too', () => {
  const keyspace = new TestKeyspace(new Rig(), { maxWork: MIN_MAX_WORK, maxHeapBytes: MIB });
  const restore = restoreOf(TYPE_SET, NAMES);
  expect(keyspace.call(restore)).toBe('+OK\r\n');
  expect(keyspace.call(restore, 'get k')).toMatch(/^-ERR .*max-work/);
});
