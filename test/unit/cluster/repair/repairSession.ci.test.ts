/** Repair sessions between two stores on the release core. */

import { describe, expect, test } from 'vitest';
import { NO_CLEARS } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import { SLOTS, slotOf } from '../../../../src/base/slot.js';
import { firstVersionAt } from '../../../../src/base/versionTime.js';
import type { TransferStep } from '../../../../src/cluster/repair/transfer.js';
import { bitMask } from '../../../../src/pipeline/walk.js';
import { REQUEST_OPCODE_AT } from '../../../../src/protocol/wire.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { MIB } from '../../../support/rig.js';
import { seed } from '../../../support/seed.js';
import { FIRST_VERSION, TestReplica } from '../../../support/testReplica.js';
import { FLAG, OP, STATUS } from '../../../support/wire.js';

function fill(sides: readonly TestReplica[], count: number): void {
  for (const side of sides) {
    for (let n = 0; n < count; n++) {
      side.merge(`key ${n}`, FIRST_VERSION + BigInt(n));
      if (n % 10_000 === 9_999) side.drain();
    }
  }
}

describe('repair session', () => {
  test('confirms identical replicas with less than 2 KB of traffic', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([a, b], 4000);
    for (const { rig } of [a, b]) rig.nowMs += 2_000;
    const report = await a.repairWith(b);
    expect(report).toMatchObject({ complete: true, slots: 0, keys: 0, repaired: 0 });
    expect(a.stats.digestBytes).toBeLessThan(2048);
  });

  test('reports its share by bytes within a page of large values', async () => {
    const [a, b] = [new TestReplica(), new TestReplica({ memoryBytes: 12 * MIB })];
    for (let n = 0; n < 80; n++) b.rig.set(`key ${n}`, 'v'.repeat(25_000));
    const shares: number[] = [];
    await a.repairWith(b, { onShare: (share) => void shares.push(share) });
    // One page covers this table, and a batch has 20 of its values.
    expect(shares).toEqual([...[0.25, 0.5, 0.75, 1].map((it) => expect.closeTo(it, 1)), 1]);
  });

  test.each([0, 3])('converges on random differences (1 in %i responses lost)', async (loss) => {
    const random = seededRandom(seed);
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([a, b], 4000);
    const keys = new Set<string>();
    for (let n = 0; n < 200; n++) {
      const key = `key ${random.below(4200)}`;
      const side = random.below(2) === 0 ? a : b;
      side.merge(key, FIRST_VERSION + 10_000n + BigInt(n), random.below(3) === 0);
      keys.add(key);
    }
    for (const { rig } of [a, b]) rig.nowMs += 2_000;
    const first = await a.repairWith(b, { loss });
    const second = await b.repairWith(a, { loss });
    expect([first.complete, second.complete], `SEED=${seed}`).toEqual([true, true]);
    expect(first.repaired + second.repaired, `SEED=${seed}`).toBe(keys.size);
    for (const key of keys)
      expect([key, b.versionOf(key)], `SEED=${seed}`).toEqual([key, a.versionOf(key)]);
    expect(first.keys).toBeLessThan(600);
    for (const report of [await a.repairWith(b), await b.repairWith(a)]) {
      expect(report, `SEED=${seed}`).toMatchObject({ complete: true, slots: 0 });
    }
  });

  test('ignores keys that are not shared', async () => {
    const even = (slot: number): boolean => slot % 2 === 0;
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([b], 300);
    const report = await a.repairWith(b, { selection: { mask: bitMask(SLOTS, even) } });
    const slots = Array.from({ length: 300 }, (_, n) => slotOf(Buffer.from(`key ${n}`)));
    expect(report.repaired).toBe(slots.filter(even).length);
  });

  test('does not resurrect an expired key, but fetches others in its slot', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    a.rig.set('{tag}ended', 'v', { ttlMs: 10 });
    const version = a.versionOf('{tag}ended') ?? 0n;
    a.rig.nowMs += 10;
    a.rig.lane.sweep(a.rig.nowMs, a.rig.lane.sweepLines());
    b.rig.set('{tag}ended', 'v', { ttlMs: 10 });
    b.merge('{tag}older', version - 1n);
    b.merge('{tag}newer', version + 1n);
    b.merge('other', version - 1n);
    const report = await a.repairWith(b);
    expect(report).toMatchObject({ complete: true, slots: 2, repaired: 3 });
    // The tombstone covers the expired key, so the slot's eviction watermark does not move.
    expect([a.versionOf('{tag}ended'), a.rig.get('{tag}ended')]).toEqual([version - 1n, undefined]);
    expect(a.versionOf('{tag}older')).toBe(version - 1n);
    expect([a.versionOf('{tag}newer'), a.versionOf('other')]).toEqual([version + 1n, version - 1n]);
  });

  test('does not resurrect an evicted key behind an older tombstone', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    for (const key of ['evicted', 'missed']) a.merge(key, FIRST_VERSION, true);
    a.rig.store.restoreVersions(FIRST_VERSION + 2n, NO_CLEARS, FIRST_VERSION + 2n);
    b.merge('evicted', FIRST_VERSION + 1n);
    b.merge('missed', FIRST_VERSION + 3n);
    expect(await a.repairWith(b)).toMatchObject({ complete: true, repaired: 1 });
    expect([a.versionOf('evicted'), a.versionOf('missed')]).toEqual([
      FIRST_VERSION,
      FIRST_VERSION + 3n,
    ]);
  });

  test('removes an old value whose missed overwrite has since expired', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    b.merge('early', FIRST_VERSION - 5n);
    b.merge('late', FIRST_VERSION - 5n);
    for (const key of ['early', 'late']) a.rig.set(key, 'v', { ttlMs: key === 'late' ? 20 : 10 });
    a.rig.nowMs += 10;
    a.rig.lane.sweep(a.rig.nowMs, a.rig.lane.sweepLines());
    a.rig.nowMs += 10;
    b.rig.nowMs = a.rig.nowMs;
    // One key already has a tombstone; the sweep has not reached the other.
    expect(a.rig.store.stats().tombstones).toBe(1);
    expect(await b.repairWith(a)).toMatchObject({ complete: true, repaired: 2 });
    for (const key of ['early', 'late']) {
      expect([b.rig.get(key), b.versionOf(key)]).toEqual([undefined, a.versionOf(key)]);
    }
    expect(await b.repairWith(a)).toMatchObject({ complete: true, slots: 0 });
    expect(await a.repairWith(b)).toMatchObject({ complete: true, slots: 0 });
  });

  test('restores a key that a fast clock expired early', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    for (const { rig } of [a, b]) rig.set('key', 'v', { ttlMs: 60_000 });
    a.rig.nowMs += 288_000;
    expect(await b.repairWith(a)).toMatchObject({ complete: true, repaired: 0 });
    a.rig.lane.sweep(a.rig.nowMs, a.rig.lane.sweepLines());
    a.rig.nowMs -= 288_000;
    expect(await b.repairWith(a)).toMatchObject({ complete: true, repaired: 0 });
    expect(await a.repairWith(b)).toMatchObject({ complete: true, repaired: 1 });
    expect([a.rig.get('key'), b.rig.get('key')]).toEqual(['v', 'v']);
  });

  test.each([false, true])('does not resurrect from a slow clock (swept: %s)', async (isSwept) => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    for (const { rig } of [a, b]) rig.set('key', 'v', { ttlMs: 60_000 });
    a.rig.nowMs += 60_000;
    if (isSwept) a.rig.lane.sweep(a.rig.nowMs, a.rig.lane.sweepLines());
    expect(await a.repairWith(b)).toMatchObject({ complete: true, repaired: 0 });
    expect(a.rig.get('key')).toBeUndefined();
  });

  test.each([300, -300])('copies the absolute expiry to a clock %i ms ahead', async (skewMs) => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    const ttls = { minute: 60_000, year: 365 * 86_400_000 };
    for (const [key, ttlMs] of Object.entries(ttls)) b.rig.set(key, 'v', { ttlMs });
    a.rig.nowMs += skewMs;
    expect(await a.repairWith(b)).toMatchObject({ complete: true, repaired: 2 });
    for (const key of Object.keys(ttls)) expect(a.expiryOf(key) - b.expiryOf(key)).toBe(0);
  });

  test('resolves different values with the same version', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    const put = (side: TestReplica, key: string, value: string): void => {
      side.rig.call({ op: OP.MERGE, key, version: FIRST_VERSION, flags: FLAG.VERSION, value });
    };
    for (const side of [a, b]) for (let n = 0; n < 200; n++) put(side, `same ${n}`, 'v');
    for (const [key, one, other] of [
      ['bytes', 'red', 'sky'],
      ['length', 'a long value', 'short'],
      ['long', `x${'v'.repeat(100_000)}`, `y${'v'.repeat(100_000)}`],
      ['paged', `${'v'.repeat(700_000)}`, `w${'v'.repeat(699_999)}`],
    ] as const) {
      put(a, key, one);
      put(b, key, other);
    }
    put(a, 'removed', 'v');
    b.merge('removed', FIRST_VERSION, true);
    expect(await a.repairWith(b)).toMatchObject({ complete: true, repaired: 4 });
    expect(await b.repairWith(a)).toMatchObject({ complete: true, repaired: 1 });
    expect(await a.repairWith(b)).toMatchObject({ complete: true, slots: 0 });
    for (const { rig } of [a, b]) {
      expect([rig.get('bytes'), rig.get('length')]).toEqual(['sky', 'a long value']);
      expect([rig.get('long')?.[0], rig.get('paged')?.[0]]).toEqual(['y', 'w']);
      expect(rig.get('removed')).toBeUndefined();
    }
  });

  test('copies records when almost all keys are missing', {
    timeout: 60_000,
  }, async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([b], 30_000);
    b.drain();
    const report = await a.repairWith(b);
    expect(report).toMatchObject({ complete: true, keys: 30_000, repaired: 30_000 });
    expect(await a.repairWith(b)).toMatchObject({ complete: true, slots: 0 });
  });

  test('defers future timestamps and reports when they are acceptable', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    const aheadBy = (ms: number): bigint => BigInt(a.rig.nowMs + ms) << 22n;
    for (const ms of [400, 3000, 2000]) b.merge(`${ms} ahead`, aheadBy(ms));
    const early = await a.repairWith(b);
    expect(early).toMatchObject({
      complete: true,
      repaired: 1,
      deferredUntilMs: a.rig.nowMs + 1500,
    });
    expect([a.versionOf('400 ahead'), a.versionOf('2000 ahead')]).toEqual([
      aheadBy(400),
      undefined,
    ]);
    a.rig.nowMs += 2500;
    const late = await a.repairWith(b);
    expect(late).toMatchObject({
      complete: true,
      repaired: 2,
      deferredUntilMs: Number.POSITIVE_INFINITY,
    });
  });

  test('retries a failed fetch and is incomplete if it keeps failing', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([a, b], 100);
    for (const key of ['key 76', 'key 77']) b.merge(key, FIRST_VERSION + 500n);
    const isFor = (request: Uint8Array, key: string): boolean =>
      Buffer.from(request).includes(Buffer.from(key));
    let asked = 0;
    b.shouldDrop = (request) => isFor(request, 'key 77') && ++asked === 1;
    expect(await a.repairWith(b)).toMatchObject({ complete: true, repaired: 2 });
    expect(asked).toBe(2);
    b.merge('key 77', FIRST_VERSION + 1000n);
    b.shouldDrop = (request) => isFor(request, 'key 77');
    expect(await a.repairWith(b)).toMatchObject({ complete: false, repaired: 0 });
    b.shouldDrop = () => false;
    expect(await a.repairWith(b)).toMatchObject({ complete: true, repaired: 1 });
  });

  test('applies a missed CLEAR', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([a, b], 300);
    b.clear(FIRST_VERSION + 300n);
    b.rig.set('since then', 'v');
    expect(await a.repairWith(b)).toMatchObject({ complete: true, repaired: 1 });
    expect([a.rig.get('key 1'), a.rig.get('since then')]).toEqual([undefined, 'v']);
    expect(await b.repairWith(a)).toMatchObject({ complete: true, slots: 0 });
  });

  test('defers a CLEAR with a future timestamp and reports until when', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([a], 10);
    b.clear(BigInt(a.rig.nowMs + 3000) << 22n);
    const early = await a.repairWith(b);
    expect(early).toMatchObject({ complete: true, deferredUntilMs: a.rig.nowMs + 2500 });
    expect(a.rig.get('key 1')).toBeDefined();
    a.rig.nowMs += 2500;
    expect(await a.repairWith(b)).toMatchObject({ deferredUntilMs: Number.POSITIVE_INFINITY });
    expect(a.rig.get('key 1')).toBeUndefined();
  });

  test('fails if the topology versions differ', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([b], 10);
    a.view.setTopology({ ...(a.view.topology as Topology), version: 2 });
    expect(await a.repairWith(b)).toMatchObject({
      complete: false,
      repaired: 0,
    });
  });
});

