import { setImmediate } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { CHANGE_DELETE, CHANGE_SET, ChangeReader } from '../../../../src/protocol/changes.js';
import { TYPE_LIST } from '../../../../src/protocol/wire.js';
import { ChangeRecorder, LINGER_MS } from '../../../../src/services/watch/changeRecorder.js';
import { ChangeRing } from '../../../../src/services/watch/changeRing.js';
import { edit } from '../../../support/edits.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { Rig } from '../../../support/rig.js';
import { upTo } from '../../../support/stores.js';

function setUp(keysOnlyFeeds = false) {
  const rig = new Rig({ feedBytes: 4096, keysOnlyFeeds });
  const { store } = rig;
  const [ring, timers] = [ChangeRing.create(2), new ManualTimers()];
  const deps = { store, ring, timers, clock: timers, random: seededRandom(1) };
  const recorder = new ChangeRecorder(deps);
  onTestFinished(() => recorder.stop());
  const start = async (): Promise<number> => {
    const ticket = ring.takeTicket();
    while (!store.isPublishing('watch')) await setImmediate();
    return ticket;
  };
  const changes = (): [number, string][] => {
    const found: [number, string][] = [];
    const change = new ChangeReader(ring.read(0)?.changes as Uint8Array);
    while (change.next()) found.push([change.kind, change.text()]);
    return found;
  };
  return { rig, store, ring, timers, recorder, start, changes };
}

test('records only from the first ticket until some time after the last', async () => {
  const { rig, store, ring, timers, start, changes } = setUp();
  rig.set('before', '');
  timers.advance(LINGER_MS);
  expect([timers.fired, store.isPublishing('watch')]).toEqual([0, false]);
  expect(ring.isComplete(await start())).toBe(true);
  const { id } = ring;
  rig.set('during', '');
  timers.advance(LINGER_MS - 1000);
  expect(store.isPublishing('watch')).toBe(true);
  timers.advance(2000);
  expect(store.isPublishing('watch')).toBe(false);
  rig.set('after', '');
  await start();
  expect(ring.id).not.toBe(id);
  expect(changes()).toEqual([[CHANGE_SET, 'during']]);
});

test('frees the feed, and leaves no tombstones on a node without peers', async () => {
  const { rig, store, timers, start, changes } = setUp();
  await start();
  for (const n of upTo(200)) {
    rig.set(`${n}`, '');
    rig.delete(`${n}`);
    timers.advance(5);
  }
  const expected = upTo(200).flatMap((n) => [CHANGE_SET, CHANGE_DELETE].map((k) => [k, `${n}`]));
  expect(changes()).toEqual(expected);
  expect(store.stats().items).toBe(0);
});

test('records values larger than a feed that omits them, which only it may consume', async () => {
  const { rig, store, timers, start, changes } = setUp(true);
  await start();
  const values = { small: 'x'.repeat(5000), paged: 'y'.repeat(500_000) };
  for (const [key, value] of Object.entries(values)) rig.set(key, value);
  const [feed] = store.openFeeds(0, 'watch');
  for (const _ of Object.keys(values)) feed?.next();
  expect([feed?.valueLength, feed?.memory[feed.valueAt]]).toEqual([0, 0]);
  timers.advance(5);
  expect(changes()).toEqual(Object.keys(values).map((key) => [CHANGE_SET, key]));
  expect(() => store.publish(true, 'peers')).toThrow('omit values');
  timers.advance(2 * LINGER_MS);
  expect(rig.arena.headerWord('H_FEED_CONSUMERS')[0]).toBe(0);
});

test('records an edit of a large collection as a set', async () => {
  const { rig, timers, start, changes } = setUp(true);
  const member = new Uint8Array(5000);
  const push = () => edit(rig, TYPE_LIST, 'list', [{ kind: 'pushRight', member }]);
  push();
  await start();
  push();
  timers.advance(5);
  expect([rig.store.stats().trees.built, changes()]).toEqual([1, [[CHANGE_SET, 'list']]]);
});

test('records a single change at once, and lets frequent ones accumulate', async () => {
  const { rig, ring, timers, start, changes } = setUp();
  await start();
  timers.advance(5);
  const write = async (...keys: string[]): Promise<number> => {
    const woken = new Promise<void>((resolve) =>
      ring.writerWakeups.waitAsync(ring.writerWakeups.value, resolve),
    );
    for (const key of keys) rig.set(key, '');
    ring.wakeWriter();
    await woken;
    await setImmediate();
    return changes().length;
  };
  expect([await write('a'), await write('b'), await write('c', 'd')]).toEqual([1, 2, 4]);
  expect(await write('e')).toBe(4);
  timers.advance(5);
  expect(changes()).toHaveLength(5);
});

test('completes the first ticket only when every lane has left its batch', async () => {
  const { store, ring, timers, start } = setUp();
  const isInBatch = vi.spyOn(store, 'isInBatch').mockReturnValue(true);
  const ticket = await start();
  timers.advance(100);
  expect(ring.isComplete(ticket)).toBe(false);
  isInBatch.mockRestore();
  timers.advance(1);
  expect(ring.isComplete(ticket)).toBe(true);
});

test('shares the tail with replication, and neither misses a record', async () => {
  const { rig, store, timers, recorder, start, changes } = setUp();
  const feed = rig.arena.openFeed(0, 'peers');
  feed.beforeRelease = () => void recorder.record(0);
  await start();
  rig.set('first', '');
  store.publish(true, 'peers');
  feed.skip();
  for (const n of upTo(400)) {
    rig.set(`${n}`, '');
    // In the second half the replicator frees several rings of records between two ticks.
    if (n < 200) timers.advance(5);
    if (n < 200) expect(feed.pendingBytes).toBeGreaterThan(0);
    expect(feed.next()).toBe(true);
    feed.release();
  }
  expect(changes().map(([, key]) => key)).toEqual(['first', ...upTo(400).map(String)]);
});
