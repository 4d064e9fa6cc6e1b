/** The behavior of HyperLogLogs that the comparison with Redis cannot check. */
import { expect, it } from 'vitest';
import { denseValue, sparseValue } from '../../../support/hyperLogLogs.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

const keyspace = new TestKeyspace();
const REGISTERS = new Uint8Array(16_384).fill(1, 100, 110);
const SPARSE = sparseValue(REGISTERS);

it.each([
  ['sparse', SPARSE],
  ['dense', denseValue(REGISTERS)],
])('writes a %s value only when a register changes', (key, value) => {
  keyspace.store(key, 0, value);
  const { writes } = keyspace;
  const commands = ['pfcount K', 'pfadd K', 'pfadd K a', 'pfadd K a', 'pfcount K', 'pfcount K K'];
  const replies = commands.map((line) => keyspace.run(line.replaceAll('K', key)));
  expect(replies).toEqual([10, 0, 1, 0, 11, 11]);
  expect(keyspace.writes - writes).toBe(1);
  // The count is stored, so that PFCOUNT need not compute it.
  expect(Buffer.from(keyspace.valueOf(key, 0) ?? []).readBigInt64LE(8)).toBe(11n);
});

it.each([
  ['no runs', SPARSE.subarray(0, 16)],
  ['too few registers', SPARSE.subarray(0, -2)],
  ['half a run', SPARSE.subarray(0, -1)],
  ['too many registers', Buffer.concat([SPARSE, Buffer.of(0x80)])],
  ['far too many', Buffer.concat([SPARSE, Buffer.alloc(60_000, 0x7f)])],
])('refuses a sparse value with %s, and leaves it as it is', (_name, value) => {
  keyspace.store('k', 0, value);
  const { writes } = keyspace;
  for (const line of ['pfcount k', 'pfcount k k', 'pfadd k a', 'pfmerge k', 'pfmerge other k'])
    expect(keyspace.reply(line), line).toBe('-INVALIDOBJ Corrupted HLL object detected\r\n');
  expect(keyspace.writes).toBe(writes);
});
