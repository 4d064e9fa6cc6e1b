/** Cleanup of unowned keys, against the release build of the core. */
import { describe, expect, test, vi } from 'vitest';
import { systemClock } from '../../../../src/base/clock.js';
import { slotOf } from '../../../../src/base/slot.js';
import { systemTimers } from '../../../../src/base/timers.js';
import { Cleanup } from '../../../../src/cluster/rebalance/cleanup.js';
import { REQUEST_OPCODE_AT } from '../../../../src/protocol/wire.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { MIB, Rig } from '../../../support/rig.js';
import { batchSenderFor } from '../../../support/testReplica.js';
import { FLAG, OP } from '../../../support/wire.js';
import { firstTopology, layout, member } from '../support/clusters.js';
import { senderFor } from '../support/rigSender.js';

const SILENT = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };

const LONG_DELAY_MS = 3_600_000;

function topologyOf(version: number, ids: readonly string[], leaving?: string[]): Topology {
  const layoutOf = (all: readonly string[]) =>
    layout(
      all.map((id) => member(id)),
      1,
    );
  const first = firstTopology([], 1);
  return {
    ...first,
    version,
    target: layoutOf(ids),
    ...(leaving && { previous: layoutOf(leaving) }),
  };
}

/** Node `a`, which used to own every key, and node `b`, which now owns half. */
class Pair {
  readonly a = this.#rig();
  readonly b = this.#rig();
  readonly view = new ClusterView();
  reachable = true;
  refusesMerges = false;
  /** Counts the passes that have dropped a key. */
  finishedPasses = 0;
  /** Runs between a request to the owner and its response. */
  onRequest = (): void => {};
  readonly cleanup: Cleanup;
  readonly keys = Array.from({ length: 400 }, (_, n) => `key ${n}`);

  constructor(delayMs = 20) {
    this.view.identify('a');
    this.view.setTopology(topologyOf(1, ['a']));
    this.cleanup = new Cleanup({
      view: this.view,
      clock: systemClock,
      timers: systemTimers,
      log: { ...SILENT, info: () => void this.finishedPasses++ },
      delayMs,
      beforePass: () => true,
      lane: this.a.lane,
      sendLocal: senderFor(this.a),
      sendLocalBatch: batchSenderFor(this.a),
      client: {
        storeOf: () => ({
          send: () => expect.fail('all requests to an owner go in batches'),
          sendBatch: (batch) => {
            this.onRequest();
            const isMerge = batch.frame[REQUEST_OPCODE_AT] === OP.MERGE;
            const isRefused = isMerge && this.refusesMerges;
            if (this.reachable && !isRefused) batchSenderFor(this.b)(batch);
            else systemTimers.soon(() => batch.done(false));
          },
        }),
      },
    });
    for (const key of this.keys) this.a.set(key, `${key}, of a`);
    this.a.delete('key 0');
  }

  #rig(): Rig {
    const rig = new Rig({ build: 'release', feedBytes: 4 * MIB });
    rig.store.publish(true, 'peers');
    return rig;
  }

  /** The version of each key that a node holds, including tombstones. */
  held(rig: Rig): Map<string, bigint> {
    const peek = { op: OP.GET, flags: FLAG.PEEK | FLAG.WITH_META };
    const found = this.keys.map((key) => [key, rig.call({ ...peek, key }).version] as const);
    return new Map(found.filter((entry): entry is [string, bigint] => entry[1] !== undefined));
  }

  owner(key: string): string {
    return this.view.groupsOfSlot(slotOf(Buffer.from(key))).flat()[0]?.id ?? '';
  }

  get owned(): string[] {
    return this.keys.filter((key) => this.owner(key) === 'a');
  }

  /** The ticks pretend that it is `aheadMs` later, which skips shorter delays. */
  async until(done: () => boolean, aheadMs = 0): Promise<void> {
    for (let n = 0; n < 2000 && !done(); n++) {
      this.cleanup.tick(systemClock.monotonicMs() + aheadMs);
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    expect(done()).toBe(true);
  }
}

