/** What is kept for a peer is handed over once, whatever the peer says to it. */
import { expect, test } from 'vitest';
import { HintDelivery } from '../../../../../src/cluster/replication/hints/hintDelivery.js';
import { Hints } from '../../../../../src/cluster/replication/hints/hints.js';
import { Reach } from '../../../../../src/cluster/replication/reach.js';
import { Sender } from '../../../../../src/cluster/replication/sender.js';
import { STATUS } from '../../../../../src/protocol/status.js';
import { encodeRequest, OP } from '../../../../support/wire.js';

const LIMITS = { window: 1000, capacity: 1000 };

/** The delivery of one hint to b, and how often it was sent. */
function open() {
  const reach = Reach.create(1);
  const row = reach.open('b') ?? 0;
  const hints = new Hints({ bytes: 1000, ageMs: 10_000 });
  const record = encodeRequest({ op: OP.MERGE, key: 'k', value: 'v', version: 1n });
  hints.keep('b', { key: 'k', version: 1n, record }, 0);
  const sent: Uint8Array[] = [];
  let comparisons = 0;
  const sender = new Sender({
    limits: LIMITS,
    givenUp: () => {
      delivery.restart();
      reach.giveUp(row);
    },
    ahead: (_, tooNew) => delivery.putOff(tooNew, 0),
    refused: () => reach.giveUp(row),
  });
  sender.connect((frame) => sent.push(frame));
  const delivery = new HintDelivery({
    id: 'b',
    hints,
    sender,
    windowBytes: 1000,
    clocks: { tooNew: 100n },
    askAgain: (settle) => {
      comparisons++;
      settle(true);
    },
  });
  return { hints, sender, sent, delivery, comparisons: () => comparisons };
}

test('a hint that the peer refuses for good is kept no more', () => {
  const { hints, sender, sent, delivery } = open();
  delivery.tick(0);
  sender.answered(1, STATUS.TOO_LARGE, 0);
  delivery.tick(0);
  expect([sent.length, hints.countFor('b')]).toEqual([1, 0]);
});

test('a hint that was given up on its way is handed over again', () => {
  const { hints, sender, sent, delivery } = open();
  delivery.tick(0);
  sender.giveUp();
  expect(hints.countFor('b')).toBe(1);
  delivery.tick(0);
  expect(sent.length).toBe(2);
  sender.answered(2, STATUS.OK, 0);
  expect(hints.countFor('b')).toBe(0);
});

test('what the peer does not take yet is tried again after a second, and alone', () => {
  const { hints, sender, sent, delivery, comparisons } = open();
  const record = encodeRequest({ op: OP.MERGE, key: 'new', value: 'v', version: 50n });
  hints.keep('b', { key: 'new', version: 50n, record }, 0);
  hints.lose('b');
  delivery.tick(0);
  sender.answered(1, STATUS.AHEAD, 0, 50n);
  sender.answered(1, STATUS.OK, 0);
  // What was let go of does not wait for it.
  expect([hints.countFor('b'), comparisons()]).toEqual([1, 1]);
  delivery.tick(999);
  expect(sent.length).toBe(1);
  delivery.tick(1000);
  sender.answered(2, STATUS.OK, 0);
  expect([sent.length, sent[1]?.length, hints.countFor('b')]).toEqual([2, record.length, 0]);
});
