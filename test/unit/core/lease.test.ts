import { describe, expect, test } from 'vitest';
import { MAX_LEASE_MS } from '../../../src/protocol/wire.js';
import { describeBuilds } from '../../support/builds.js';
import { MIB, type Rig } from '../../support/rig.js';
import { FLAG, OP, type Request, type Response, STATUS, textOf } from '../../support/wire.js';

const DAY_MS = 24 * 3600 * 1000;

function lease(rig: Rig, more: Partial<Request> = {}): Response {
  return rig.call({ op: OP.LEASE, key: 'k', ttlMs: 1000, ...more });
}

/** Returns the version of a new lease. */
function take(rig: Rig, more: Partial<Request> = {}): bigint {
  const { status, flags, version } = lease(rig, more);
  expect({ status, flags }).toEqual({ status: STATUS.OK, flags: 3 });
  return version as bigint;
}

function fill(rig: Rig, version: bigint, more: Partial<Request> = { value: 'filled' }): number {
  return rig.call({ op: OP.FILL, key: 'k', version, ...more }).status;
}

function renew(rig: Rig, version: bigint, ttlMs = 1000): number {
  return fill(rig, version, { flags: FLAG.NO_VALUE, ttlMs });
}

function mergeDelete(rig: Rig, version: bigint, expiryMs = rig.nowMs + DAY_MS): number {
  return rig.call({ op: OP.MERGE, key: 'k', flags: FLAG.TOMBSTONE, version, expiryMs }).status;
}

const WRITES: readonly (readonly [string, (rig: Rig) => unknown, string | undefined])[] = [
  ['a set', (rig) => rig.set('k', 'set'), 'set'],
  ['a set if absent', (rig) => rig.set('k', 'set', { flags: FLAG.IF_ABSENT }), 'set'],
  ['an incr', (rig) => rig.incr('k'), '1'],
  ['a delete', (rig) => rig.delete('k'), undefined],
  ['a clear', (rig) => rig.clear(), undefined],
  ["a peer's delete", (rig) => mergeDelete(rig, BigInt(rig.nowMs + 1) << 22n), undefined],
];

