/** The record of a large value's new expiry, and its MERGE on a replica. */
import { describe, expect, test } from 'vitest';
import { TYPE_SET } from '../../../src/protocol/wire.js';
import type { StoreOptions } from '../../../src/store/store.js';
import { pack } from '../../support/collections.js';
import { describeKey } from '../../support/edits.js';
import { MIB, Rig } from '../../support/rig.js';
import { FLAG, OP, type Request, STATUS } from '../../support/wire.js';

const key = 'key';
const HOUR_MS = 3_600_000;
const PEEK = FLAG.PEEK | FLAG.WITH_META;

/** A replicating store, whose records can be taken as requests for another. */
function open(options: Partial<StoreOptions> = {}) {
  const rig = new Rig({ memoryBytes: 8 * MIB, feedBytes: MIB, maxValueBytes: MIB / 4, ...options });
  const feed = rig.arena.openFeed(0, 'peers');
  rig.store.publish(true, 'peers');
  const record = (): Request => {
    expect(feed.next()).toBe(true);
    const { kind, encoding, expiryMs } = feed;
    const flags = kind === 'edit' ? FLAG.RETURN_OLD : 0;
    const fields = { encoding, flags, version: feed.version(), ...(expiryMs && { expiryMs }) };
    return { op: OP.MERGE, key, value: feed.value().slice(), ...fields };
  };
  const set = (value: string | Uint8Array, more: Partial<Request> = {}): Request => {
    rig.set(key, value, more);
    return record();
  };
  const touch = (ttlMs?: number): Request => {
    rig.call({ op: OP.TOUCH, key, ...(ttlMs && { ttlMs }) });
    return record();
  };
  return { rig, set, touch };
}

function stateOf(rig: Rig) {
  const { version, ttlMs, value } = rig.call({ op: OP.GET, key, flags: PEEK });
  return { version, ttlMs, value: value && Buffer.from(value).toString('latin1') };
}

const padded = (end: string, bytes = 1000): string => end.padStart(bytes);

test.each([256, 1001, 65_536, 200_003])('a value of %i bytes is renewed without it', (bytes) => {
  const origin = open();
  // Its pages have another size.
  const { rig } = open({ segmentBytes: 32_768 });
  rig.call(origin.set(padded('a', bytes), { ttlMs: 1000 }));
  for (const ttlMs of [HOUR_MS, undefined, 500]) {
    const renewal = origin.touch(ttlMs);
    expect(renewal.value).toHaveLength(20);
    expect([rig.call(renewal).status, rig.call(renewal).status]).toEqual([
      STATUS.OK,
      STATUS.EXISTS,
    ]);
    expect(stateOf(rig)).toEqual(stateOf(origin.rig));
  }
});

test('a shorter value is recorded whole', () => {
  const origin = open();
  origin.set(padded('a', 255));
  expect(origin.touch(HOUR_MS).value).toHaveLength(255);
});

describe('a replica', () => {
  test('needs only the newest renewal, even if its copy has just expired', () => {
    const [origin, { rig }] = [open(), open()];
    rig.call(origin.set(padded('a'), { ttlMs: 1000 }));
    const [first, second] = [origin.touch(2000), origin.touch(HOUR_MS)];
    rig.nowMs = origin.rig.nowMs += 1500;
    expect([rig.call(second).status, rig.call(first).status]).toEqual([STATUS.OK, STATUS.EXISTS]);
    expect(stateOf(rig)).toEqual(stateOf(origin.rig));
  });

  test('renews its tree of a collection that the origin has packed', () => {
    const [origin, { rig }] = [open(), open()];
    const members = Array.from({ length: 500 }, (_, n) => ({
      member: Buffer.from(padded(`${n}`, 20)),
    }));
    rig.call(origin.set(pack(TYPE_SET, members), { encoding: TYPE_SET }));
    describeKey(rig, key, 1);
    expect(rig.call(origin.touch(HOUR_MS)).status).toBe(STATUS.OK);
    expect(stateOf(rig).ttlMs).toBe(HOUR_MS);
  });

  test.each<[string, (rig: Rig, put: Request) => unknown]>([
    ['no value', () => undefined],
    ['an older value', (rig, put) => rig.call({ ...put, version: (put.version ?? 0n) - 1n })],
    ['another value of that version', (rig, put) => rig.call({ ...put, value: padded('b') })],
    ['another encoding', (rig, put) => rig.call({ ...put, encoding: 0 })],
    ['a tombstone', (rig, put) => rig.call({ ...put, value: '', flags: FLAG.TOMBSTONE })],
    [
      'a cleared value',
      (rig, put) => [rig.call(put), rig.call({ op: OP.CLEAR, version: put.version ?? 0n })],
    ],
  ])('with %s responds BEHIND, and changes nothing', (_, prepare) => {
    const [origin, { rig }] = [open(), open()];
    prepare(rig, origin.set(padded('a')));
    const before = stateOf(rig);
    expect(rig.call(origin.touch(HOUR_MS)).status).toBe(STATUS.BEHIND);
    expect(stateOf(rig)).toEqual(before);
  });

  test('asks for the whole value if it has renewed the same version itself', () => {
    const [origin, replica] = [open(), open()];
    replica.rig.call(origin.set(padded('a')));
    replica.touch(1000);
    expect(replica.rig.call(origin.touch(HOUR_MS)).status).toBe(STATUS.BEHIND);
  });

  test('answers a probe as it would the renewal, and changes nothing', () => {
    const [origin, { rig }] = [open(), open()];
    const put = origin.set(padded('a'));
    const probe = { ...origin.touch(HOUR_MS), flags: FLAG.RETURN_OLD | FLAG.NO_VALUE };
    expect(rig.call(probe).status).toBe(STATUS.BEHIND);
    rig.call(put);
    expect(rig.call(probe).status).toBe(STATUS.OK);
    expect(stateOf(rig).version).toBe(put.version);
  });
});

test('a durable value that a follower may lose meanwhile is recorded whole', () => {
  const origin = open({ quotas: [{ database: 0, bytes: MIB, mode: 'noeviction' }] });
  origin.rig.store.expiryHorizon = { timeMs: origin.rig.nowMs, databases: 1 };
  origin.set(padded('a'), { ttlMs: 5000 });
  expect(origin.touch(HOUR_MS).value).toHaveLength(1000);
  expect(origin.touch(HOUR_MS).value).toHaveLength(20);
});
