import { expect, test } from 'vitest';
import { ignore } from '../../../../src/base/ignore.js';
import { RecordBuffer } from '../../../../src/cluster/durable/keyComparison.js';
import { decodeBatch, encodeBatch, NO_BYTES } from '../../../../src/cluster/durable/messages.js';
import { createEntry, PartitionLogs } from '../../../../src/cluster/durable/partitionLogs.js';
import { applyEntries } from '../../../../src/cluster/durable/replicaService.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import {
  CONDITION,
  inexact,
  PositionTable,
  UNKNOWN,
} from '../../../../src/persistence/wal/positionTable.js';
import type { BatchCallback, BeforeBatchEnd } from '../../../../src/pipeline/batchApplier.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_MERGE } from '../../../../src/protocol/wire.js';
import type { StoreLane } from '../../../../src/store/lane.js';

const at = (index: number, author = 1) => ({
  term: 1,
  index,
  author,
  databases: 1,
  condition: CONDITION.complete,
});
const functions = { beginDurableBatch: ignore, endDurableBatch: ignore };
const laneOf = (index: number) =>
  ({ index, arenaLanes: [{ core: { functions } }] }) as unknown as StoreLane;
const entryTo = (partition: number, index: number, bytes = 8) =>
  createEntry(partition, at(index - 1), at(index), [new Uint8Array(bytes).fill(index)]);

/** Two threads' views, with partitions 0 and 1 at index 1 and under claim 7. */
function setUp() {
  const { logMemory } = ReplicationProgress.create(1).durable;
  const positions = new PositionTable();
  const logs = new PartitionLogs(logMemory, positions, laneOf(0));
  const other = new PartitionLogs(logMemory, positions, laneOf(1));
  for (const partition of [0, 1]) logs.reset(partition, at(1));
  logs.claim([0, 1], 7);
  const running: BatchCallback[] = [];
  const statuses: number[] = [];
  const pipeline = {
    applyBatch: (_: Uint8Array, done: BatchCallback, beforeEnd?: BeforeBatchEnd) =>
      running.push((status, responses) => {
        if (status === STATUS.OK) beforeEnd?.(responses);
        done(status, responses);
      }),
  };
  const apply = (entries = [entryTo(0, 2), entryTo(1, 2)]) =>
    applyEntries(pipeline, logs, 7, { preamble: NO_BYTES, entries }, (it) => statuses.push(it));
  return { logs, other, running, statuses, apply };
}

test("returns a partition's entries only after a position of its own history", () => {
  const { logs, other } = setUp();
  for (const index of [2, 3, 4])
    for (const partition of [0, 1]) logs.append(entryTo(partition, index));
  expect(other.entriesAfter(1, at(2))).toEqual([entryTo(1, 3), entryTo(1, 4)]);
  expect(other.entriesAfter(1, at(4))).toEqual([]);
  for (const position of [at(2, 9), at(5), UNKNOWN])
    expect(other.entriesAfter(1, position)).toBeUndefined();
  expect(other.entriesAfter(2, UNKNOWN)).toBeUndefined();
});

test('forgets the entries that were overwritten or are too large, but no position', () => {
  const { logs } = setUp();
  logs.append(entryTo(1, 2));
  for (let index = 2; index <= 20; index++) logs.append(entryTo(0, index, 500_000));
  expect(logs.entriesAfter(0, at(15))?.map(({ bytes }) => bytes.at(-1))).toEqual([
    16, 17, 18, 19, 20,
  ]);
  expect(logs.entriesAfter(0, at(10))).toBeUndefined();
  expect([logs.entriesAfter(1, at(1)), logs.entriesAfter(1, at(2))]).toEqual([undefined, []]);
  logs.append(entryTo(0, 21, 5_000_000));
  expect([logs.entriesAfter(0, at(20)), logs.positionOf(0)]).toEqual([undefined, at(21)]);
});

