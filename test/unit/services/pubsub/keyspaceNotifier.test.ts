/** Which node publishes an event and when, and what happens while subscribers are slow. */
import { expect, onTestFinished, test } from 'vitest';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { KeyspaceNotifier } from '../../../../src/services/pubsub/keyspaceNotifier.js';
import { RING_BYTES } from '../../../../src/store/eventQueue.js';
import { Sweeper } from '../../../../src/store/sweeper.js';
import { NORMAL_STATE } from '../../../../src/topology/masters.js';
import type { Strategy } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { MIB, Rig } from '../../../support/rig.js';
import { firstTopology, member } from '../../cluster/support/clusters.js';

const KEYS = Array.from({ length: 200 }, (_, n) => `key:${n}`);

function startNode(timers: ManualTimers, letters: string, view = new ClusterView()) {
  const rig = new Rig({ hasEvents: true });
  rig.nowMs = timers.nowMs();
  const messages: string[] = [];
  const unconfirmed: (() => void)[] = [];
  const publish = (frame: Uint8Array, callback: (counts: number[]) => void): void => {
    for (const request = new RequestReader(frame); request.next(); )
      messages.push(`${Buffer.from(request.key())} ${Buffer.from(request.value())}`);
    unconfirmed.push(() => callback([]));
  };
  const pubSub = { canPublish: true, publish };
  const thread = { store: rig.store, pubSub, guard: (task: () => void) => task() };
  const notifier = new KeyspaceNotifier({ thread, lane: rig.lane, view, clock: timers, timers });
  notifier.configure(letters);
  onTestFinished(() => notifier.stop());
  /** Lets the notifier wake up and publish. It takes a few milliseconds of virtual time. */
  const publishAll = async (): Promise<void> => {
    await expect
      .poll(
        () => {
          timers.advance(2);
          timers.runUntilIdle();
          for (const confirm of unconfirmed.splice(0)) confirm();
          return rig.store.events?.isEmpty;
        },
        { interval: 1 },
      )
      .toBe(true);
  };
  return { rig, view, notifier, messages, unconfirmed, publishAll };
}

/**
 * Three nodes that all have `KEYS`, of which one expires in each millisecond. The roles of the one
 * that is `starting` are not confirmed.
 */
function startCopies(timers: ManualTimers, strategy: Strategy, starting?: string) {
  const members = [...'abc'].map((id) => member(id));
  return members.map(({ id, instanceId }) => {
    const view = new ClusterView();
    view.identify(id, instanceId);
    view.setTopology({ ...firstTopology(members), strategy });
    const node = startNode(timers, 'Ex', view);
    if (id !== starting) view.confirm();
    for (const [n, key] of KEYS.entries()) node.rig.set(key, '', { ttlMs: 100 + n });
    return node;
  });
}

const EXPIRED = KEYS.map((key) => `__keyevent@0__:expired ${key}`).sort();

test.each(['multi-master', 'primary-replica', 'chain'] as const)(
  'one owner reports an expiry within a second under %s',
  async (strategy) => {
    const timers = new ManualTimers();
    const nodes = startCopies(timers, strategy);
    timers.advance(1000);
    for (const { publishAll } of nodes) await publishAll();
    expect(nodes.flatMap(({ messages }) => messages).sort()).toEqual(EXPIRED);
    for (const { messages } of nodes) expect(messages).not.toEqual([]);
  },
);

test('a key is reported once if its master changes between the sweeps of two owners', async () => {
  const timers = new ManualTimers();
  const nodes = startCopies(timers, 'multi-master');
  timers.advance(200);
  // Only `a` has swept by the time it hands its keys over.
  nodes[0]?.rig.lane.sweep(timers.nowMs() - 1, nodes[0].rig.lane.sweepLines());
  await nodes[0]?.publishAll();
  for (const { view } of nodes) view.setMasterState({ ...NORMAL_STATE, bypassed: ['a'] }, 1);
  timers.advance(1000);
  for (const { publishAll } of nodes) await publishAll();
  expect(nodes.flatMap(({ messages }) => messages).sort()).toEqual(EXPIRED);
});

test('a restarted node reports no expiry from the time before it found the others', async () => {
  const timers = new ManualTimers();
  const nodes = startCopies(timers, 'multi-master', 'a');
  for (const { view } of nodes) view.setDown(view.self === 'a' ? ['b', 'c'] : ['a']);
  timers.advance(200);
  for (const { view } of nodes) {
    view.setDown([]);
    view.confirm();
  }
  timers.advance(1000);
  for (const { publishAll } of nodes) await publishAll();
  expect(nodes.flatMap(({ messages }) => messages).sort()).toEqual(EXPIRED);
  expect(nodes[0]?.messages).not.toEqual([]);
});

test('events wait while too many are unconfirmed, and a drain waits for them', async () => {
  const timers = new ManualTimers();
  const { rig, notifier, messages, unconfirmed, publishAll } = startNode(timers, 'K$');
  const keys = KEYS.map((key) => key.padEnd(10_000, 'x'));
  for (const key of keys) rig.set(key, '');
  await expect.poll(() => unconfirmed.length).toBeGreaterThan(0);
  timers.runUntilIdle();
  expect(messages.join().length).toBeLessThan(1.1 * MIB);
  let isDrained = false;
  void notifier.drain(60_000).then(() => {
    isDrained = true;
  });
  timers.advance(100);
  await expect.poll(() => isDrained).toBe(false);
  await publishAll();
  await expect.poll(() => publishAll().then(() => isDrained)).toBe(true);
  expect(messages).toEqual(keys.map((key) => `__keyspace@0__:${key} set`));
});

test('sweeping waits for the publishing of its events, so that none is dropped', async () => {
  const timers = new ManualTimers();
  const { rig, messages, publishAll } = startNode(timers, 'Ex');
  const sweeper = new Sweeper(rig.lane, timers, timers, (error) => expect.unreachable(`${error}`));
  const count = Math.ceil((1.5 * RING_BYTES) / 1000);
  for (let n = 0; n < count; n++) rig.set(`${n}`.padEnd(1000), '', { ttlMs: 1 });
  // The notifier cannot wake up during this loop.
  for (let n = 0; n < 100; n++) {
    timers.advance(10);
    sweeper.slice();
  }
  await expect.poll(() => publishAll().then(() => messages.length), { interval: 1 }).toBe(count);
});

test('a key that is too long for a channel is reported only as a message', async () => {
  const { rig, messages, publishAll } = startNode(new ManualTimers(), 'KE$');
  const key = 'k'.repeat(65_535);
  rig.set(key, '');
  await publishAll();
  expect([messages, rig.store.events?.stats.dropped]).toEqual([[`__keyevent@0__:set ${key}`], 1]);
});

test('nothing runs while events are off', () => {
  const timers = new ManualTimers();
  const { rig, notifier } = startNode(timers, 'KEA');
  notifier.configure('');
  rig.set('key', '', { ttlMs: 1 });
  timers.advance(5000);
  expect([timers.fired, rig.store.events?.stats.queued]).toEqual([0, 0]);
});
