import { expect, it } from 'vitest';
import { CHANGE_DELETE, CHANGE_SET } from '../../../../src/protocol/changes.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_GET, RESPONSE_VERSION } from '../../../../src/protocol/wire.js';
import {
  ENTRY_BYTES,
  STREAM_LAG_MS,
  TrackedKeys,
} from '../../../../src/server/resp/tracking/trackedKeys.js';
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
  const table = new TrackedKeys({
    timers,
    peek: (key, callback) => callback(metadata(stored.get(key))),
    maxBytes: 100 * ENTRY_BYTES,
  });
  const open = (user = 'ann') => {
    const invalid: string[] = [];
    const onInvalid = (key: string): void => void invalid.push(key);
    const reader = { user, keys: new Set<string>(), keyBytes: 0, onInvalid };
    const read = (key: string): void => table.read(reader, key)?.(metadata(stored.get(key)));
    return { reader, invalid, read };
  };
  return { stored, table, timers, open };
}

it('reports an evicted key, but not one that was absent or is still there', () => {
  const { stored, table, timers, open } = setUp();
  const { invalid, read } = open();
  stored.set('evicted', 1n).set('kept', 2n);
  for (const key of ['evicted', 'kept', 'absent']) read(key);
  table.sweep();
  stored.delete('evicted');
  table.sweep();
  timers.advance(STREAM_LAG_MS);
  expect(invalid).toEqual(['evicted']);
});

it('ignores only the writes that the read has seen', () => {
  const { stored, table, open } = setUp();
  const { invalid, read } = open();
  stored.set('a', 5n).set('b', 5n).set('c', 5n);
  for (const key of stored.keys()) read(key);
  table.onChange({ kind: CHANGE_SET, key: 'a', version: 5n });
  table.onChange({ kind: CHANGE_SET, key: 'b', version: 6n });
  table.onChange({ kind: CHANGE_DELETE, key: 'c', version: 5n });
  expect(invalid).toEqual(['b', 'c']);
});

it('invalidates a key whose probe fails, or whose concurrent probes differ', () => {
  const { table, open } = setUp();
  const [slow, fast] = [open(), open()];
  const late = table.read(slow.reader, 'a');
  table.read(fast.reader, 'a')?.(metadata(6n));
  table.onChange({ kind: CHANGE_SET, key: 'a', version: 6n });
  late?.(metadata(5n));
  table.read(slow.reader, 'b')?.(undefined);
  expect(slow.invalid).toEqual(['a', 'b']);
});

it("invalidates a user's own oldest keys at the limit, and leaves room for others", () => {
  const { table, open } = setUp();
  const keys = Array.from({ length: 200 }, (_, n) => `${n}`);
  const greedy = [open(), open(), open()];
  for (const { read, reader, invalid } of greedy) {
    for (const key of keys) read(key);
    expect([...invalid, ...reader.keys]).toEqual(keys);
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
