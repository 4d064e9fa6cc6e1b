/**
 * A cluster of two with `--on-lost-majority refuse`, in which one member has the casting vote.
 * Throughout each test, no two nodes may be able to edit the same key.
 */
import { afterEach, describe, expect, it } from 'vitest';
import { type Random, seededRandom } from '../../src/base/random.js';
import type { Flags } from '../../src/config/layers.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_GET, OP_INCR, OP_SET } from '../../src/protocol/wire.js';
import type { Change } from '../../src/topology/change.js';
import { bySet, nightlyAfterFirst } from '../support/sets.js';
import { Fleet } from './fleet.js';
import { freeWorlds } from './world.js';

/** Long enough for a failure to be detected, and for a restarted node to stop looking for peers. */
const SETTLE_MS = 6_000;
const WATCH_MS = 5;
const otherThan = (id: string): string => (id === 'a' ? 'b' : 'a');

afterEach(freeWorlds);

/** Two nodes, and a counter of which each is the master. */
class Pair extends Fleet {
  readonly #acknowledged = new Map<string, number>();

  constructor(settings: Flags = {}, hasDataDir = true, seed = 1) {
    super('ab', { hasDataDir, settings, seed });
    for (const id of 'ab') this.#acknowledged.set(this.keyOf(id), 0);
    expect(this.editors()).toBe('ab');
    this.#watch([...this.#acknowledged.keys()].map((key) => Buffer.from(key)));
  }

  #watch(keys: readonly Uint8Array[]): void {
    const { scheduler, nowMs } = this.world;
    for (const key of keys) {
      const editors = [...this.nodes.keys()].filter((id) => this.node(id).mayEdit(key));
      if (editors.length > 1) expect.fail(`${editors} may both edit a key at ${nowMs} ms`);
    }
    scheduler.at(nowMs + WATCH_MS, () => this.#watch(keys));
  }

  holderOn(id: string): string | undefined {
    return this.node(id).view.topology?.castingVote;
  }

  propose(id: string, change: Change): void {
    this.node(id).cluster.metadata.propose(change);
  }

  keyOf(master: string, prefix = 'counter'): string {
    const { view } = this.node('a');
    const keys = Array.from({ length: 50 }, (_, n) => `${prefix} ${n}`);
    return keys.find((key) => view.masterOf(Buffer.from(key))?.id === master) ?? '';
  }

