/**
 * The per-slot eviction watermark rises when a node drops a version, but not when it purges a key
 * that it no longer owns.
 */

import { expect, test } from 'vitest';
import { NO_CLEARS } from '../../../src/base/databases.js';
import { slotOf } from '../../../src/base/slot.js';
import { FLAG_EVICT } from '../../../src/protocol/wire.js';
import { BACKUP } from '../../../src/security/principal.js';
import { describeStores, openReplicated } from '../../support/builds.js';
import { CLIENT_PERMISSIONS, MIB, type Rig } from '../../support/rig.js';
import { FLAG, OP, STATUS } from '../../support/wire.js';

const PEEK = FLAG.PEEK | FLAG.WITH_META | FLAG.NO_VALUE;
const slot = (key: string): number => slotOf(new TextEncoder().encode(key));

function watermark(rig: Rig, key: string): bigint {
  return rig.call({ op: OP.GET, key, flags: PEEK }).cursor ?? 0n;
}

function sweep(rig: Rig): void {
  rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
}

describeStores('the eviction watermark', (open) => {
  test('is the highest dropped version of its own slot', () => {
    const rig = openReplicated(open);
    const expiring = ['a', 'b{tag}', '{tag}c', '{}d', 'e{', '{user:7}:cart'];
    const versions = new Map<number, bigint>();
    for (const key of expiring) {
      const { version = 0n } = rig.set(key, 'v', { ttlMs: 10 });
      const known = versions.get(slot(key)) ?? 0n;
      versions.set(slot(key), version > known ? version : known);
    }
    expect(versions.size).toBe(expiring.length - 1);
    rig.nowMs += 10;
    sweep(rig);
    for (const key of expiring) expect([key, watermark(rig, key)]).toEqual([key, 0n]);
    rig.nowMs += 24 * 3_600_000;
    sweep(rig);
    for (const key of expiring)
      expect([key, watermark(rig, key)]).toEqual([key, versions.get(slot(key))]);
    expect(watermark(rig, 'absent {tag}')).toBe(versions.get(slot('{tag}')));
    for (let n = 0; n < 500; n++) {
      const key = `other ${n}`;
      expect([key, watermark(rig, key)]).toEqual([key, versions.get(slot(key)) ?? 0n]);
    }
  });

  test('covers a key that the node has forgotten', () => {
    const rig = openReplicated(open);
    const { version = 0n } = rig.set('key', 'v');
    const purge = { op: OP.PURGE, key: 'key', flags: FLAG_EVICT, version };
    expect(rig.call(purge).status).toBe(STATUS.OK);
    expect([watermark(rig, 'key'), watermark(rig, 'other')]).toEqual([version, 0n]);
  });

  test('covers a deleted key only after its tombstone expires', () => {
    const rig = openReplicated(open);
    rig.set('key', 'v');
    rig.delete('key');
    const { version = 0n } = rig.call({ op: OP.GET, key: 'key', flags: PEEK });
    expect(version).toBeGreaterThan(0n);
    expect(watermark(rig, 'key')).toBe(0n);
    rig.nowMs += 24 * 3_600_000;
    sweep(rig);
    expect(watermark(rig, 'key')).toBe(version);
  });

  test('is not raised by restoring the version floor', () => {
    const rig = open({ feedBytes: 4 * MIB });
    rig.store.restoreVersions(1n << 60n, NO_CLEARS);
    expect(watermark(rig, 'key')).toBe(0n);
  });
});

describeStores('purging', (open) => {
  const purge = (key: string, version: bigint) => ({ op: OP.PURGE, key, version });

  test('drops items and tombstones up to a version, without a watermark', () => {
    const rig = openReplicated(open);
    const { version = 0n } = rig.set('key', 'v');
    rig.delete('gone');
    const tombstone = rig.call({ op: OP.GET, key: 'gone', flags: PEEK }).version ?? 0n;
    expect(rig.call(purge('key', version - 1n)).status).toBe(STATUS.NOT_FOUND);
    expect(rig.get('key')).toBe('v');
    expect(rig.call(purge('key', version)).status).toBe(STATUS.OK);
    expect(rig.call(purge('gone', tombstone)).status).toBe(STATUS.OK);
    expect(rig.call(purge('key', version)).status).toBe(STATUS.NOT_FOUND);
    expect(rig.store.stats()).toMatchObject({ items: 0, itemBytes: 0 });
    expect([watermark(rig, 'key'), watermark(rig, 'gone')]).toEqual([0n, 0n]);
    const again = rig.set('key', 'w').version ?? 0n;
    expect(again).toBeGreaterThan(version);
  });

  test('is logged as a peer write so that it is not replicated', () => {
    const rig = open({ feedBytes: 4 * MIB });
    rig.store.publish(true, 'log');
    rig.store.publish(true, 'peers');
    const feeds = rig.store.openFeeds(0, 'log');
    const { version = 0n } = rig.set('key', 'v');
    rig.permissions = rig.store.constant('PERMISSIONS_PEER');
    rig.call(purge('key', version));
    const records: (string | bigint | boolean)[][] = [];
    for (const feed of feeds) {
      while (feed.next()) records.push([feed.kind, feed.version(), feed.fromPeer]);
    }
    expect(records).toEqual([
      ['put', version, false],
      ['purge', version, true],
    ]);
  });

  test('is not replicated if a restore sends it for an absent key', () => {
    const rig = open({ feedBytes: 4 * MIB });
    rig.store.publish(true, 'log');
    const feeds = rig.store.openFeeds(0, 'log');
    rig.permissions = BACKUP.permissions;
    rig.call({ ...purge('key', 0n), flags: FLAG.VERSION | FLAG.IF_ABSENT });
    const records: (string | boolean)[][] = [];
    for (const feed of feeds) while (feed.next()) records.push([feed.kind, feed.fromPeer]);
    expect(records).toEqual([['purge', true]]);
  });

  test('is forbidden for clients and accepts only a version', () => {
    const rig = openReplicated(open);
    const { version = 0n } = rig.set('key', 'v');
    const invalid = [
      { op: OP.PURGE, key: 'key' },
      { ...purge('key', version), flags: FLAG.WITH_META },
      { ...purge('key', version), value: 'v' },
      { op: OP.DELETE, key: 'key', flags: FLAG.PEEK, version },
    ];
    for (const request of invalid) expect(rig.call(request).status).toBe(STATUS.BAD_REQUEST);
    rig.permissions = CLIENT_PERMISSIONS;
    expect(rig.call(purge('key', version)).status).toBe(STATUS.FORBIDDEN);
    expect(rig.get('key')).toBe('v');
  });
});