test('a claim waits for a running batch, and then shuts the earlier master out', () => {
  const { other, running, statuses, apply } = setUp();
  apply();
  expect(other.claim([1], 8)).toBe(false);
  running.pop()?.(STATUS.OK, NO_BYTES);
  expect([other.claim([1], 8), other.positionOf(1)]).toEqual([true, at(2)]);
  apply();
  expect([statuses, running]).toEqual([[STATUS.OK, STATUS.NOT_MASTER], []]);
  expect(other.claim([0], 8)).toBe(true);
});

test('a refused batch keeps the positions, and a refused record leaves a partial copy', () => {
  const { logs, running, statuses, apply } = setUp();
  apply();
  running.pop()?.(STATUS.DISK_FULL, NO_BYTES);
  expect(logs.positionOf(0)).toEqual(at(1));
  apply();
  running.pop()?.(STATUS.OK, responseMessage({ id: 0, opcode: OP_MERGE, status: STATUS.BEHIND }));
  expect([logs.positionOf(0), statuses]).toEqual([
    inexact(at(1), CONDITION.partial),
    [STATUS.DISK_FULL, STATUS.BEHIND],
  ]);
});

test('a damaged copy keeps its position through a refused record and the parts of a copy', () => {
  const { logs, running, apply } = setUp();
  const damaged = inexact(at(1), CONDITION.damaged);
  logs.reset(0, damaged);
  apply();
  running.pop()?.(STATUS.OK, responseMessage({ id: 0, opcode: OP_MERGE, status: STATUS.BEHIND }));
  expect(logs.positionOf(0)).toEqual(damaged);
  apply(new RecordBuffer().takePart([[0, at(5)]]));
  running.pop()?.(STATUS.OK, NO_BYTES);
  expect(logs.positionOf(0)).toEqual(damaged);
  apply(new RecordBuffer().takeEntries([[0, at(5)]]));
  running.pop()?.(STATUS.OK, NO_BYTES);
  expect(logs.positionOf(0)).toEqual(at(5));
});

test("only a failed thread's successor frees its locks", () => {
  const { logs, other, apply } = setUp();
  apply();
  other.recover();
  expect(other.claim([0], 8)).toBe(false);
  logs.recover();
  expect([other.claim([0], 8), other.positionOf(0)]).toEqual([true, at(1)]);
});

test('an entry does not make an inexact position exact', () => {
  const { logs, running, statuses, apply } = setUp();
  logs.markInexact(0);
  apply();
  running.pop()?.(STATUS.OK, NO_BYTES);
  expect([logs.positionOf(0), statuses]).toEqual([inexact(at(2)), [STATUS.BEHIND]]);
});

test('a range inherits the position of the one that it was split from, once', () => {
  const { logs, running, statuses, apply } = setUp();
  logs.positions.ranges = 2;
  logs.append(entryTo(1, 2));
  const ranges = [0, 3, 1, 4, 2].map((id) => ({ id, from: NO_BYTES }));
  expect(logs.inheritPositions(ranges, 8)).toBe(true);
  expect([2, 3, 4].map((id) => logs.positionOf(id))).toEqual([at(2, 0), at(1, 0), at(2, 0)]);
  apply();
  expect([statuses, running]).toEqual([[STATUS.NOT_MASTER], []]);
  logs.append(entryTo(0, 2));
  expect([logs.inheritPositions(ranges, 9), logs.positionOf(3)]).toEqual([true, at(1, 0)]);
});

test('rejects a batch that ends within an entry, or names no partition', () => {
  const bytes = encodeBatch({ preamble: NO_BYTES, entries: [entryTo(0, 2)] });
  for (let end = 0; end < bytes.length; end++)
    expect(decodeBatch(bytes.subarray(0, end))?.entries ?? []).toEqual([]);
  expect(
    decodeBatch(encodeBatch({ preamble: NO_BYTES, entries: [entryTo(16_384, 2)] })),
  ).toBeUndefined();
});