/** Lets enough time pass for the writes so far to be old, and returns the first's checkpoint. */
function age(...sides: TestReplica[]): number {
  for (const { rig } of sides) rig.nowMs += 20_000;
  return sides.map(({ rig }) => rig.store.takeCheckpoint(rig.nowMs))[0] as number;
}

describe('with a checkpoint', () => {
  test('examines only what has arrived since, whatever its version', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([a, b], 4000);
    const checkpoint = age(b, a);
    b.merge('restored', 1024n);
    b.rig.call({ op: OP.TOUCH, key: 'key 1', flags: FLAG.TTL, ttlMs: 60_000n });
    b.rig.set('key 2', 'new');
    b.rig.delete('key 3');
    expect(await a.repairWith(b, { checkpoint })).toMatchObject({
      complete: true,
      examinedKeys: 4,
      repaired: 4,
    });
    expect(a.stats.trees + b.stats.trees).toBe(0);
    expect(await a.repairWith(b)).toMatchObject({ complete: true, slots: 0 });
  });

  test('one tree serves several peers, which also get the writes since it was built', async () => {
    const [a, b, c] = [new TestReplica(), new TestReplica(), new TestReplica()];
    fill([a, b, c], 1000);
    age(a, b, c);
    await a.repairWith(b);
    b.merge('late', 1024n);
    expect(await c.repairAgainWith(b)).toMatchObject({ complete: true, keys: 1, repaired: 1 });
    await b.repairAgainWith(a);
    expect([a, b, c].map(({ stats }) => stats.trees)).toEqual([1, 1, 1]);
  });

  test('periodic repair ignores live writes, and finds one old difference among them', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([a, b], 4000);
    const options = { checkpoint: age(b, a), maxEqualKeys: 1000 };
    for (let n = 0; n < 500; n++) a.rig.set(`key ${n}`, 'not replicated yet');
    expect(await a.repairWith(b, options)).toMatchObject({ complete: true, examinedKeys: 0 });
    a.rig.call({
      op: OP.PURGE,
      key: 'key 3000',
      flags: FLAG.VERSION,
      version: FIRST_VERSION + 3000n,
    });
    expect(await a.repairWith(b, options)).toMatchObject({ complete: true, repaired: 1 });
  });

  test('periodic repair compares a leaf with live writes if it differs twice', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    // A slot has four leaves, and each gets some of these keys.
    const keys = Array.from({ length: 64 }, (_, n) => `{tag}${n}`);
    const recent = firstVersionAt(a.rig.nowMs + 19_000);
    for (const key of keys) a.merge(key, recent);
    for (const key of keys) b.merge(key, recent + 1n);
    a.merge('{tag}old', FIRST_VERSION);
    b.merge('{tag}old', FIRST_VERSION + 1n);
    const options = { checkpoint: age(b, a), maxEqualKeys: 1000 };
    const { unclearLeaves, slots } = await a.repairWith(b, options);
    expect([unclearLeaves.length, slots]).toEqual([1, 0]);
    expect(await a.repairWith(b, { ...options, unclearLeaves })).toMatchObject({ slots: 1 });
    expect(a.versionOf('{tag}old')).toBe(FIRST_VERSION + 1n);
  });

  test('periodic repair of a full node copies nothing, and compares a part each time', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([b], 12_000);
    a.rig.store.restoreVersions(0n, NO_CLEARS, FIRST_VERSION + 12_000n);
    const options = { checkpoint: age(b, a), maxEqualKeys: 1000, cursor: 0n };
    let compared = 0;
    do {
      const { keys, repaired, cursor } = await a.repairWith(b, options);
      expect([keys < 5000, repaired]).toEqual([true, 0]);
      compared += keys;
      options.cursor = cursor;
    } while (options.cursor !== 0n);
    expect(compared).toBe(12_000);
  });
});

