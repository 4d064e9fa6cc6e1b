import { expect, test } from 'vitest';
import { describeBuilds } from '../../support/builds.js';
import { FLAG, OP, STATUS } from '../../support/wire.js';

const DAY_MS = 24 * 3600 * 1000;
const YEAR_MS = 365 * DAY_MS;

describeBuilds('touch', (open) => {
  test('changes the expiry and nothing else', () => {
    const rig = open();
    rig.set('key', 'value', { encoding: 2, ttlMs: 100 });
    expect(rig.call({ op: OP.TOUCH, key: 'key', ttlMs: 5000 }).status).toBe(STATUS.OK);
    rig.nowMs += 4999;
    expect(rig.meta('key')).toMatchObject({ status: STATUS.OK, encoding: 2, ttlMs: 1 });
    expect(rig.get('key')).toBe('value');
  });

  test('gives the item a new version', () => {
    const rig = open();
    const { version = 0n } = rig.set('key', 'value');
    const touched = rig.call({ op: OP.TOUCH, key: 'key', ttlMs: 10, flags: FLAG.WITH_META });
    expect(touched).toMatchObject({ status: STATUS.OK, ttlMs: 10 });
    expect(touched.version).toBeGreaterThan(version);
    expect(rig.meta('key').version).toBe(touched.version);
  });

  test('with replication stays below the next write, which skips 1000 touches’ versions', () => {
    const rig = open({ feedBytes: 1024 * 1024 });
    rig.store.publish(true, 'peers');
    const { version = 0n } = rig.set('key', 'value');
    const { version: overwritten = 0n } = rig.set('key', 'value');
    expect(overwritten).toBeGreaterThan(version + 1000n);
    rig.nowMs += DAY_MS;
    const touched = rig.call({ op: OP.TOUCH, key: 'key', ttlMs: 10, flags: FLAG.WITH_META });
    expect(touched.ttlMs).toBe(10);
    expect(touched.version).toBeGreaterThan(overwritten);
    expect(touched.version).toBeLessThanOrEqual(overwritten + 512n);
    expect(rig.set('key', 'other', { version: overwritten }).status).toBe(STATUS.VERSION_MISMATCH);
  });

  test('of a durable key loses to any later write of a remote cluster', () => {
    const quotas = [{ database: 0, bytes: 1024 * 1024, mode: 'noeviction' as const }];
    const rig = open({ feedBytes: 1024 * 1024, quotas });
    rig.store.publish(true, 'peers');
    rig.store.expectRemoteWrites();
    rig.set('key', 'value');
    const ofRemote = BigInt(rig.nowMs + 1) << 22n;
    rig.nowMs += 60_000;
    rig.call({ op: OP.TOUCH, key: 'key', ttlMs: 1000 });
    expect(rig.meta('key').version).toBeLessThan(ofRemote);
  });

  test('of an outdated copy leaves later writes above a version that was dropped', () => {
    const rig = open({ feedBytes: 1024 * 1024 });
    rig.store.publish(true, 'peers');
    const { version: dropped = 0n } = rig.set('key', 'new');
    rig.call({ op: OP.PURGE, key: 'key', version: dropped });
    rig.nowMs -= 100;
    rig.call({ op: OP.MERGE, key: 'key', value: 'old', version: BigInt(rig.nowMs) << 22n });
    rig.call({ op: OP.TOUCH, key: 'key' });
    expect(rig.meta('key').version).toBeLessThan(dropped);
    expect(rig.set('key', 'newest').version).toBeGreaterThan(dropped);
  });

  test('without a TTL removes the expiry', () => {
    const rig = open();
    rig.set('key', 'value', { ttlMs: 100 });
    const response = rig.call({ op: OP.TOUCH, key: 'key', flags: FLAG.WITH_META });
    expect(response).toMatchObject({ status: STATUS.OK, ttlMs: undefined });
    rig.nowMs += YEAR_MS;
    expect(rig.get('key')).toBe('value');
  });

  test('accepts an absolute expiry', () => {
    const rig = open();
    rig.set('key', 'value');
    rig.call({ op: OP.TOUCH, key: 'key', expiryMs: rig.nowMs + 50 });
    expect(rig.meta('key').ttlMs).toBe(50);
  });

  test('does not create a key or revive an expired one', () => {
    const rig = open();
    expect(rig.call({ op: OP.TOUCH, key: 'key', ttlMs: 10 }).status).toBe(STATUS.NOT_FOUND);
    rig.set('key', 'value', { ttlMs: 10 });
    rig.nowMs += 10;
    expect(rig.call({ op: OP.TOUCH, key: 'key', ttlMs: 10 }).status).toBe(STATUS.NOT_FOUND);
    expect(rig.get('key')).toBeUndefined();
  });

  test('with a version touches only that version', () => {
    const rig = open();
    const { version = 0n } = rig.set('key', 'value');
    const rejected = rig.call({ op: OP.TOUCH, key: 'key', ttlMs: 9, version: version - 1n });
    expect(rejected).toMatchObject({ status: STATUS.VERSION_MISMATCH, version });
    expect(rig.meta('key').ttlMs).toBeUndefined();
    expect(rig.call({ op: OP.TOUCH, key: 'key', ttlMs: 9, version }).status).toBe(STATUS.OK);
  });

  test('works on a paged value', () => {
    const rig = open();
    const value = 'page '.repeat(60_000);
    rig.set('large', value);
    for (let round = 1; round <= 50; round++) {
      rig.call({ op: OP.TOUCH, key: 'large', ttlMs: round * 1000 });
      expect(rig.meta('large').ttlMs).toBe(round * 1000);
    }
    expect(rig.get('large')).toBe(value);
  });

  test('stores TTLs of days to the millisecond and of years to the second', () => {
    const rig = open();
    rig.set('key', 'value');
    for (const ttlMs of [1, 999, 1001, DAY_MS + 1, 12 * DAY_MS + 345]) {
      rig.call({ op: OP.TOUCH, key: 'key', ttlMs });
      expect(rig.meta('key').ttlMs).toBe(ttlMs);
    }
    for (const ttlMs of [13 * DAY_MS + 345, YEAR_MS + 1, 10 * YEAR_MS + 999, 34 * YEAR_MS]) {
      rig.call({ op: OP.TOUCH, key: 'key', ttlMs });
      const keptMs = rig.meta('key').ttlMs ?? 0;
      expect(keptMs).toBeGreaterThanOrEqual(ttlMs);
      expect(keptMs).toBeLessThan(ttlMs + 1000);
    }
  });

  test('an expiry of years does not drift across KEEP_TTL writes', () => {
    const rig = open();
    const { ttlMs = 0 } = rig.set('key', 'value', { ttlMs: 34 * YEAR_MS + 77 });
    const expiryMs = rig.nowMs + ttlMs;
    for (let round = 0; round < 200; round++) {
      rig.nowMs += 123_456_789;
      const kept = rig.set('key', 'value', { flags: FLAG.KEEP_TTL });
      expect(rig.nowMs + (kept.ttlMs ?? 0)).toBe(expiryMs);
    }
    rig.nowMs = expiryMs - 1;
    expect(rig.get('key')).toBe('value');
    rig.nowMs = expiryMs;
    expect(rig.get('key')).toBeUndefined();
  });
});
