/**
 * Delete tombstones in a full arena are protected from eviction while they are few, and are
 * otherwise evicted before values.
 */
import { expect, test } from 'vitest';
import { POLICIES } from '../../../src/config/config.js';
import { describeBuilds, type Open, openReplicated } from '../../support/builds.js';
import { MIB, type Rig } from '../../support/rig.js';
import { bySet } from '../../support/sets.js';
import { FLAG, OP, STATUS } from '../../support/wire.js';

const PEEK = FLAG.PEEK | FLAG.WITH_META | FLAG.NO_VALUE;
const BATCH = 64;
/** Policies that evict scattered items, so the cleaner relocates more. */
const SCATTERING: readonly string[] = ['lfu', 'tinylfu'];

/** A small arena that publishes its writes to the replication feed. */
function openSmall(open: Open, policy: (typeof POLICIES)[number]): Rig {
  return openReplicated(open, { memoryBytes: 3 * MIB, segmentBytes: 8192, policy });
}

function drain(rig: Rig): void {
  for (const feed of rig.store.openFeeds(0, 'peers')) {
    feed.skip();
    feed.release();
  }
}

/**
 * Sets `count` new keys and, if `deletes`, deletes as many absent keys. Returns the statuses seen.
 */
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

const policies = bySet({ quick: POLICIES.slice(0, 1), nightly: [...POLICIES] });

describeBuilds('delete tombstones', (open) => {
  test.each(policies)('are evicted when they are many (%s)', (policy) => {
    const rig = openSmall(open, policy);
    const count = 40_000;
    const statuses = churn(rig, 'key', count, true);
    expect([...statuses].sort()).toEqual([STATUS.OK, STATUS.NOT_FOUND]);
    const { items, tombstones, relocated } = rig.store.stats();
    expect(items - tombstones).toBeGreaterThan(4000);
    expect(relocated).toBeLessThan(count * (SCATTERING.includes(policy) ? 5 : 2));
  });

  test.each(policies)('are protected while they are few (%s)', (policy) => {
    const rig = openSmall(open, policy);
    const deleted = Array.from({ length: 300 }, (_, n) => `gone ${n}`);
    for (const key of deleted) rig.set(key, 'v');
    for (const key of deleted) rig.delete(key);
    churn(rig, 'key', 40_000, false);
    const remaining = deleted.filter((key) => rig.call({ op: OP.GET, key, flags: PEEK }).version);
    expect(remaining.length).toBe(deleted.length);
  });
});
