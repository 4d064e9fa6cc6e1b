/** Counters and conditional writes while the master is down and after it returns. */
import { afterEach, describe, expect, it } from 'vitest';
import type { Flags } from '../../src/config/layers.js';
import { STATUS } from '../../src/protocol/status.js';
import { FLAG_IF_ABSENT, OP_INCR, OP_SET } from '../../src/protocol/wire.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { Fleet } from './fleet.js';
import { addressOf } from './memberNode.js';
import { freeWorlds } from './world.js';

const STEP_MS = 100;
const OUTAGE_MS = 8_000;

afterEach(freeWorlds);

/** A counter and a lock, whose owners are the nodes in the order of their names. */
class CounterFixture {
  readonly fleet: Fleet;
  readonly #ids: string;
  readonly #counter: string;
  readonly #lock: string;
  acknowledged = 0;

  constructor(ids = 'abc', settings: Flags = {}) {
    this.#ids = ids;
    this.fleet = new Fleet(ids, { hasDataDir: true, settings });
    const { view } = this.fleet.node('a');
    const keys = Array.from({ length: 200 }, (_, n) => `counter ${n}`).filter((key) =>
      view.route(Buffer.from(key)).every(({ id }, at) => id === ids[at]),
    );
    [this.#counter = '', this.#lock = ''] = keys;
    this.increment(ids, 1_000);
  }

  /** Increments the counter on these nodes, round robin. Returns how many succeeded meanwhile. */
  increment(ids: string, forMs: number): number {
    const before = this.acknowledged;
    for (let n = 0; n < forMs / STEP_MS; n++) {
      const request = { opcode: OP_INCR, key: this.#counter, deadlineMs: 1_000 };
      this.fleet.node(ids[n % ids.length] ?? '').send(request, ({ status }) => {
        if (status === STATUS.OK) this.acknowledged++;
      });
      this.fleet.world.run(STEP_MS);
    }
    return this.acknowledged - before;
  }

  /** Tries to take the lock on a node, until that is granted or denied. */
  takeLock(id: string): number | undefined {
    const request = { opcode: OP_SET, flags: FLAG_IF_ABSENT, key: this.#lock, value: id };
    for (let tries = 0; tries < 100; tries++) {
      const status = this.fleet.send(id, request);
      if (status === STATUS.OK || status === STATUS.EXISTS) return status;
      this.fleet.world.run(STEP_MS);
    }
    return undefined;
  }

  cutMasterFrom(ids: string): void {
    this.fleet.cut('a', ids);
  }

  /** Makes `a` fail in the given way. Returns a function that brings it back. */
  failMaster(how: string): () => void {
    const { fleet } = this;
    if (how === 'was partitioned') {
      this.cutMasterFrom(this.#ids.slice(1));
      return () => fleet.world.network.heal();
    }
    if (how === 'was paused') {
      const endMs = fleet.world.nowMs + OUTAGE_MS + STEP_MS;
      fleet.world.host('a').pause(OUTAGE_MS + STEP_MS);
      // It handles requests queued at the end of the pause before any message from a peer.
      return () => fleet.world.run(endMs - fleet.world.nowMs - 1);
    }
    fleet.kill('a');
    return () => fleet.start('a', this.#ids);
  }

  expectNoLoss(): void {
    this.fleet.expectHealthy(this.#ids);
    expect(this.increment(this.#ids, 1_000)).toBeGreaterThan(0);
    this.fleet.world.run(2_000);
    const values = [...this.#ids].map((id) =>
      Number(this.fleet.node(id).peek(this.#counter).value),
    );
    expect(new Set(values).size).toBe(1);
    expect(values[0]).toBeGreaterThanOrEqual(this.acknowledged);
  }
}

it.each([
  ['abc', 'was killed', 'refuse'],
  ['abc', 'was paused', 'refuse'],
  ['abc', 'was partitioned', 'refuse'],
  ['ab', 'was killed', 'continue'],
  ['ab', 'was paused', 'continue'],
])("among %s, a master that %s continues from its successor's state (%s)", (ids, how, policy) => {
  const fixture = new CounterFixture(ids, { 'on-lost-majority': policy });
  const recover = fixture.failMaster(how);
  expect(fixture.increment(ids.slice(1), OUTAGE_MS)).toBeGreaterThan(0);
  expect(fixture.takeLock('b')).toBe(STATUS.OK);
  recover();
  expect(fixture.takeLock('a')).toBe(STATUS.EXISTS);
  fixture.increment(ids, 5_000);
  fixture.expectNoLoss();
});

it('a successor whose link to the master was broken does not continue from its old copy', () => {
  const fixture = new CounterFixture();
  fixture.cutMasterFrom('b');
  fixture.increment('a', 15_000);
  const recover = fixture.failMaster('was killed');
  expect(fixture.increment('bc', OUTAGE_MS)).toBeGreaterThan(0);
  fixture.fleet.world.network.heal();
  recover();
  fixture.expectNoLoss();
});

it.each(nightlyAfterFirst([4_500, 15_000]))(
  'nor does one that the master could not reach for %i ms, although its own link worked',
  (forMs) => {
    const fixture = new CounterFixture();
    const { world } = fixture.fleet;
    world.network.fail('connections', addressOf(world.host('a')), addressOf(world.host('b')));
    fixture.increment('a', forMs);
    const recover = fixture.failMaster('was killed');
    // An edit through c would bring its copy along, and so hide that b has an old one.
    fixture.fleet.until('b is the master', () => {
      const { view } = fixture.fleet.node('b');
      return !view.isInSync('a') && view.isInSync('b') && view.hasConfirmedRoles;
    });
    expect(fixture.increment('b', OUTAGE_MS)).toBeGreaterThan(0);
    world.network.heal();
    recover();
    fixture.expectNoLoss();
  },
);

it('slow disks delay a failover, but do not prevent it', () => {
  const fixture = new CounterFixture();
  const { fleet } = fixture;
  for (const host of fleet.world.hosts.values()) host.disk.latencyMs = 1_200;
  fixture.failMaster('was killed');
  // A second proposer, which repeats its request as the controller does.
  fleet.world
    .host('c')
    .timers.every(1_000, () =>
      fleet.node('c').cluster.metadata.propose({ kind: 'setWeight', id: 'c', weight: 2 }),
    );
  fleet.until('a is demoted', () => !fleet.node('c').view.isInSync('a'));
});

describe.each(['refuse', 'continue'])('with on-lost-majority %s', (policy) => {
  it('a node that returns does not take over from one that was left alone', () => {
    const fixture = new CounterFixture('abc', { 'on-lost-majority': policy });
    const recover = fixture.failMaster('was killed');
    fixture.increment('b', OUTAGE_MS);
    // Its hints for a stop with it.
    fixture.fleet.kill('b');
    expect(fixture.increment('c', OUTAGE_MS) > 0).toBe(policy === 'continue');
    recover();
    expect(fixture.increment('a', OUTAGE_MS)).toBeGreaterThan(0);
    fixture.fleet.start('b', 'abc');
    fixture.expectNoLoss();
  });
});

it.each(['multi-master', 'primary-replica'] as const)(
  'under %s, the writes of a replaced master are kept unless they were overwritten',
  (strategy) => {
    const fleet = new Fleet('abc', { strategy });
    const { view } = fleet.node('b');
    const [kept = '', overwritten = ''] = Array.from({ length: 50 }, (_, n) => `key ${n}`).filter(
      (key) => view.masterOf(Buffer.from(key))?.id === 'a',
    );
    const set = (id: string, key: string) => fleet.send(id, { opcode: OP_SET, key, value: id });
    // Its versions are then as high as they can be, compared with those of its successor.
    fleet.world.host('a').skewMs = 400;
    fleet.cut('a', 'bc');
    expect([set('a', kept), set('a', overwritten)]).toEqual([STATUS.OK, STATUS.OK]);
    fleet.until('a is demoted', () => !view.isInSync('a'));
    expect(set('b', overwritten)).toBe(STATUS.OK);
    fleet.world.network.heal();
    fleet.until('a is restored', fleet.isStable);
    for (const node of fleet.all)
      expect([node.peek(kept).value, node.peek(overwritten).value]).toEqual(['a', 'b']);
  },
);
