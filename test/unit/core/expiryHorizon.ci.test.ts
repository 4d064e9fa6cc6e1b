/** Items of the databases with an expiry horizon outlast a clock that is ahead. */
import { expect, test } from 'vitest';
import { storedKey } from '../../../src/base/databases.js';
import {
  decodeWalkPage,
  hasValue,
  OFFERS,
  RECORDS,
  walkRequest,
} from '../../../src/pipeline/walk.js';
import { RequestReader } from '../../../src/protocol/requestReader.js';
import { TYPE_LIST } from '../../../src/protocol/wire.js';
import { describeBuilds, describeStores, type Open } from '../../support/builds.js';
import { mergeOf } from '../../support/collections.js';
import { edit } from '../../support/edits.js';
import { fingerprintOf, grow, mergeAll, partsOf, responseTo } from '../../support/parts.js';
import { MIB, type Rig, START_MS } from '../../support/rig.js';
import { nightlyAfterFirst } from '../../support/sets.js';
import { FLAG, OP, STATUS } from '../../support/wire.js';

const PEEK = FLAG.PEEK | FLAG.WITH_META | FLAG.NO_VALUE;
const HOUR_MS = 3_600_000;
const POLICIES = ['fifo', 's3fifo', 'lru', 'lfu', 'tinylfu'] as const;
const cacheKey = (name: string): Uint8Array => storedKey(1, Buffer.from(name));

/** Database 0 is durable. */
function openHeld(open: Open, settings: Parameters<Open>[0] = {}): Rig {
  const quotas = [{ database: 0, bytes: 2 * MIB, mode: 'noeviction' as const }];
  const rig = open({ feedBytes: 4 * MIB, quotas, ...settings });
  setHorizon(rig, START_MS);
  return rig;
}

function setHorizon({ store }: Rig, timeMs: number): void {
  store.expiryHorizon = { timeMs, databases: 1 };
}

const sweep = (rig: Rig): number => rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
const peek = (rig: Rig, key: string) => rig.call({ op: OP.GET, key, flags: PEEK });

function addExpiringTree(rig: Rig): void {
  grow(rig, TYPE_LIST, 'tree', [0, 200]);
  edit(rig, TYPE_LIST, 'tree', [], HOUR_MS);
}

describeStores('an item that has expired by the clock, but not by the horizon', (open) => {
  test('is hidden from clients, and swept only once the horizon has passed it', () => {
    const rig = openHeld(open);
    for (const key of ['key', cacheKey('key')]) rig.set(key, 'v', { ttlMs: HOUR_MS });
    rig.nowMs += 2 * HOUR_MS;
    expect([rig.get('key'), rig.scan()]).toEqual([undefined, []]);
    expect(
      rig.call({ op: OP.GET, key: 'key', flags: PEEK | FLAG.VERSION, version: 1n }).status,
    ).toBe(STATUS.NOT_FOUND);
    expect(sweep(rig), 'the item of the cache').toBe(1);
    setHorizon(rig, START_MS + HOUR_MS - 1);
    expect(sweep(rig)).toBe(0);
    expect(peek(rig, 'key').status).toBe(STATUS.OK);
    setHorizon(rig, START_MS + HOUR_MS);
    expect(peek(rig, 'key').status).toBe(STATUS.NOT_FOUND);
    expect(sweep(rig)).toBe(1);
  });

  test('is absent for the write of a client that follows a peek', () => {
    const rig = openHeld(open);
    rig.set('key', 'old', { ttlMs: HOUR_MS });
    rig.nowMs += 2 * HOUR_MS;
    const write = { op: OP.SET, key: 'key', value: 'new', flags: FLAG.IF_ABSENT };
    const responses = rig.run([{ op: OP.GET, key: 'key', flags: PEEK }, write]);
    expect(responses.map(({ status }) => status)).toEqual([STATUS.OK, STATUS.OK]);
  });

  test('stays if it is a tombstone', () => {
    const rig = openHeld(open);
    rig.store.publish(true, 'peers');
    rig.delete('key');
    rig.nowMs += 100 * HOUR_MS;
    expect(sweep(rig)).toBe(0);
  });
});

