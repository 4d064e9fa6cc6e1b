/** Repair sessions between two stores on the release core. */

import { describe, expect, test } from 'vitest';
import { NO_CLEARS } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import { slotOf } from '../../../../src/base/slot.js';
import { systemTimers } from '../../../../src/base/timers.js';
import type { StreamPage, StreamResult } from '../../../../src/cluster/repair/operations.js';
import { streamFrom } from '../../../../src/cluster/repair/streaming.js';
import { REQUEST_OPCODE_AT } from '../../../../src/protocol/wire.js';
import { MIB } from '../../../support/rig.js';
import { seed } from '../../../support/seed.js';
import { FIRST_VERSION, TestReplica } from '../../../support/testReplica.js';
import { FLAG, OP } from '../../../support/wire.js';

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
    const report = await a.repairWith(b);
    expect(report).toMatchObject({ complete: true, slots: 0, keys: 0, repaired: 0 });
    expect(report.digestBytes).toBeLessThan(2048);
    expect(report.peerHealthy).toBe(true);
  });

  test('reports whether the peer was recovering at the start', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    b.isRecovering = true;
    const running = a.repairWith(b);
    systemTimers.soon(() => systemTimers.soon(() => (b.isRecovering = false)));
    expect(await running).toMatchObject({ complete: true, peerHealthy: false });
    expect(await a.repairWith(b)).toMatchObject({ complete: true, peerHealthy: true });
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
    const [a, b] = [new TestReplica(), new TestReplica(even)];
    fill([b], 300);
    const report = await a.repairWith(b, { isShared: even });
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

  test('falls back to streaming when almost all keys are missing', {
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
    fill([b], 100);
    const isFor = (request: Uint8Array, key: string): boolean =>
      Buffer.from(request).includes(Buffer.from(key));
    let asked = 0;
    b.shouldDrop = (request) => isFor(request, 'key 77') && ++asked === 1;
    expect(await a.repairWith(b)).toMatchObject({ complete: true, repaired: 100 });
    b.merge('key 77', FIRST_VERSION + 1000n);
    b.shouldDrop = (request) => isFor(request, 'key 77');
    expect(await a.repairWith(b)).toMatchObject({ complete: false, failed: true, repaired: 0 });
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
    expect(await a.repairWith(b, { topologyVersion: 2 })).toMatchObject({
      complete: false,
      repaired: 0,
    });
  });
});

describe('streaming', () => {
  /** Streams from `b` to `a`, and reports the progress to `onPage`. */
  function stream(
    [a, b]: readonly [TestReplica, TestReplica],
    onPage: (page: StreamPage) => number,
    cursor = 0n,
    sendLocalBatch = a.sendBatch,
  ): Promise<StreamResult> {
    const deps = {
      timers: systemTimers,
      clock: a.clock,
      requestClearVersions: b.requestClearVersions,
      sendRemote: b.sendFromPeer,
      sendRemoteBatch: b.sendBatchFromPeer,
      sendLocal: a.send,
      sendLocalBatch,
    };
    const all = { isWanted: () => true, shouldContinue: () => true, ignoreWatermark: true };
    return new Promise((done) => streamFrom(deps, { ...all, cursor, onPage, done }));
  }

  test('stops before a failed page and resumes from it', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([b], 6000);
    const pages: StreamPage[] = [];
    const record = (page: StreamPage): number => {
      pages.push(page);
      return 0;
    };
    a.merge('cleared at the other one', 1n);
    b.clear(FIRST_VERSION - 1n);
    // The second page is listed, but none of its records arrives.
    b.shouldDrop = (frame) => frame[REQUEST_OPCODE_AT] === OP.GET && pages.some((p) => p.cursor);
    const first = await stream([a, b], record);
    expect(first).toEqual({ complete: false, cursor: pages.find(({ cursor }) => cursor)?.cursor });
    expect(pages.reduce((sum, { repaired }) => sum + repaired, 0)).toBeGreaterThan(500);
    expect(a.rig.get('cleared at the other one')).toBeUndefined();
    b.shouldDrop = () => false;
    expect(await stream([a, b], record, first.cursor)).toMatchObject({ complete: true });
    expect(await a.repairWith(b)).toMatchObject({ complete: true, slots: 0 });
  });

  test('needs few frames for many keys, and fetches none a second time', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([b], 3000);
    let fetches = 0;
    b.shouldDrop = (frame) => {
      if (frame[REQUEST_OPCODE_AT] === OP.GET) fetches++;
      return false;
    };
    await stream([a, b], () => 0);
    expect(a.rig.store.stats().items).toBe(3000);
    expect(fetches).toBeLessThan(16);
    fetches = 0;
    await stream([a, b], () => 0);
    expect(fetches).toBe(0);
  });

  test('bounds the bytes that it holds and merges between two pauses', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    const value = 'v'.repeat(MIB / 4);
    for (let n = 0; n < 24; n++) b.rig.set(`key ${n}`, value);
    const [sizes, frameSizes]: [number[], number[]] = [[], []];
    const onPage = ({ bytes }: StreamPage): number => {
      sizes.push(bytes);
      return 1;
    };
    const result = await stream([a, b], onPage, 0n, (batch) => {
      frameSizes.push(batch.frame.length);
      a.sendBatch(batch);
    });
    expect(result.complete).toBe(true);
    expect(Math.max(...sizes)).toBeLessThan(2.5 * MIB);
    expect(Math.max(...frameSizes)).toBeLessThan(MIB);
    for (let n = 0; n < 24; n++) expect(a.rig.get(`key ${n}`) === value).toBe(true);
  });

  test('is incomplete while the local store rejects the merges', async () => {
    const [a, b] = [new TestReplica(), new TestReplica()];
    fill([b], 100);
    const result = await stream(
      [a, b],
      () => 0,
      0n,
      (batch) => {
        if (batch.frame[REQUEST_OPCODE_AT] === OP.MERGE) systemTimers.soon(() => batch.done(false));
        else a.sendBatch(batch);
      },
    );
    expect(result).toEqual({ complete: false, cursor: 0n });
  });
});
