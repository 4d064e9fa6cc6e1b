/** Walks on the debug core, against the host's own rules for partitions. */
import { expect, test } from 'vitest';
import { databaseOf, isInMask, storedKey } from '../../../src/base/databases.js';
import { seededRandom } from '../../../src/base/random.js';
import { routingSlotOf, SLOTS } from '../../../src/base/slot.js';
import { pause } from '../../../src/base/task.js';
import { systemTimers } from '../../../src/base/timers.js';
import { keyOf, requestsOf } from '../../../src/cluster/repair/batches.js';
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
import { STATUS } from '../../support/wire.js';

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