  /** Increments both counters on every running node. Returns the nodes on which any succeeded. */
  editors(): string {
    const editors = new Set<string>();
    for (const [id, node] of this.nodes)
      for (const key of this.#acknowledged.keys())
        node.send({ opcode: OP_INCR, key, deadlineMs: 500 }, ({ status }) => {
          if (status !== STATUS.OK) return;
          editors.add(id);
          this.#acknowledged.set(key, (this.#acknowledged.get(key) ?? 0) + 1);
        });
    // The writes reach the data logs meanwhile, so that a crash loses none.
    this.world.run(1_500);
    return [...editors].sort().join('');
  }

  settledEditors(): string {
    this.world.run(SETTLE_MS);
    return this.editors();
  }

  expectNoLoss(): void {
    const ids = 'ab';
    this.world.network.heal();
    for (const id of ids) if (!this.nodes.has(id)) this.start(id, 'ab');
    this.world.run(SETTLE_MS);
    this.expectHealthy(ids);
    expect(this.editors()).toBe(ids);
    for (const [key, count] of this.#acknowledged)
      for (const id of [...ids].filter((it) => this.node(it).view.owns(Buffer.from(key))))
        expect(Number(this.node(id).peek(key).value)).toBeGreaterThanOrEqual(count);
  }
}

it.each([
  ['the holder of the casting vote edits', {}, 'a'],
  ['neither edits before cluster version 4', { 'initial-cluster-version': '3' }, ''],
])('in a partition %s, and both serve reads and blind writes', (_, settings, editors) => {
  const pair = new Pair(settings);
  const keys = [pair.keyOf('a', 'page'), pair.keyOf('b', 'page')];
  pair.cut('a', 'b');
  expect(pair.settledEditors()).toBe(editors);
  for (const id of 'ab')
    for (const key of keys) {
      expect(pair.send(id, { opcode: OP_SET, key, value: id })).toBe(STATUS.OK);
      expect(pair.send(id, { opcode: OP_GET, key })).toBe(STATUS.OK);
      expect(pair.node(id).isReady).toBe(editors === '' || id === editors);
    }
  pair.expectNoLoss();
});

it.each(nightlyAfterFirst(['multi-master', 'primary-replica', 'chain']))(
  'under %s, the holder edits all keys after a crash of the other, also after its own restart',
  (strategy) => {
    const pair = new Pair({ strategy });
    const keys = [pair.keyOf('a', 'other'), pair.keyOf('b', 'other')];
    pair.kill('b');
    for (const _ of ['before the restart', 'after it']) {
      expect(pair.settledEditors()).toBe('a');
      for (const key of keys) expect(pair.send('a', { opcode: OP_INCR, key })).toBe(STATUS.OK);
      pair.kill('a');
      pair.start('a', 'ab');
    }
    pair.expectNoLoss();
  },
);

it('under primary-replica too, only the holder edits in a partition', () => {
  const pair = new Pair({ strategy: 'primary-replica' });
  pair.cut('a', 'b');
  expect(pair.settledEditors()).toBe('a');
  pair.expectNoLoss();
});

it('the holder edits its own keys without a gap while the other fails', () => {
  const pair = new Pair();
  const key = Buffer.from(pair.keyOf('a'));
  pair.kill('b');
  expect(pair.world.runUntil(() => !pair.node('a').mayEdit(key), WATCH_MS, SETTLE_MS)).toBe(false);
});

it('after a crash of the holder, the other is not ready, and edits after a recovery', () => {
  const pair = new Pair();
  pair.kill('a');
  expect(pair.settledEditors()).toBe('');
  expect(pair.node('b').isReady).toBe(false);
  expect(pair.node('b').healthIssues().join()).toContain('orlop cluster recover');
  pair.recover('b', 'a');
  expect(pair.settledEditors()).toBe('b');
  pair.expectNoLoss();
});

it('two members get a casting vote when their cluster version is raised', () => {
  const pair = new Pair({ 'initial-cluster-version': '3' });
  expect(pair.holderOn('a')).toBeUndefined();
  pair.propose('b', { kind: 'raiseVersion', clusterVersion: 4 });
  pair.until('there is a holder', () => pair.holderOn('a') === 'a');
  pair.kill('b');
  expect(pair.settledEditors()).toBe('a');
  pair.expectNoLoss();
});

it('a third member ends the casting vote, and its removal brings it back', () => {
  const pair = new Pair();
  pair.start('c', 'abc');
  pair.expectHealthy('abc');
  expect(pair.holderOn('a')).toBeUndefined();
  pair.kill('a');
  pair.until('a is dead', () => !pair.node('b').view.isAlive('a'));
  pair.propose('b', { kind: 'forget', id: 'a' });
  pair.until('there is a holder', () => pair.holderOn('b') === 'b');
  pair.kill('c');
  expect(pair.settledEditors()).toBe('b');
});

it('a longer lease outlasts a pause of its grantor, and is waited for in a partition', () => {
  const pair = new Pair({ 'failure-timeout': '10s' });
  const key = Buffer.from(pair.keyOf('b'));
  const hasGap = (): boolean => {
    pair.world.host('a').pause(5_000);
    return pair.world.runUntil(() => !pair.node('b').mayEdit(key), WATCH_MS, 5_000);
  };
  expect(hasGap()).toBe(true);
  pair.expectNoLoss();
  pair.propose('b', { kind: 'setLease', ms: 30_000 });
  pair.expectNoLoss();
  expect(hasGap()).toBe(false);
  pair.expectNoLoss();
  // The grantor forgets its grant, and then has a shorter lease in its topology.
  pair.cut('a', 'b');
  pair.propose('a', { kind: 'setLease', ms: 2_000 });
  pair.world.run(1_000);
  pair.kill('a');
  pair.start('a', 'ab');
  pair.until('a has taken over', () => pair.node('a').mayEdit(key));
  pair.expectNoLoss();
});

describe.each(['a', 'b'])('node %s', (id) => {
  const other = otherThan(id);

  it.each(nightlyAfterFirst([2, 1]))(
    'stops in order, and the other goes on, with %i copies',
    (replicas) => {
      const pair = new Pair({ replicas: String(replicas) });
      pair.stop(id);
      expect(pair.editors()).toBe(other);
      pair.kill(other);
      pair.start(other, 'ab');
      expect(pair.settledEditors()).toBe(other);
      pair.cut('a', 'b');
      pair.start(id, 'ab');
      expect(pair.settledEditors()).toBe(other);
      pair.expectNoLoss();
    },
  );

  it('returns without its state, and the other goes on', () => {
    const pair = new Pair({}, false);
    pair.kill(id);
    pair.start(id, 'ab');
    expect(pair.settledEditors()).toContain(other);
  });

  it('wakes from a pause, and does not edit a value that was replaced meanwhile', () => {
    const pair = new Pair();
    const key = pair.keyOf(id, 'reset');
    pair.send(id, { opcode: OP_SET, key, value: '1' });
    const wakeMs = pair.world.nowMs + 2 * SETTLE_MS;
    pair.world.host(id).pause(2 * SETTLE_MS);
    pair.world.run(SETTLE_MS);
    expect(pair.send(other, { opcode: OP_SET, key, value: '100' })).toBe(STATUS.OK);
    pair.world.run(wakeMs - pair.world.nowMs - 1);
    expect(pair.send(id, { opcode: OP_INCR, key })).toBe(STATUS.OK);
    pair.expectNoLoss();
    expect(pair.node(id).peek(key).value).toBe('101');
  });
});

it('a single node goes on if the one that joins it crashes', () => {
  const fleet = new Fleet('a', { hasDataDir: true });
  fleet.start('b', 'a');
  while (fleet.membersOn('a') !== 'ab' || !fleet.node('a').view.hasRejoined) fleet.world.run(1);
  fleet.kill('b');
  fleet.world.run(SETTLE_MS);
  expect(fleet.send('a', { opcode: OP_INCR, key: 'counter' })).toBe(STATUS.OK);
  fleet.start('b', 'a');
  fleet.expectHealthy('ab');
});

const SEEDS = Array.from({ length: bySet({ ci: 1, nightly: 100 }) }, (_, n) => n + 1);

it.each(SEEDS)('stops, crashes and cuts in any order lose no edit, with seed %i', (seed) => {
  const strategy = ['multi-master', 'primary-replica', 'multi-master', 'chain'][seed % 4] ?? '';
  const pair = new Pair({ strategy }, true, seed);
  const random = seededRandom(seed);
  let isCut = false;
  for (let step = 0; step < 12; step++) {
    const id = random.below(2) === 0 ? 'a' : 'b';
    if (random.below(3) === 0) {
      isCut = !isCut;
      if (isCut) pair.cut('a', 'b');
      else pair.world.network.heal();
    } else if (!pair.nodes.has(id)) pair.start(id, 'ab');
    else if (random.below(2) === 0) pair.stop(id);
    else pair.kill(id);
    const editors = pair.settledEditors();
    if (isCut) expect(editors).not.toBe('ab');
  }
  pair.expectNoLoss();
});

/** One fault or change, on a random node. A node that was removed asks to be admitted again. */
function disturb(pair: Pair, random: Random): void {
  const pick = (): string => 'abc'.charAt(random.below(3));
  const id = pick();
  const actions = [
    () => pair.cut(id, pair.world.hosts.keys()),
    () => pair.cut(id, pair.nodes.has('a') ? 'a' : ''),
    () => pair.world.network.heal(),
    () => pair.world.network.heal(),
    () => pair.kill(id),
    () => pair.stop(id),
    () => pair.world.host(id).pause(random.below(SETTLE_MS)),
    () => pair.propose(id, { kind: 'setLease', ms: 2_000 + random.below(SETTLE_MS) }),
    () => pair.propose(id, { kind: 'setDemoted', id: pick(), demoted: true }),
    () => {
      const victim = pick();
      if (victim === id || !pair.nodes.has(victim) || pair.membersOn(id) !== 'abc') return;
      // It may run on behind the cut, with the topology of three.
      pair.cut(victim, pair.world.hosts.keys());
      pair.propose(id, { kind: 'forget', id: victim });
      pair.world.run(random.below(2 * SETTLE_MS));
    },
  ];
  if (pair.nodes.has(id)) actions[random.below(actions.length)]?.();
  else pair.start(id, 'ab');
}

it.each(SEEDS)(
  'cuts amid changes of the members leave one editor, with seed %i @nightly',
  (seed) => {
    const strategy = seed % 3 === 0 ? 'primary-replica' : 'multi-master';
    const pair = new Pair({ strategy }, true, seed);
    const random = seededRandom(seed);
    for (let step = 0; step < 24; step++) {
      disturb(pair, random);
      // The short waits put the next fault into the middle of a decision.
      pair.world.run(random.below([5, 200, SETTLE_MS, SETTLE_MS][random.below(4)] ?? 0));
    }
    pair.world.network.heal();
    for (const id of 'abc') if (!pair.nodes.has(id)) pair.start(id, 'ab');
    pair.until('all edit again', () => pair.editors() === 'abc');
  },
);
