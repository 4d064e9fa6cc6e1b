/** Walks on the debug core, against the host's own rules for partitions. */
import { expect, test } from 'vitest';
import { databaseOf, isInMask, storedKey } from '../../../src/base/databases.js';
import { seededRandom } from '../../../src/base/random.js';
import { routingSlotOf, SLOTS } from '../../../src/base/slot.js';
import { pause } from '../../../src/base/task.js';
import { systemTimers } from '../../../src/base/timers.js';
import { execute, keyOf, OFFER, requestsOf } from '../../../src/cluster/repair/batches.js';
import {
  bitMask,
  hasBit,
  OFFERS,
  type Selection,
  type WalkOutput,
  walk,
  walkRequest,
} from '../../../src/pipeline/walk.js';
import { firstRequest } from '../../../src/protocol/requestReader.js';
import { RESPONSE_STATUS_AT } from '../../../src/protocol/wire.js';
import { MIB } from '../../support/rig.js';
import { seed } from '../../support/seed.js';
import { FIRST_VERSION, resultOf, TestReplica } from '../../support/testReplica.js';
import { FLAG, OP, STATUS } from '../../support/wire.js';

const text = (key: Uint8Array): string => Buffer.from(key).toString('latin1');
const open = () => new TestReplica({ build: 'debug', memoryBytes: 8 * MIB });

async function walked(
  { send }: TestReplica,
  selection: Selection,
  output = OFFERS,
): Promise<string[]> {
  const keys: string[] = [];
  await resultOf(
    walk(send, selection, output, ({ frame }) => {
      for (const [position, request] of requestsOf(frame).entries()) {
        const reader = firstRequest(request);
        expect([reader.id, reader.validate()]).toEqual([position, STATUS.OK]);
        keys.push(text(keyOf(request)));
      }
      return pause(systemTimers, 0);
    }),
  );
  return keys.sort();
}

/** Resolves to the receiver's status for each key of the sender. */
async function offerAll(sender: TestReplica, receiver: TestReplica) {
  const statuses: Record<string, number | undefined> = {};
  await resultOf(
    walk(sender.send, {}, OFFERS, function* ({ frame }) {
      const all = yield* execute(receiver.sendBatch, frame);
      for (const [n, offer] of requestsOf(frame).entries()) statuses[text(keyOf(offer))] = all[n];
    }),
  );
  return statuses;
}

test.each(['offers', 'records'] as const)('%s cover each selected key once', async (kind) => {
  const random = seededRandom(seed);
  const replica = open();
  const keys = Array.from({ length: 300 }, (_, n) => storedKey(n % 3, Buffer.from(`${n}`)));
  for (const key of keys) replica.rig.set(key, 'v'.repeat(random.below(2) * random.below(30_000)));
  const splitPoints = [Buffer.of(), ...keys.filter(() => random.below(20) === 0)].sort(
    Buffer.compare,
  );
  for (const ranges of [[], splitPoints]) {
    const mask = bitMask(ranges.length || SLOTS, () => random.below(2) === 0);
    const selection = { ranges, mask, unsharded: 0b010, databases: 0b011 };
    const partitionOf = (key: Uint8Array): number =>
      ranges.length === 0
        ? routingSlotOf(selection.unsharded, key)
        : ranges.findLastIndex((from) => Buffer.compare(from, key) <= 0);
    const expected = keys.filter(
      (key) => isInMask(selection.databases, databaseOf(key)) && hasBit(mask, partitionOf(key)),
    );
    expect(await walked(replica, selection, { kind }), `SEED=${seed}`).toEqual(
      expected.map(text).sort(),
    );
  }
});

