/** A cluster of two with `--on-lost-majority refuse`, in which neither member is a majority. */
import { afterEach, describe, expect, it } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import type { Flags } from '../../src/config/layers.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_GET, OP_INCR, OP_SET } from '../../src/protocol/wire.js';
import { bySet } from '../support/sets.js';
import { Fleet } from './fleet.js';
import { freeWorlds } from './world.js';

/** Long enough for a failure to be detected, and for a restarted node to stop looking for peers. */
const SETTLE_MS = 6_000;
const otherThan = (id: string): string => (id === 'a' ? 'b' : 'a');

afterEach(freeWorlds);

/** Two nodes, and a counter of which each is the master. */
class Pair extends Fleet {
  readonly #acknowledged = new Map<string, number>();

  constructor(settings: Flags = {}, hasDataDir = true, seed = 1) {
    super('ab', { hasDataDir, settings, seed });
    for (const id of 'ab') this.#acknowledged.set(this.keyOf(id), 0);
    expect(this.editors()).toBe('ab');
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

it('in a partition neither edits, and both serve reads and blind writes', () => {
  const pair = new Pair();
  pair.cut('a', 'b');
  expect(pair.settledEditors()).toBe('');
  for (const id of 'ab')
    for (const key of [pair.keyOf('a', 'page'), pair.keyOf('b', 'page')]) {
      expect(pair.send(id, { opcode: OP_SET, key, value: id })).toBe(STATUS.OK);
      expect(pair.send(id, { opcode: OP_GET, key })).toBe(STATUS.OK);
      expect(pair.node(id).isReady).toBe(true);
    }
  pair.expectNoLoss();
});

describe.each(['a', 'b'])('node %s', (id) => {
  const other = otherThan(id);

  it.each([1, 2])('stops in order, and the other goes on, with %i copies', (replicas) => {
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
  });

  it('crashes, and the other edits again once the cluster is recovered', () => {
    const pair = new Pair();
    pair.kill(id);
    expect(pair.settledEditors()).toBe('');
    expect(pair.node(other).healthIssues().join()).toContain('orlop cluster recover');
    pair.recover(other, id);
    expect(pair.settledEditors()).toBe(other);
    pair.expectNoLoss();
  });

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

const SEEDS = Array.from({ length: bySet({ ci: 2, nightly: 100 }) }, (_, n) => n + 1);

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
    // With primaries, each side keeps its own keys.
    if (isCut && strategy === 'multi-master') expect(editors).not.toBe('ab');
  }
  pair.expectNoLoss();
});