describeBuilds('an item that has expired by the clock, but not by the horizon', (open) => {
  test.each(nightlyAfterFirst(POLICIES))('survives a full cache under %s', (policy) => {
    const rig = openHeld(open, { policy, memoryBytes: 8 * MIB });
    const keys = Array.from({ length: 3000 }, (_, n) => `key ${n}`);
    for (const key of keys) rig.set(key, 'v'.repeat(200), { ttlMs: HOUR_MS });
    addExpiringTree(rig);
    rig.nowMs += 2 * HOUR_MS;
    for (const [count, value] of [
      [300, 'v'.repeat(500)],
      [3000, ''],
    ] as const)
      for (let batch = 0; batch < count; batch++) {
        const sets = Array.from({ length: 100 }, (_, n) => cacheKey(`${batch} ${n}`));
        const responses = rig.run(sets.map((key) => ({ op: OP.SET, key, value })));
        expect(responses.every(({ status }) => status === STATUS.OK)).toBe(true);
      }
    rig.nowMs = START_MS;
    expect(rig.scan().length).toBe(keys.length + 1);
  });

  test('is not swept for a full quota', () => {
    const rig = openHeld(open);
    const write = (key: string) => rig.set(key, 'v'.repeat(1000), { ttlMs: HOUR_MS }).status;
    for (let n = 0; write(`key ${n}`) === STATUS.OK; n++);
    rig.nowMs += 2 * HOUR_MS;
    expect(write('one more key')).not.toBe(STATUS.OK);
    rig.nowMs += 1000;
    setHorizon(rig, rig.nowMs);
    expect(write('one more key')).toBe(STATUS.OK);
  });

  test.each([OFFERS, RECORDS])('is a value among the $kind of a walk', (output) => {
    const rig = openHeld(open, { memoryBytes: 8 * MIB });
    rig.set('key', 'v', { ttlMs: HOUR_MS });
    rig.nowMs += 2 * HOUR_MS;
    const values: boolean[] = [];
    let cursor = 0n;
    do {
      const page = decodeWalkPage(responseTo(rig, walkRequest({}, output, cursor)));
      for (const request = new RequestReader(page?.frame ?? new Uint8Array()); request.next(); )
        values.push(hasValue(request));
      cursor = page?.cursor ?? 0n;
    } while (cursor !== 0n);
    expect(values).toEqual([true]);
  });

  test('is copied in parts across a jump of the clock, and takes the edits that follow', () => {
    const [master, replica] = [openHeld(open), openHeld(open)];
    addExpiringTree(master);
    const [first, ...parts] = partsOf(master, 'tree');
    mergeAll(replica, [first as Uint8Array]);
    replica.nowMs += 2 * HOUR_MS;
    expect(sweep(replica)).toBe(0);
    mergeAll(replica, parts);
    master.store.publish(true, 'peers');
    grow(master, TYPE_LIST, 'tree', [200, 201]);
    const [feed] = master.store.openFeeds(0, 'peers');
    if (!feed?.next()) throw new Error('the edit has no record');
    expect([feed.kind, replica.call(mergeOf(feed)).status]).toEqual(['edit', STATUS.OK]);
    expect(fingerprintOf(replica, 'tree')).toBe(fingerprintOf(master, 'tree'));
  });

  test('replaces the expiry tombstone that a later horizon has left of it', () => {
    const rig = openHeld(open);
    rig.store.publish(true, 'peers');
    const { version = 0n } = rig.set('key', 'v', { ttlMs: HOUR_MS });
    rig.nowMs += 2 * HOUR_MS;
    setHorizon(rig, rig.nowMs);
    expect(sweep(rig)).toBe(1);
    setHorizon(rig, START_MS);
    const record = { op: OP.MERGE, key: 'key', value: 'v', version, expiryMs: START_MS + HOUR_MS };
    expect(rig.call(record).status).toBe(STATUS.OK);
  });
});