test.each([
  { settings: 'no disk tier', minBytes: [0, 0] },
  { settings: 'a tier at the sender', minBytes: [256, 0] },
  { settings: 'a tier at the receiver', minBytes: [0, 256] },
  { settings: 'a tier at both', minBytes: [256, 256] },
])('with $settings, an offer is tied only if the copies differ', async (row) => {
  const [sender, receiver] = row.minBytes.map((minValueBytes) => {
    const tier = minValueBytes === 0 ? undefined : { minValueBytes, stubs: 100 };
    return new TestReplica({ build: 'debug', memoryBytes: 8 * MIB, tier });
  }) as [TestReplica, TestReplica];
  const value = 'v'.repeat(300);
  const expiryMs = BigInt(receiver.rig.nowMs + 60_000);
  const changes = {
    same: {},
    length: { value: `${value}v` },
    expiry: { flags: FLAG.VERSION | FLAG.EXPIRY, expiryMs },
    bytes: { value: 'w'.repeat(300) },
  };
  for (const [key, change] of Object.entries(changes)) {
    const merge = { op: OP.MERGE, flags: FLAG.VERSION, version: FIRST_VERSION, key, value };
    sender.rig.call(merge);
    receiver.rig.call({ ...merge, ...change });
  }
  const { equal, tied } = OFFER;
  const expected = { same: equal, length: tied, expiry: tied, bytes: tied };
  expect(await offerAll(sender, receiver)).toEqual(expected);
});

test('an offer is tied whichever of the first 128 bytes differs', async () => {
  const [sender, receiver] = [open(), open()];
  const expected: Record<string, number> = {};
  for (const length of [...Array(17).keys(), 127, 128, 129])
    for (let at = 0; at < Math.min(length, 128); at++) {
      const key = `${at} of ${length}`;
      const merge = { op: OP.MERGE, flags: FLAG.VERSION, version: FIRST_VERSION, key };
      sender.rig.call({ ...merge, value: '1'.repeat(length) });
      receiver.rig.call({ ...merge, value: `${'1'.repeat(at)}2`.padEnd(length, '1') });
      expected[key] = OFFER.tied;
    }
  expect(await offerAll(sender, receiver)).toEqual(expected);
});

test('a key counts as changed after a write, but not after its expiry or relocation', async () => {
  const replica = open();
  const { rig } = replica;
  rig.store.takeCheckpoint(rig.nowMs);
  for (const key of ['kept', 'written']) rig.set(key, 'v');
  rig.set('expired', 'v', { ttlMs: 10 });
  rig.nowMs += 5_000;
  const changedSince = rig.store.takeCheckpoint(rig.nowMs);
  rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
  // A clock that is set back does not hide writes.
  rig.nowMs -= 60_000;
  expect(rig.store.takeCheckpoint(rig.nowMs)).toBe(changedSince);
  rig.set('written', 'w');
  for (let n = 0; n < 3000; n++) rig.set('churn', 'v'.repeat(4000));
  expect(await walked(replica, { changedSince })).toEqual(['churn', 'written']);
  expect(await walked(replica, {})).toContain('kept');
});

test('loaded items count as changed by their versions, and always if touched', async () => {
  const replica = open();
  const { rig } = replica;
  rig.nowMs += 60_000;
  replica.merge('old', FIRST_VERSION);
  replica.merge('touched', FIRST_VERSION + 1n);
  replica.merge('recent', BigInt(rig.nowMs - 3_000) << 22n);
  const changedSince = rig.store.takeCheckpoint(rig.nowMs) - 10;
  expect(await walked(replica, { changedSince })).toEqual(['recent', 'touched']);
});

test('a damaged selection gets a page or BAD_REQUEST', () => {
  const random = seededRandom(seed);
  const { rig } = new TestReplica({ build: 'debug', memoryBytes: 8 * MIB, itemBytes: 2048 });
  for (let n = 0; n < 20; n++) rig.set(`${n}`, 'v');
  const selection = { ranges: ['', '1', '5'].map((it) => Buffer.from(it)), mask: Uint8Array.of(5) };
  const statuses = new Set<number | undefined>();
  for (let n = 0; n < 300; n++) {
    const output: WalkOutput = { kind: n % 2 ? 'records' : 'digests' };
    const request = walkRequest(selection, output, 0n);
    const { valueAt, end } = firstRequest(request);
    request[valueAt + random.below(end - valueAt)] = random.below(256);
    statuses.add(rig.send(request)[0]?.bytes[RESPONSE_STATUS_AT]);
  }
  expect(statuses, `SEED=${seed}`).toEqual(new Set([STATUS.OK, STATUS.BAD_REQUEST]));
});
