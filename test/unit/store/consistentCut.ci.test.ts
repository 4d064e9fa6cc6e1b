import { expect, test, vi } from 'vitest';
import { clearTarget, type Quota, storedKey } from '../../../src/base/databases.js';
import { firstVersionAt } from '../../../src/base/versionTime.js';
import { changeSequence, markCut } from '../../../src/store/consistentCut.js';
import type { FeedReader } from '../../../src/store/feedReader.js';
import { CallFixture, call } from '../../support/callFixture.js';
import { MIB, Rig } from '../../support/rig.js';
import { keyBytes, upTo } from '../../support/stores.js';
import { OP } from '../../support/wire.js';

const quotas: Quota[] = [{ database: 0, bytes: MIB, mode: 'noeviction' }];
const cached = (name: string): Uint8Array => storedKey(1, keyBytes(name));

function open(options = {}) {
  const rig = new Rig({ lanes: 2, feedBytes: MIB, quotas, ...options });
  rig.store.publish(true, 'peers');
  return { rig, feeds: rig.store.openAllFeeds('peers') };
}

test('only changes of durable databases advance the sequence', () => {
  const { rig, feeds } = open();
  for (const database of [0, 1]) {
    const key = storedKey(database, keyBytes('k'));
    for (const request of [
      { op: OP.SET, key, value: '1' },
      { op: OP.SET, key, value: '2' },
      { op: OP.TOUCH, key, ttlMs: 1000 },
      { op: OP.DELETE, key },
      { op: OP.CLEAR, encoding: clearTarget(database) },
    ]) {
      const before = changeSequence(feeds);
      rig.call(request);
      expect([changeSequence(feeds) > before, markCut(feeds)]).toEqual([database === 0, true]);
    }
  }
});

test('a cut that has a write has the earlier ones of other lanes', () => {
  const { rig, feeds } = open();
  const second = feeds[1] as FeedReader;
  vi.spyOn(second, 'markHead').mockImplementationOnce(() => {
    rig.set('cause', 'v');
    rig.onLane(1).set('effect', 'v');
    second.markHead();
  });
  expect(markCut(feeds)).toBe(true);
  expect(feeds.map((feed) => feed.nextMarked())).toEqual([true, true]);
});

test.each([
  ['noeviction', false],
  ['volatile', true],
] as const)('between the arenas of a commit under %s, a cut is %s', async (mode, isCut) => {
  const node = await CallFixture.start(undefined, [{ database: 0, bytes: MIB, mode }]);
  const feeds = node.store.openAllFeeds();
  node.store.publish(true);
  const cuts: boolean[] = [];
  node.before(1, 'commit', () => cuts.push(markCut(feeds)));
  node.run(call(`set ${node.keyIn(0)} a`, `set ${node.keyIn(1)} b`));
  expect([...cuts, markCut(feeds)]).toEqual([isCut, true]);
});

test('a thread that dies within a batch stops the node, if an earlier cut is kept', () => {
  const { rig, feeds } = open();
  rig.onLane(1).firstLane.core.functions.beginDurableBatch();
  expect(() => rig.lane.recoverLane(1, rig.nowMs)).toThrow('within a transaction');
  expect(markCut(feeds)).toBe(false);
  rig.store.publish(false, 'peers');
  rig.lane.recoverLane(1, rig.nowMs);
  expect(markCut(feeds)).toBe(true);
});

test('a replicated touch follows the clock only in a durable database', () => {
  const { rig } = open();
  const followsClock = ['k', cached('k')].map((key) => {
    rig.set(key, 'v');
    rig.nowMs += 50;
    rig.call({ op: OP.TOUCH, key, ttlMs: 1000 });
    return rig.meta(key).version === firstVersionAt(rig.nowMs);
  });
  expect(followsClock).toEqual([true, false]);
});

test.each(['s3fifo', 'lru'])('only recent durable deletes outlive a flood under %s', (policy) => {
  const { rig, feeds } = open({ policy, build: 'release' });
  const run = (...[requests]: Parameters<Rig['run']>): number[] => {
    rig.nowMs++;
    for (const feed of feeds) feed.skip();
    return rig.run(requests).map(({ status }) => status);
  };
  const keys = (round: number) => upTo(1000).map((n) => `${round}:${n}`.padEnd(100));
  for (const round of upTo(30)) run(keys(round).map((key) => ({ op: OP.DELETE, key })));
  const value = new Uint8Array(4000);
  for (const round of upTo(150))
    run(upTo(100).map((n) => ({ op: OP.SET, key: cached(`${round}:${n}`), value })));
  const revived = (round: number): number =>
    run(keys(round).map((key) => ({ op: OP.MERGE, key, value: 'old', version: 1n }))).filter(
      (status) => status === 0,
    ).length;
  expect(revived(29)).toBe(0);
  expect(revived(0)).toBeGreaterThan(900);
});

test('a large commit beside a flooded cache makes room for all its writes', async () => {
  const node = await CallFixture.start(undefined, [
    { database: 0, bytes: 16 * MIB, mode: 'noeviction' },
  ]);
  const value = new Uint8Array(100_000);
  for (const n of upTo(1500)) node.other.set(cached(`${n}`), value);
  node.store.publish(true);
  const { evicted } = node.store.stats();
  const script = "for n = 1, 50 do redis.call('setrange', n, 99999, 'x') end return 1";
  // The reply comes at once if an earlier test has loaded the script engine.
  const replies = node.run(call(['eval', script, '0']));
  await expect.poll(() => [...replies, ...node.runFor(1)]).toEqual([':1']);
  expect(node.store.stats().evicted).not.toEqual(evicted);
  expect([node.other.scan().length, markCut(node.store.openAllFeeds())]).toEqual([50, true]);
});
