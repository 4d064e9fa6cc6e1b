import { expect, test } from 'vitest';
import { HintBuffer } from '../../../../../src/cluster/replication/hints/hintBuffer.js';
import { HintDispatcher } from '../../../../../src/cluster/replication/hints/hintDispatcher.js';
import { Sender } from '../../../../../src/cluster/replication/sender.js';
import { ReplicationProgress } from '../../../../../src/cluster/shared/replicationProgress.js';
import { STATUS } from '../../../../../src/protocol/status.js';
import { encodeRequest, OP } from '../../../../support/wire.js';
import { NO_LOCAL_STORE } from '../../support/pair.js';

const LIMITS = { window: 1000, capacity: 1000 };

/** A dispatcher with one hint for node b, and the frames it sends. */
function open() {
  const progress = ReplicationProgress.create(1);
  const row = progress.peers.allocateRow('b') ?? 0;
  const hints = new HintBuffer({ bytes: 1000, ageMs: 10_000 });
  const record = encodeRequest({ op: OP.MERGE, key: 'k', value: 'v', version: 1n });
  hints.add('b', { key: 'k', version: 1n, record }, 0);
  const sent: Uint8Array[] = [];
  let repairRequests = 0;
  const sender = new Sender({
    ...NO_LOCAL_STORE,
    limits: LIMITS,
    onDropped: () => {
      dispatcher.abandonBatch();
      progress.peers.markDropped(row);
    },
    onFutureTimestamp: (_, tooNew) => dispatcher.defer(tooNew, 0),
    onRejected: () => progress.peers.markDropped(row),
  });
  sender.connect((frame) => sent.push(frame));
  const dispatcher = new HintDispatcher({
    id: 'b',
    hints,
    sender,
    windowBytes: 1000,
    clocks: { minFutureVersion: 100n },
    requestRepair: (settle) => {
      repairRequests++;
      settle(true);
    },
  });
  return { hints, sender, sent, dispatcher, repairRequests: () => repairRequests };
}

test('removes a hint that the peer rejects permanently', () => {
  const { hints, sender, sent, dispatcher } = open();
  dispatcher.tick(0);
  sender.onResponse(1, STATUS.TOO_LARGE, 0);
  dispatcher.tick(0);
  // The second frame removes the peer's older copy.
  expect([sent.length, hints.countFor('b')]).toEqual([2, 0]);
});

test('resends a hint that was dropped in flight', () => {
  const { hints, sender, sent, dispatcher } = open();
  dispatcher.tick(0);
  sender.dropAll();
  expect(hints.countFor('b')).toBe(1);
  dispatcher.tick(0);
  expect(sent.length).toBe(2);
  sender.onResponse(2, STATUS.OK, 0);
  expect(hints.countFor('b')).toBe(0);
});

test('retries only the future-timestamp hint, after one second', () => {
  const { hints, sender, sent, dispatcher, repairRequests } = open();
  const record = encodeRequest({ op: OP.MERGE, key: 'new', value: 'v', version: 50n });
  hints.add('b', { key: 'new', version: 50n, record }, 0);
  hints.markNeedsRepair('b');
  dispatcher.tick(0);
  sender.onResponse(1, STATUS.FUTURE_TIMESTAMP, 0, 50n);
  sender.onResponse(1, STATUS.OK, 0);
  // The repair request for lost hints does not wait for the deferred hint.
  expect([hints.countFor('b'), repairRequests()]).toEqual([1, 1]);
  dispatcher.tick(999);
  expect(sent.length).toBe(1);
  dispatcher.tick(1000);
  sender.onResponse(2, STATUS.OK, 0);
  expect([sent.length, sent[1]?.length, hints.countFor('b')]).toEqual([2, record.length, 0]);
});
