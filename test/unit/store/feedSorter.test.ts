import { expect, test } from 'vitest';
import { databaseOf, isInMask, maskOf, storedKey } from '../../../src/base/databases.js';
import { seededRandom } from '../../../src/base/random.js';
import { routingSlotOf, SLOTS } from '../../../src/base/slot.js';
import {
  encodeReplicatedWrite,
  TOMBSTONE_GRACE_MS,
} from '../../../src/cluster/replication/replicatedWrite.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import type { FeedReader } from '../../../src/store/feedReader.js';
import { MIB, Rig, START_MS } from '../../support/rig.js';
import { seed } from '../../support/seed.js';
import { OP } from '../../support/wire.js';

const RULES = {
  skipped: maskOf([2]),
  unsharded: maskOf([1]),
  tombstoneExpiryMs: START_MS + TOMBSTONE_GRACE_MS,
};

/** The requests that each route has received, in order. */
class Routes {
  readonly writers: FrameWriter[];
  count = 0;

  constructor(routes: number) {
    this.writers = Array.from({ length: routes }, () => new FrameWriter(0));
  }

  put(feed: FeedReader): void {
    const { memory, keyAt, valueAt } = feed;
    if (feed.fromPeer || isInMask(RULES.skipped, databaseOf(memory, keyAt, valueAt))) return;
    const route = routingSlotOf(RULES.unsharded, memory, keyAt, valueAt) % this.writers.length;
    encodeReplicatedWrite(this.writers[route] as FrameWriter, 0, feed, START_MS);
    this.count++;
  }

  get hex(): string[] {
    return this.writers.map((writer) => Buffer.from(writer.frame()).toString('hex'));
  }
}

function moveHead({ arena }: Rig, position: number): void {
  const words = new Uint32Array(arena.handle.memory.buffer);
  const laneAt = words[arena.constant('H_LANES_AT') / 4] as number;
  for (const name of ['L_FEED_HEAD', 'L_FEED_PREPARED'])
    words[(laneAt + arena.constant(name)) / 4] = position;
}

// The last case has more routes than the sorter has batches.
test.each([1, 7, 200])(`the core sorts like the host, with %i routes (seed ${seed})`, (routes) => {
  const random = seededRandom(seed);
  const rig = new Rig({ feedBytes: MIB });
  rig.store.publish(true, 'peers');
  rig.store.publish(true, 'log');
  const [feed, same] = [rig.arena.openFeed(0, 'peers'), rig.arena.openFeed(0, 'log')];
  moveHead(rig, 2 ** 32 - MIB);
  feed.skip();
  same.skip();
  const [actual, expected] = [new Routes(routes), new Routes(routes)];
  let sortedCount = 0;
  const sinks = actual.writers.map((writer) => ({
    putBatch: (requests: Uint8Array, count: number): void => {
      writer.data(requests);
      sortedCount += count;
    },
  }));
  const sorter = rig.arena.openFeedSorter();
  for (let slot = 0; slot < SLOTS; slot++)
    sorter.setRoute(sinks[slot % routes] as (typeof sinks)[0], slot, slot + 1);

  // The rounds write about twice the size of the ring, so its positions wrap too.
  for (let round = 0; round < 12; round++) {
    for (let n = 0; n < 300; n++) {
      const key = storedKey(random.below(3), Buffer.from(`key:${random.below(500)}`));
      const value = random.bytes(random.below(n % 30 === 0 ? 30_000 : 200));
      const kind = random.below(8);
      if (kind === 0) rig.delete(key);
      else if (kind === 1) rig.call({ op: OP.TOUCH, key, ttlMs: 90_000 });
      else rig.set(key, value, { encoding: kind & 1, ...(kind > 5 && { ttlMs: 60_000 }) });
    }
    const next = (): boolean => {
      sorter.sort(feed, random.below(64 * 1024), RULES);
      return feed.next();
    };
    while (next()) actual.put(feed);
    while (same.next()) expected.put(same);
    feed.release();
    same.release();
  }
  expect(feed.position).toBeLessThan(2 ** 31);
  expect(actual.hex).toEqual(expected.hex);
  expect(sortedCount + actual.count).toBe(expected.count);
  expect(sortedCount).toBeGreaterThan(expected.count / 5);
});
