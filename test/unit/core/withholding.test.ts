/** The core's part in keeping replaced values from returning. */
import { expect, test } from 'vitest';
import { ALL_DATABASES, storedKey } from '../../../src/base/databases.js';
import { firstVersionAt } from '../../../src/base/versionTime.js';
import { REMOTE, STREAM } from '../../../src/security/principal.js';
import { describeBuilds, type Open, openReplicated } from '../../support/builds.js';
import { MIB, type Rig } from '../../support/rig.js';
import { FLAG, OP, STATUS } from '../../support/wire.js';

const PEEK = FLAG.PEEK | FLAG.WITH_META | FLAG.NO_VALUE;
const LAPSE_MS = 3000;
const DURABLE_KEY = storedKey(1, Buffer.from('job'));

function openWithQuota(open: Open): Rig {
  const quotas = [{ database: 1, bytes: MIB, mode: 'noeviction' as const }];
  return openReplicated(open, { quotas });
}

function openWithholding(open: Open): Rig {
  const rig = openWithQuota(open);
  for (const key of ['old', DURABLE_KEY]) rig.set(key, '7');
  rig.store.withhold(rig.nowMs, ALL_DATABASES, rig.nowMs + LAPSE_MS);
  rig.nowMs++;
  return rig;
}

describeBuilds('a withheld item', (open) => {
  test('is hidden from clients for a time, unlike later and durable ones', () => {
    const rig = openWithholding(open);
    rig.set('new', '7');
    expect(['old', 'new', DURABLE_KEY].map((key) => rig.get(key))).toEqual([undefined, '7', '7']);
    expect(rig.scan()).toEqual(['new']);
    rig.nowMs += LAPSE_MS;
    expect(rig.get('old')).toBe('7');
  });

  test('is seen by repair, while a quorum read finds neither it nor a delete', () => {
    const rig = openWithholding(open);
    expect(rig.call({ op: OP.GET, key: 'old', flags: PEEK }).status).toBe(STATUS.OK);
    const { status, version } = rig.call({ op: OP.GET, key: 'old', flags: PEEK, version: 1n });
    expect([status, version]).toEqual([STATUS.NOT_FOUND, undefined]);
  });

  test.each([
    ['delete', { op: OP.DELETE }],
    ['touch', { op: OP.TOUCH, ttlMs: 1 }],
    ['conditional set', { op: OP.SET, value: '8', flags: FLAG.IF_PRESENT }],
  ])('does not return after a %s has missed it', (_, request) => {
    const rig = openWithholding(open);
    expect(rig.call({ ...request, key: 'old' }).status).toBe(STATUS.NOT_FOUND);
    rig.nowMs += LAPSE_MS;
    expect(rig.get('old')).toBeUndefined();
  });
});

describeBuilds('a late replicated write', (open) => {
  test('replaces an older value, but does not take the place of an evicted one', () => {
    const rig = openWithQuota(open);
    const keys = ['{s}kept', '{s}gone', storedKey(1, Buffer.from('{s}job'))];
    const version = firstVersionAt(rig.nowMs + 1);
    rig.set('{s}kept', 'old');
    rig.nowMs += 2;
    for (const key of keys.slice(1)) rig.delete(key);
    rig.nowMs += 25 * 3_600_000;
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    rig.permissions = STREAM.permissions;
    for (const key of keys) rig.call({ op: OP.MERGE, key, value: 'late', version });
    expect(keys.map((key) => rig.get(key))).toEqual(['late', undefined, 'late']);
    rig.call({ op: OP.MERGE, key: '{s}gone', value: 'new', version: firstVersionAt(rig.nowMs) });
    expect(rig.get('{s}gone')).toBe('new');
  });
});

describeBuilds('the copy of a remote cluster’s hot key', (open) => {
  test('passes the eviction watermark, unless this node has lately written', () => {
    const rig = openWithQuota(open);
    const version = firstVersionAt(rig.nowMs - 1);
    rig.delete('key');
    rig.nowMs += 25 * 3_600_000;
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    rig.permissions = REMOTE.permissions;
    rig.store.distrustRemoteCopies(rig.nowMs + 1);
    for (const expected of [undefined, 'hot']) {
      rig.call({ op: OP.MERGE, key: 'key', value: 'hot', version });
      expect(rig.get('key')).toBe(expected);
      rig.nowMs++;
    }
  });
});
