import { expect, it } from 'vitest';
import { CHANGE_DELETE, CHANGE_SET } from '../../../../src/protocol/changes.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_GET, RESPONSE_VERSION } from '../../../../src/protocol/wire.js';
import {
  ABSENT,
  ENTRY_BYTES,
  hasSeen,
  type Reader,
  TrackedKeys,
} from '../../../../src/redis/port/tracking/trackedKeys.js';
import { ManualTimers } from '../../../support/manualTimers.js';

function metadata(version: bigint | undefined): ResponseReader {
  const result = version
    ? { status: STATUS.OK, flags: RESPONSE_VERSION, version }
    : { status: STATUS.NOT_FOUND };
  const response = new ResponseReader();
  response.reset(responseMessage({ id: 0, opcode: OP_GET, ...result }));
  response.next();
  return response;
}

function setUp() {
  const stored = new Map<string, bigint>();
  const timers = new ManualTimers();
  const peeked: string[] = [];
  const table = new TrackedKeys({
    timers,
    peek(key, callback) {
      peeked.push(key);
      callback(key === 'unreachable' ? undefined : metadata(stored.get(key)));
    },
    maxBytes: 100 * ENTRY_BYTES,
  });
  const open = (user = 'ann') => {
    const invalid: string[] = [];
    const reader: Reader = {
      user,
      keys: new Map(),
      keyBytes: 0,
      onDropped: (key) => invalid.push(key),
      onChange(change) {
        if (hasSeen(reader.keys.get(change.key) as bigint, change)) return;
        table.remove(reader, change.key);
        invalid.push(change.key);
      },
    };
    const read = (key: string, version = stored.get(key) ?? ABSENT): void =>
      table.read(reader, key, version);
    return { reader, invalid, read };
  };
  return { stored, table, timers, peeked, open };
}

it('reports an evicted key, but not one that was absent or is still there', () => {
  const { stored, table, timers, open } = setUp();
  const { invalid, read } = open();
  stored.set('evicted', 1n).set('kept', 2n);
  for (const key of ['evicted', 'kept', 'absent']) read(key);
  timers.runUntilIdle();
  stored.delete('evicted');
  table.sweep();
  expect(invalid).toEqual(['evicted']);
});

it('ignores only the writes that the read has seen', () => {
  const { table, open } = setUp();
  const { invalid, read } = open();
  for (const kind of [CHANGE_SET, CHANGE_DELETE]) {
    for (const copy of [ABSENT, 4n, 6n]) {
      read(`${kind} after ${copy}`, copy);
      table.onChange({ kind, key: `${kind} after ${copy}`, version: 5n });
    }
  }
  const [set, deleted] = [`${CHANGE_SET} after`, `${CHANGE_DELETE} after`];
  expect(invalid).toEqual([`${set} 0`, `${set} 4`, `${deleted} 4`]);
});

it('finds the changes that passed between a read and its response', () => {
  const { stored, timers, open } = setUp();
  const [slow, fast] = [open(), open()];
  stored.set('written', 6n).set('created', 6n);
  for (const key of ['written', 'created', 'deleted']) fast.read(key);
  timers.runUntilIdle();
  for (const key of ['written', 'deleted', 'unreachable']) slow.read(key, 5n);
  slow.read('created', ABSENT);
  timers.runUntilIdle();
  expect(slow.invalid).toEqual(['written', 'deleted', 'unreachable', 'created']);
  expect(fast.invalid).toEqual([]);
});

it('invalidates the older of two results that a client may keep', () => {
  const { stored, timers, open } = setUp();
  const { invalid, read } = open();
  stored.set('written', 6n).set('created', 6n);
  read('written', 5n);
  read('created', ABSENT);
  read('deleted', 5n);
  for (const key of ['written', 'created', 'deleted']) read(key);
  timers.runUntilIdle();
  expect(invalid).toEqual(['written', 'created', 'deleted']);
});

it('peeks once for all reads of a version', () => {
  const { stored, timers, peeked, open } = setUp();
  stored.set('a', 5n);
  for (const { read } of [open(), open()]) {
    read('a');
    timers.runUntilIdle();
  }
  expect(peeked).toEqual(['a']);
});

it("invalidates a user's own oldest keys at the limit, and leaves room for others", () => {
  const { table, open } = setUp();
  const keys = Array.from({ length: 200 }, (_, n) => `${n}`);
  const greedy = [open(), open(), open()];
  for (const { read, reader, invalid } of greedy) {
    for (const key of keys) read(key);
    expect([...invalid, ...reader.keys.keys()]).toEqual(keys);
  }
  expect(greedy.flatMap(({ reader }) => [...reader.keys]).length).toBeLessThan(100);
  const other = open('bob');
  other.read('own');
  expect(other.invalid).toEqual([]);
  for (const { reader } of greedy) table.removeAll(reader);
  const next = open();
  for (const key of keys.slice(0, 40)) next.read(key);
  expect(next.invalid).toEqual([]);
});
