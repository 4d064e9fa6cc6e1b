/** Tombstones of deletes in a full arena: the last to go while few, and else like items. */
import { expect, test } from 'vitest';
import { POLICIES } from '../../../src/config/config.js';
import { describeBuilds, type Open } from '../../support/builds.js';
import { MIB, type Rig } from '../../support/rig.js';
import { byTier } from '../../support/tier.js';
import { FLAG, OP, STATUS } from '../../support/wire.js';

const PEEK = FLAG.PEEK | FLAG.WITH_META | FLAG.NO_VALUE;
const BATCH = 64;
/** What leaves scattered leaves more to be moved together. */
const SCATTERING: readonly string[] = ['lfu', 'tinylfu'];

/** A small arena whose changes go to peers, who take them at once. */
function peering(open: Open, policy: (typeof POLICIES)[number]): Rig {
  const rig = open({ memoryBytes: 3 * MIB, segmentBytes: 8192, feedBytes: 4 * MIB, policy });
  rig.store.publish(true, 'peers');
  return rig;
}

function drain(rig: Rig): void {
  for (const feed of rig.store.openFeeds(0, 'peers')) {
    feed.skip();
    feed.release();
  }
}

/** Sets that many new keys, and deletes as many that never were if `deletes`; the statuses. */
function churn(rig: Rig, name: string, count: number, deletes: boolean): Set<number> {
  const statuses = new Set<number>();
  for (let n = 0; n < count; n += BATCH) {
    const requests = Array.from({ length: BATCH }, (_, i) => [
      { op: OP.SET, key: `${name} ${n + i}`, value: 'v'.repeat(200) },
      ...(deletes ? [{ op: OP.DELETE, key: `${name} gone ${n + i}` }] : []),
    ]).flat();
    for (const { status } of rig.run(requests)) statuses.add(status);
    rig.nowMs += 1;
    drain(rig);
  }
  return statuses;
}

const policies = byTier({ quick: POLICIES.slice(0, 1), nightly: [...POLICIES] });

describeBuilds('tombstones of deletes', (open) => {
  test.each(policies)('make room like items when they are many, under %s', (policy) => {
    const rig = peering(open, policy);
    const count = 40_000;
    const statuses = churn(rig, 'key', count, true);
    expect([...statuses].sort()).toEqual([STATUS.OK, STATUS.NOT_FOUND]);
    const { items, tombstones, moved } = rig.store.stats();
    expect(items - tombstones).toBeGreaterThan(4000);
    expect(moved).toBeLessThan(count * (SCATTERING.includes(policy) ? 5 : 2));
  });

  test.each(policies)('outlast what is evicted while they are few, under %s', (policy) => {
    const rig = peering(open, policy);
    const gone = Array.from({ length: 300 }, (_, n) => `gone ${n}`);
    for (const key of gone) rig.set(key, 'v');
    for (const key of gone) rig.delete(key);
    churn(rig, 'key', 40_000, false);
    const left = gone.filter((key) => rig.one({ op: OP.GET, key, flags: PEEK }).version);
    expect(left.length).toBe(gone.length);
  });
});