describe('bulk transfer', () => {
  test('stops before a failed page and resumes from it', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([b], 12_000);
    a.merge('cleared at the other one', 1n);
    b.clear(FIRST_VERSION - 1n);
    age(a, b);
    b.shouldDrop = () => a.rig.store.stats().items > 500;
    const { complete, cursor, repaired } = await a.repairWith(b);
    expect([complete, repaired > 500]).toEqual([false, true]);
    expect(a.rig.get('cleared at the other one')).toBeUndefined();
    b.shouldDrop = () => false;
    expect(await a.repairWith(b, { cursor })).toMatchObject({
      complete: true,
      keys: 12_000 - repaired,
    });
    expect(await a.repairWith(b)).toMatchObject({ complete: true, slots: 0 });
  });

  test.each([1, 3])('asks for no key by name, and for none twice (%i arenas)', async (arenas) => {
    const [a, b] = [new TestReplica(), new TestReplica({ arenas })];
    fill([b], 6000);
    b.rig.delete('key 1');
    b.rig.set('key 2', 'v', { ttlMs: 10 });
    b.rig.set('key 3', 'v', { ttlMs: 60_000 });
    age(a, b);
    b.shouldDrop = (frame) => frame[REQUEST_OPCODE_AT] === OP.GET;
    expect(await a.repairWith(b)).toMatchObject({ complete: true, repaired: 6000 });
    expect(await a.repairWith(b)).toMatchObject({ complete: true, keys: 0 });
  });

  test('brings the keys in use first', async () => {
    const [a, b] = [new TestReplica(), new TestReplica({ policy: 'lfu' })];
    fill([b], 6000);
    b.rig.get('key 7');
    const shouldContinue = (): boolean => a.rig.store.stats().items === 0;
    expect(await a.repairWith(b, { keysInUse: 'all', shouldContinue })).toMatchObject({
      repaired: 1,
    });
    expect(a.rig.get('key 7')).toBeDefined();
  });

  test('bounds the bytes that it holds and merges between two pauses', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    const value = 'v'.repeat(MIB / 4);
    for (let n = 0; n < 24; n++) b.rig.set(`key ${n}`, value);
    const [sizes, frameSizes]: [number[], number[]] = [[], []];
    const onStep = ({ bytes }: TransferStep): number => {
      sizes.push(bytes);
      return 1;
    };
    const result = await a.repairWith(b, {
      onStep,
      sendBatch: (batch) => {
        frameSizes.push(batch.frame.length);
        a.sendBatch(batch);
      },
    });
    expect(result.complete).toBe(true);
    expect(Math.max(...sizes)).toBeLessThan(2.5 * MIB);
    expect(Math.max(...frameSizes)).toBeLessThan(MIB);
    for (let n = 0; n < 24; n++) expect(a.rig.get(`key ${n}`) === value).toBe(true);
  });

  test('is incomplete while the local store rejects the merges', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([b], 100);
    a.rig.store.rejectWrites(STATUS.DISK_FULL);
    expect(await a.repairWith(b)).toMatchObject({ complete: false, cursor: 0n });
  });
});
