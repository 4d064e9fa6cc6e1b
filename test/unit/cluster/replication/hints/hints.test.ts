import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { Hints } from '../../../../../src/cluster/replication/hints/hints.js';

test('hints that were replaced are freed, also behind an old one that stays', async () => {
  const hints = new Hints({ bytes: 1_000_000, ageMs: 1_000 });
  const records = Array.from({ length: 10_000 }, (_, n) => {
    const record = new Uint8Array(8);
    hints.keep('b', { key: n === 0 ? 'once' : `${n % 100}`, version: BigInt(n), record }, 0);
    return new WeakRef(record);
  });
  await setImmediate();
  setFlagsFromString('--expose-gc');
  runInNewContext('gc()');
  expect(records.filter((record) => record.deref() !== undefined).length).toBeLessThan(500);
  expect(hints.countFor('b')).toBe(101);
});