describe('Cleanup', () => {
  test('hands over keys that the owner lacks, then drops unowned keys', async () => {
    const pair = new Pair();
    const before = pair.held(pair.a);
    pair.view.setTopology(topologyOf(2, ['a', 'b']));
    const others = pair.keys.filter((key) => pair.owner(key) === 'b');
    const [known = '', newer = ''] = others.filter((key) => key !== 'key 0');
    const copy = before.get(known) ?? 0n;
    pair.b.call({ op: OP.MERGE, key: known, value: 'v', version: copy, flags: FLAG.VERSION });
    const later = (before.get(newer) ?? 0n) + 9n;
    pair.b.call({ op: OP.MERGE, key: newer, value: 'v', version: later, flags: FLAG.VERSION });
    await pair.until(() => pair.cleanup.stats.dropped === others.length);
    expect([...pair.held(pair.a).keys()]).toEqual(pair.owned);
    expect(pair.cleanup.stats).toMatchObject({ handedOver: others.length - 2, kept: 0 });
    const wanted = new Map(others.map((key) => [key, before.get(key)]));
    expect(pair.held(pair.b)).toEqual(wanted.set(newer, later));
    expect(pair.b.get(known)).toBe('v');
  });

  test('scans again only after a write', async () => {
    const pair = new Pair();
    pair.view.setTopology(topologyOf(2, ['a', 'b']));
    await pair.until(() => pair.finishedPasses > 0);
    const pushes = vi.spyOn(pair.a.lane, 'push');
    let ticks = 0;
    await pair.until(() => ++ticks > 20, 3_600_000);
    expect(pushes).not.toHaveBeenCalled();
    pair.a.set(pair.keys.find((key) => pair.owner(key) === 'b') ?? '', 'late');
    await pair.until(() => pair.held(pair.a).size === pair.owned.length, 3_600_000);
  });

  test('hands over the absolute expiry', async () => {
    const pair = new Pair();
    pair.view.setTopology(topologyOf(2, ['a', 'b']));
    const key = pair.keys.find((one) => pair.owner(one) === 'b') ?? '';
    pair.a.set(key, 'v', { ttlMs: 60_000 });
    await pair.until(() => pair.b.get(key) !== undefined);
    expect(pair.b.call({ op: OP.GET, key, flags: FLAG.WITH_META }).ttlMs).toBe(60_000);
  });

  test('keeps keys while the owner is unreachable, and retries', async () => {
    const pair = new Pair();
    pair.reachable = false;
    pair.view.setTopology(topologyOf(2, ['a', 'b']));
    await pair.until(() => pair.cleanup.stats.kept > 0);
    expect(pair.held(pair.a).size).toBe(pair.keys.length);
    pair.reachable = true;
    await pair.until(() => pair.held(pair.a).size === pair.owned.length);
    expect(pair.held(pair.b).size).toBe(pair.keys.length - pair.owned.length);
  });

  test('drops nothing during a migration or when not a member', async () => {
    const pair = new Pair();
    pair.view.setTopology(topologyOf(2, ['a', 'b'], ['a']));
    for (let n = 0; n < 20; n++) {
      pair.cleanup.tick(systemClock.monotonicMs() + 1000 * n);
      await new Promise((resolve) => setTimeout(resolve, 2));
    }
    pair.view.setTopology(topologyOf(3, ['b']));
    for (let n = 0; n < 20; n++) {
      pair.cleanup.tick(systemClock.monotonicMs() + 1000 * n);
      await new Promise((resolve) => setTimeout(resolve, 2));
    }
    expect(pair.held(pair.a).size).toBe(pair.keys.length);
  });

  test('keeps keys that it owns again by the time the owner responds', async () => {
    const pair = new Pair();
    pair.view.setTopology(topologyOf(2, ['a', 'b']));
    for (const key of pair.keys) pair.b.set(key, `${key}, of b`);
    pair.onRequest = () => pair.view.setTopology(topologyOf(3, ['a']));
    await pair.until(() => pair.view.topology?.version === 3);
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect(pair.held(pair.a).size).toBe(pair.keys.length);
  });

  test('keeps a key that is written while its owner confirms the older version', async () => {
    const pair = new Pair();
    pair.view.setTopology(topologyOf(2, ['a', 'b']));
    const [key = '', ...others] = pair.keys.filter((one) => pair.owner(one) === 'b');
    for (const [one, version] of pair.held(pair.a))
      pair.b.call({ op: OP.MERGE, key: one, value: 'v', version, flags: FLAG.VERSION });
    pair.onRequest = () => pair.a.set(key, 'newer');
    await pair.until(() => pair.cleanup.stats.dropped >= others.length);
    expect(pair.a.get(key)).toBe('newer');
  });

  test('a hand-over drops nothing, and holds only for its topology', async () => {
    const pair = new Pair(LONG_DELAY_MS);
    pair.view.setTopology(topologyOf(2, ['a', 'b']));
    await pair.until(() => pair.cleanup.hasHandedOver());
    expect(pair.held(pair.a).size).toBe(pair.keys.length);
    expect(pair.held(pair.b).size).toBe(pair.keys.length - pair.owned.length);
    pair.view.setTopology(topologyOf(3, ['a', 'b']));
    expect(pair.cleanup.hasHandedOver()).toBe(false);
  });

  test('a hand-over ends although the owner refuses every key', async () => {
    const pair = new Pair(LONG_DELAY_MS);
    pair.refusesMerges = true;
    pair.view.setTopology(topologyOf(2, ['a', 'b']));
    await pair.until(() => pair.cleanup.hasHandedOver(), 10_000);
    expect(pair.cleanup.stats.kept).toBe(8 * (pair.keys.length - pair.owned.length));
  });

  test.each(['is down', 'does not answer'])(
    'a hand-over waits for an owner that %s',
    async (why) => {
      const pair = new Pair(LONG_DELAY_MS);
      pair.view.setTopology(topologyOf(2, ['a', 'b']));
      const isAlive = vi.spyOn(pair.view, 'isAlive');
      if (why === 'is down') isAlive.mockImplementation((id) => id !== 'b');
      else pair.reachable = false;
      const unowned = pair.keys.length - pair.owned.length;
      const { cleanup } = pair;
      await pair.until(() => cleanup.hasHandedOver() || cleanup.stats.kept > 10 * unowned, 10_000);
      expect(cleanup.hasHandedOver()).toBe(false);

      isAlive.mockRestore();
      pair.reachable = true;
      await pair.until(() => cleanup.hasHandedOver(), 10_000);
      expect(pair.held(pair.b).size).toBe(unowned);
    },
  );

  test('hands keys over to a primary', async () => {
    const pair = new Pair();
    pair.view.setTopology({ ...topologyOf(2, ['a', 'b']), strategy: 'primary-replica' });
    await pair.until(() => pair.held(pair.a).size === pair.owned.length);
    expect(pair.held(pair.b).size).toBe(pair.keys.length - pair.owned.length);
  });
});
