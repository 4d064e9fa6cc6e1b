import { expect, test } from 'vitest';
import { describeBuilds } from '../../support/builds.js';
import { CLIENT_PERMISSIONS, MIB } from '../../support/rig.js';
import { FLAG, OP, STATUS, textOf } from '../../support/wire.js';

describeBuilds('get', (open) => {
  test('returns NOT_FOUND without a body for a key that was never set', () => {
    const rig = open();
    const response = rig.call({ op: OP.GET, key: 'nothing' });
    expect(response).toMatchObject({ status: STATUS.NOT_FOUND, op: OP.GET, value: undefined });
    expect(response.body).toHaveLength(0);
  });

  test('returns the value with its encoding', () => {
    const rig = open();
    for (const encoding of [0, 1, 2, 3, 4, 5]) {
      rig.set('key', `value ${encoding}`, { encoding });
      const response = rig.call({ op: OP.GET, key: 'key' });
      expect(response).toMatchObject({ status: STATUS.OK, encoding, version: undefined });
      expect(textOf(response.value)).toBe(`value ${encoding}`);
    }
  });

  test('distinguishes an empty value from a missing one', () => {
    const rig = open();
    rig.set('empty', '');
    const response = rig.call({ op: OP.GET, key: 'empty' });
    expect(response.status).toBe(STATUS.OK);
    expect(response.value).toHaveLength(0);
  });

  test('returns the version and remaining TTL with WITH_META', () => {
    const rig = open();
    const { version } = rig.set('key', 'value', { ttlMs: 5000 });
    rig.nowMs += 1200;
    expect(rig.meta('key')).toMatchObject({ status: STATUS.OK, version, ttlMs: 3800 });
    rig.set('key', 'value');
    expect(rig.meta('key').ttlMs).toBeUndefined();
  });

  test('with INSPECT is neither a hit nor a miss', () => {
    const rig = open();
    rig.permissions = CLIENT_PERMISSIONS;
    rig.set('key', 'value');
    const inspect = (key: string) => rig.call({ op: OP.GET, key, flags: FLAG.INSPECT });
    expect(textOf(inspect('key').value)).toBe('value');
    expect(inspect('absent')).toMatchObject({ status: STATUS.NOT_FOUND, cursor: undefined });
    expect(rig.store.stats()).toMatchObject({ hits: 0, misses: 0 });
  });

  test('with INSPECT does not keep a key from being evicted', () => {
    const rig = open({ policy: 's3fifo', memoryBytes: 6 * MIB, maxValueBytes: 65_536 });
    const value = 'x'.repeat(2000);
    for (const key of ['read', 'inspected']) rig.set(key, value);
    for (let n = 0; n < 10_000; n++) {
      rig.set(`other ${n}`, value);
      if (n % 50 !== 0) continue;
      rig.get('read');
      rig.call({ op: OP.GET, key: 'inspected', flags: FLAG.INSPECT });
    }
    expect([rig.get('read'), rig.get('inspected')]).toEqual([value, undefined]);
  });

  test('omits the body with NO_VALUE', () => {
    const rig = open();
    rig.set('key', 'value');
    const response = rig.call({ op: OP.GET, key: 'key', flags: FLAG.NO_VALUE | FLAG.WITH_META });
    expect(response.status).toBe(STATUS.OK);
    expect(response.version).toBeDefined();
    expect(response.body).toHaveLength(0);
  });

  test('distinguishes keys of every length', () => {
    const rig = open();
    const lengths = [1, 2, 3, 7, 8, 9, 15, 16, 17, 31, 32, 33, 255, 256, 4095, 4096, 65534, 65535];
    for (const length of lengths) {
      rig.set('k'.repeat(length), `of ${length}`);
      rig.set(`${'k'.repeat(length - 1)}x`, `other ${length}`);
    }
    for (const length of lengths) {
      expect(rig.get('k'.repeat(length))).toBe(`of ${length}`);
      expect(rig.get(`${'k'.repeat(length - 1)}x`)).toBe(`other ${length}`);
    }
  });

  test('treats keys as bytes, including zero bytes and invalid UTF-8', () => {
    const rig = open();
    const keys = [[0], [0, 0], [0xff, 0xfe], [0xc3, 0x28], [0, 255, 0]].map((k) =>
      Uint8Array.from(k),
    );
    keys.forEach((key, index) => {
      rig.set(key, `value ${index}`);
    });
    keys.forEach((key, index) => {
      expect(rig.get(key)).toBe(`value ${index}`);
    });
  });

  test('counts hits and misses', () => {
    const rig = open();
    rig.set('key', 'value');
    rig.get('key');
    rig.get('key');
    rig.get('other');
    expect(rig.arena.stats()).toMatchObject({ hits: 2, misses: 1, items: 1 });
  });

  test('with WITH_EXPIRY adds the absolute expiry to the remaining TTL', () => {
    const rig = open();
    const expiryMs = rig.nowMs + 1000;
    const written = rig.set('mortal', 'v', { ttlMs: 1000, flags: FLAG.WITH_META });
    rig.set('eternal', 'v');
    rig.nowMs += 400;
    const get = (key: string, flags: number) => rig.call({ op: OP.GET, key, flags });
    for (const meta of [FLAG.WITH_META, FLAG.NO_VALUE]) {
      const { version } = written;
      expect(get('mortal', meta | FLAG.WITH_EXPIRY)).toMatchObject({
        version,
        ttlMs: 600,
        expiryMs,
      });
      expect(get('mortal', meta).expiryMs).toBeUndefined();
      expect(get('eternal', meta | FLAG.WITH_EXPIRY).expiryMs).toBeUndefined();
    }
    const kept = rig.set('mortal', 'w', { flags: FLAG.KEEP_TTL | FLAG.WITH_META });
    expect([kept.ttlMs, kept.expiryMs]).toEqual([600, undefined]);
  });

  test('with PEEK counts no hit or miss and needs the MERGE permission', () => {
    const rig = open();
    const { version } = rig.set('key', 'value');
    const peek = { op: OP.GET, key: 'key', flags: FLAG.PEEK | FLAG.WITH_META };
    for (let n = 0; n < 3; n++) {
      expect(rig.call(peek)).toMatchObject({ status: STATUS.OK, version });
      expect(rig.call({ ...peek, key: 'absent' }).status).toBe(STATUS.NOT_FOUND);
    }
    expect(rig.arena.stats()).toMatchObject({ hits: 0, misses: 0 });
    const versioned = { ...peek, flags: peek.flags | FLAG.VERSION, version: 7n };
    expect(rig.call(versioned)).toMatchObject({ status: STATUS.OK, version });
    const withoutPeek = { ...versioned, flags: FLAG.VERSION };
    expect(rig.call(withoutPeek).status).toBe(STATUS.BAD_REQUEST);
    rig.permissions = CLIENT_PERMISSIONS;
    expect(rig.call(peek).status).toBe(STATUS.FORBIDDEN);
    expect(rig.call({ op: OP.SET, key: 'key', value: 'v', flags: FLAG.PEEK }).status).toBe(
      STATUS.BAD_REQUEST,
    );
  });

  test('protects an item from eviction, unless it is only a PEEK', () => {
    const survivors = (flags: number, version = 0n): number => {
      const rig = open({ memoryBytes: 5 * MIB, maxValueBytes: 10_000 });
      const keys = Array.from({ length: 100 }, (_, n) => `key ${n}`);
      const reads = keys.map((key) => ({
        op: OP.GET,
        key,
        flags,
        ...(version > 0n && { version }),
      }));
      const value = new Uint8Array(100);
      for (let first = 0; first < 60_000; first += keys.length)
        rig.run([
          ...keys.map((_, n) => ({ op: OP.SET, key: `key ${first + n}`, value })),
          ...reads,
        ]);
      return keys.filter((key) => rig.get(key) !== undefined).length;
    };
    expect(survivors(0)).toBeGreaterThan(90);
    expect(survivors(FLAG.PEEK)).toBeLessThan(10);
    // A quorum read for a client counts as an access; a peer's metadata lookup does not.
    const counted = FLAG.PEEK | FLAG.VERSION | FLAG.WITH_META;
    expect(survivors(counted, 1n)).toBeGreaterThan(90);
    expect(survivors(counted | FLAG.NO_VALUE, 1n)).toBeLessThan(10);
    expect(survivors(FLAG.PEEK | FLAG.VERSION | FLAG.NO_VALUE, 1n)).toBeGreaterThan(90);
  });
});
