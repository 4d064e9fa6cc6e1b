/** Which node publishes an event and when, and what happens while subscribers are slow. */
import { describe, expect, onTestFinished, test } from 'vitest';
import { ignore } from '../../../../src/base/ignore.js';
import type { RpcHandler } from '../../../../src/cluster/transport/rpc.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { KeyspaceNotifier } from '../../../../src/services/pubsub/keyspaceNotifier.js';
import { RING_BYTES } from '../../../../src/store/eventQueue.js';
import { Sweeper } from '../../../../src/store/sweeper.js';
import { applyChange } from '../../../../src/topology/change.js';
import { NORMAL_STATE } from '../../../../src/topology/masters.js';
import type { Strategy, Topology } from '../../../../src/topology/topology.js';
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
  const state = { isCutOff: false };
  const hasLease = (): boolean => !state.isCutOff && !view.isDemoted;
  const notifier = new KeyspaceNotifier({
    thread,
    hasLease,
    lane: rig.lane,
    view,
    clock: timers,
    timers,
  });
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
  return { rig, view, state, notifier, messages, unconfirmed, publishAll };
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
  for (const { view } of nodes)
    view.setMasterState({ ...NORMAL_STATE, bypassed: view.self === 'a' ? ['b', 'c'] : ['a'] }, 1);
  timers.advance(200);
  for (const { view } of nodes) {
    view.setMasterState(NORMAL_STATE, 2);
    view.confirm();
  }
  timers.advance(1000);
  for (const { publishAll } of nodes) await publishAll();
  expect(nodes.flatMap(({ messages }) => messages).sort()).toEqual(EXPIRED);
  expect(nodes[0]?.messages).not.toEqual([]);
});

describe('with reports between the owners', () => {
  type Node = ReturnType<typeof startNode>;

  async function startCluster(strategy: Strategy = 'multi-master') {
    const timers = new ManualTimers();
    const nodes = startCopies(timers, strategy) as [Node, Node, Node];
    const handlers = new Map<string, RpcHandler>();
    const link = ({ notifier, view, state }: Node): void =>
      notifier.serve({
        serve: (_, handle) =>
          handlers.set(view.self, (...args) => state.isCutOff || handle(...args)),
        request: (to, _, body) => state.isCutOff || handlers.get(to)?.(view.self, body, ignore),
      });
    const run = async (ms: number): Promise<void> => {
      for (let leftMs = ms; leftMs > 0; leftMs -= 250) {
        timers.advance(Math.min(leftMs, 250));
        // A notifier wakes in the poll phase, which an overdue timer alone does not wait for.
        await new Promise((resolve) => setTimeout(() => setImmediate(resolve)));
        for (const { publishAll } of nodes) await publishAll();
      }
    };
    const setDemoted = (id: string, demoted: boolean, informed: readonly Node[] = nodes): void => {
      for (const { view } of informed)
        view.setTopology(
          applyChange(view.topology as Topology, { kind: 'setDemoted', id, demoted }),
        );
    };
    const published = (): string[] => nodes.flatMap(({ messages }) => messages).sort();
    nodes.forEach(link);
    await run(10);
    return { timers, nodes, link, run, setDemoted, published };
  }

  test.each(['multi-master', 'primary-replica', 'chain'] as const)(
    'only the successors of a cut-off master publish its events under %s',
    async (strategy) => {
      const { nodes, run, setDemoted, published } = await startCluster(strategy);
      const [a, ...others] = nodes;
      a.state.isCutOff = true;
      await run(3000);
      expect(published().length).toBeLessThan(KEYS.length);
      setDemoted('a', true, others);
      await run(1000);
      expect(published()).toEqual(EXPIRED);
      setDemoted('a', true, [a]);
      a.state.isCutOff = false;
      setDemoted('a', false);
      await run(1000);
      expect([a.messages, published()]).toEqual([[], EXPIRED]);
    },
  );

  test('a master that gets its lease back publishes them late', async () => {
    const { nodes, run, published } = await startCluster();
    nodes[0].state.isCutOff = true;
    await run(3000);
    expect(nodes[0].messages).toEqual([]);
    nodes[0].state.isCutOff = false;
    await run(1000);
    expect(published()).toEqual(EXPIRED);
  });

  test('they pass on again if the successor has failed too', async () => {
    const { nodes, run, setDemoted } = await startCluster();
    for (const { state } of nodes.slice(0, 2)) state.isCutOff = true;
    for (const id of 'ab') {
      await run(3000);
      setDemoted(id, true, [nodes[2]]);
    }
    await run(1000);
    expect(nodes[2].messages.sort()).toEqual(EXPIRED);
  });

  test('none is lost if a master restarts without being demoted', async () => {
    const { timers, nodes, link, run, published } = await startCluster();
    nodes[0].notifier.stop();
    await run(1000);
    link(startNode(timers, 'Ex', nodes[0].view));
    await run(1000);
    expect(published()).toEqual(EXPIRED);
  });

  test('none is repeated after a planned stop', async () => {
    const { nodes, run, setDemoted, published } = await startCluster();
    await run(200);
    setDemoted('a', true);
    const { notifier } = nodes[0];
    await Promise.all([notifier.drain(5000).then(() => notifier.stop()), run(4000)]);
    expect(published()).toEqual(EXPIRED);
  });

  test('those that exceed the memory for a failover count as dropped', async () => {
    const { nodes, run, setDemoted } = await startCluster();
    const { rig, messages } = nodes[2];
    for (const { state } of nodes.slice(0, 2)) state.isCutOff = true;
    const count = Math.ceil((2 * RING_BYTES) / 10_000);
    for (let n = 0; n < count; n++) rig.set(`${n}`.padEnd(10_000), '', { ttlMs: 500 });
    await run(3000);
    for (const id of 'ab') setDemoted(id, true, [nodes[2]]);
    await run(2000);
    const dropped = rig.store.events?.stats.dropped ?? 0;
    expect([dropped > 0, messages.length + dropped]).toEqual([true, KEYS.length + count]);
  });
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