describeBuilds('leases', (open) => {
  describe.each([undefined, 'log', 'peers'] as const)('with the feed consumer %s', (consumer) => {
    const setUp = (): Rig => {
      const rig = open({ feedBytes: 4 * MIB });
      if (consumer !== undefined) rig.store.publish(true, consumer);
      return rig;
    };

    test('one client gets the lease, and the others get its value', () => {
      const rig = setUp();
      const version = take(rig);
      rig.nowMs += 400;
      expect(lease(rig, { ttlMs: 1 })).toMatchObject({
        status: STATUS.EXISTS,
        version,
        ttlMs: 600,
      });
      expect([rig.get('k'), rig.scan()]).toEqual([undefined, []]);
      expect(fill(rig, version, { value: 'filled', encoding: 1, ttlMs: 5000 })).toBe(STATUS.OK);
      const found = lease(rig);
      expect(found).toMatchObject({ status: STATUS.OK, encoding: 1, ttlMs: 5000 });
      expect(textOf(found.value)).toBe('filled');
      expect(fill(rig, found.version as bigint)).toBe(STATUS.NOT_FOUND);
      expect(rig.store.stats()).toMatchObject({ items: 1, tombstones: 0 });
    });

    test.each(WRITES)('%s voids the lease', (_, write, value) => {
      const rig = setUp();
      const version = take(rig);
      write(rig);
      expect(renew(rig, version)).toBe(STATUS.NOT_FOUND);
      expect([fill(rig, version), rig.get('k')]).toEqual([STATUS.NOT_FOUND, value]);
      rig.delete('k');
      take(rig);
      expect(fill(rig, version)).toBe(STATUS.NOT_FOUND);
    });

    test('a renewal extends the lease by at most an hour, and keeps its version', () => {
      const rig = setUp();
      const version = take(rig);
      rig.nowMs += 900;
      expect([renew(rig, version + 1n), renew(rig, version)]).toEqual([
        STATUS.NOT_FOUND,
        STATUS.OK,
      ]);
      rig.nowMs += 900;
      expect(lease(rig)).toMatchObject({ status: STATUS.EXISTS, version, ttlMs: 100 });
      renew(rig, version, DAY_MS);
      expect(lease(rig).ttlMs).toBe(MAX_LEASE_MS);
      expect([fill(rig, version), rig.get('k')]).toEqual([STATUS.OK, 'filled']);
      expect(rig.store.stats()).toMatchObject({ items: 1, tombstones: 0 });
    });

    test('a release frees the key at once, and only its holder can release it', () => {
      const rig = setUp();
      const version = take(rig);
      expect(fill(rig, version, { flags: FLAG.NO_VALUE })).toBe(STATUS.OK);
      expect([fill(rig, version), rig.get('k')]).toEqual([STATUS.NOT_FOUND, undefined]);
      take(rig);
      expect(fill(rig, version, { flags: FLAG.NO_VALUE })).toBe(STATUS.NOT_FOUND);
      expect(lease(rig).status).toBe(STATUS.EXISTS);
    });
  });

  test.each([
    [DAY_MS - 1, STATUS.OK],
    [DAY_MS, STATUS.NOT_FOUND],
  ])('a fill %i ms after the lease ended has status %i, even before a sweep', (lateMs, status) => {
    const rig = open();
    const version = take(rig);
    rig.nowMs += 1000 + lateMs;
    expect(fill(rig, version)).toBe(status);
  });

  test('a lease that has ended can be filled until another replaces it', () => {
    const rig = open();
    const first = take(rig);
    rig.nowMs += 999;
    expect(lease(rig).status).toBe(STATUS.EXISTS);
    rig.nowMs += 1;
    const second = take(rig);
    rig.nowMs += 5000;
    expect([fill(rig, first), fill(rig, second)]).toEqual([STATUS.NOT_FOUND, STATUS.OK]);
  });

  test('a lease lasts at most an hour, even if the clock is set back', () => {
    const rig = open();
    expect(lease(rig, { ttlMs: DAY_MS }).ttlMs).toBe(MAX_LEASE_MS);
    rig.nowMs -= DAY_MS;
    take(rig);
  });

  test('a lease replaces a value only if it names its version', () => {
    const rig = open();
    rig.set('k', '');
    const version = rig.meta('k').version as bigint;
    expect(lease(rig, { version: version + 1n }).flags).toBe(17);
    take(rig, { version });
    expect(rig.get('k')).toBeUndefined();
  });

  test('with IF_PRESENT, a lease is granted only in place of the value that it names', () => {
    const rig = open();
    const flags = FLAG.IF_PRESENT;
    rig.set('k', 'deleted');
    const version = rig.meta('k').version as bigint;
    rig.delete('k');
    expect(lease(rig, { flags, version }).status).toBe(STATUS.NOT_FOUND);
    rig.set('k', 'newer');
    expect(textOf(lease(rig, { flags, version }).value)).toBe('newer');
    take(rig, { flags, version: rig.meta('k').version as bigint });
    expect(lease(rig, { flags, version }).status).toBe(STATUS.NOT_FOUND);
  });

  test("a peer's delete during the lease wins even if it arrives after the fill", () => {
    const rig = open();
    const version = take(rig);
    const deleted = BigInt(rig.nowMs + 5) << 22n;
    rig.nowMs += 10;
    renew(rig, version);
    fill(rig, version);
    expect([mergeDelete(rig, deleted), rig.get('k')]).toEqual([STATUS.OK, undefined]);
  });

  test("a peer's copy of the lease does not void it", () => {
    const rig = open();
    const version = take(rig);
    mergeDelete(rig, version, rig.nowMs + 2 * DAY_MS);
    expect(fill(rig, version)).toBe(STATUS.OK);
  });

  test('a lease is published as a delete that lasts for the grace period', () => {
    const rig = open({ feedBytes: 4 * MIB });
    rig.store.publish(true, 'peers');
    const version = take(rig);
    const [feed] = rig.store.openFeeds(0, 'peers');
    expect(feed?.next()).toBe(true);
    expect([feed?.kind, feed?.version()]).toEqual(['remove', version]);
    expect(feed?.expiryMs).toBeGreaterThanOrEqual(rig.nowMs + DAY_MS);
  });

  test('a value of another type is refused, and a value that is too large keeps the lease', () => {
    const rig = open({ maxValueBytes: 1024 });
    rig.set('hash', 'x', { encoding: 0x20 });
    expect(lease(rig, { key: 'hash' }).status).toBe(STATUS.WRONG_TYPE);
    const version = take(rig);
    expect(fill(rig, version, { value: 'v'.repeat(1025) })).toBe(STATUS.TOO_LARGE);
    expect(fill(rig, version)).toBe(STATUS.OK);
  });

  test.each<Request>([
    { op: OP.LEASE, key: 'k' },
    { op: OP.LEASE, key: 'k', ttlMs: 0 },
    { op: OP.LEASE, key: 'k', ttlMs: 1, value: 'v' },
    { op: OP.FILL, key: 'k', value: 'v' },
    { op: OP.FILL, key: 'k', version: 1n, flags: FLAG.NO_VALUE, value: 'v' },
    { op: OP.FILL, key: 'k', version: 1n, encoding: 0x20 },
  ])('a malformed request is refused: %#', (request) => {
    expect(open().call(request).status).toBe(STATUS.BAD_REQUEST);
  });
});
