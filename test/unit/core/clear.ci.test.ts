import { expect, test } from 'vitest';
import { describeStores } from '../../support/builds.js';
import { FLAG, OP, STATUS } from '../../support/wire.js';

describeStores('clear', (open) => {
  test('removes all keys at once', () => {
    const rig = open();
    for (let index = 0; index < 5000; index++) rig.set(`key ${index}`, 'v');
    rig.set('large', 'x'.repeat(500_000));
    expect(rig.clear()).toMatchObject({ status: STATUS.OK, op: OP.CLEAR });
    for (let index = 0; index < 5000; index++) expect(rig.get(`key ${index}`)).toBeUndefined();
    expect(rig.get('large')).toBeUndefined();
    expect(rig.scan()).toEqual([]);
  });

  test('accepts writes in the same millisecond as the clear', () => {
    const rig = open();
    for (let round = 0; round < 50; round++) {
      rig.set('key', `round ${round}`);
      expect(rig.get('key')).toBe(`round ${round}`);
      rig.clear();
      expect(rig.get('key')).toBeUndefined();
    }
  });

  test('within a frame affects only the requests before it', () => {
    const rig = open();
    const responses = rig.run([
      { op: OP.SET, key: 'a', value: '1' },
      { op: OP.CLEAR },
      { op: OP.GET, key: 'a' },
      { op: OP.SET, key: 'a', value: '2', flags: FLAG.IF_ABSENT },
      { op: OP.GET, key: 'a' },
    ]);
    expect(responses.map((response) => response.status)).toEqual([0, 0, STATUS.NOT_FOUND, 0, 0]);
    expect(rig.get('a')).toBe('2');
  });

  test('keeps the versions of a key increasing', () => {
    const rig = open();
    let last = 0n;
    for (let round = 0; round < 20; round++) {
      const { version = 0n } = rig.set('key', 'v');
      expect(version).toBeGreaterThan(last);
      last = version;
      rig.clear();
    }
  });

  test.each([0, 1, 6])('of target %i takes far less than a millisecond of versions', (encoding) => {
    const rig = open();
    const versionAfterClears = (count: number): bigint => {
      for (let n = 0; n < count; n++) {
        rig.set(`key ${n % 7}`, 'v');
        expect(rig.call({ op: OP.CLEAR, encoding }).status).toBe(STATUS.OK);
      }
      return rig.set('key', 'v').version ?? 0n;
    };
    const first = versionAfterClears(1);
    expect(versionAfterClears(500) >> 22n).toBe(first >> 22n);
  });

  test('reports a write that passed its version unaware of it, and no later one', () => {
    const rig = open({ lanes: 2 });
    const other = rig.onLane(1);
    const ahead = BigInt(rig.nowMs + 1000) << 22n;
    const reported = (version: bigint) => rig.call({ op: OP.CLEAR, version }).version ?? 0n;
    other.call({ op: OP.MERGE, key: 'n', value: '1', version: ahead });
    other.incr('n');
    expect(reported(ahead)).toBeGreaterThan(ahead);
    const clear = ahead + 256n;
    expect(reported(clear)).toBeLessThan(clear);
    expect(other.set('n', '2').version).toBeGreaterThan(clear);
    expect(reported(clear)).toBeLessThan(clear);
  });

  test('makes cleared keys absent for every command', () => {
    const rig = open();
    for (const key of ['a', 'b', 'c', 'd', 'e']) rig.set(key, '7', { ttlMs: 1000 });
    rig.clear();
    expect(rig.delete('a').status).toBe(STATUS.NOT_FOUND);
    expect(rig.call({ op: OP.TOUCH, key: 'b', ttlMs: 1 }).status).toBe(STATUS.NOT_FOUND);
    expect(rig.set('c', 'v', { flags: FLAG.IF_PRESENT }).status).toBe(STATUS.NOT_FOUND);
    expect(rig.set('d', 'v', { flags: FLAG.KEEP_TTL | FLAG.RETURN_OLD })).toMatchObject({
      ttlMs: undefined,
      value: undefined,
    });
    expect(rig.incr('e', { initial: 100n }).value).toEqual(new TextEncoder().encode('101'));
  });

  test('releases memory and the item count as the table is swept', () => {
    const rig = open();
    for (let index = 0; index < 5000; index++) rig.set(`key ${index}`, 'v');
    rig.clear();
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines() + 1);
    expect(rig.store.stats()).toMatchObject({ items: 0, itemBytes: 0 });
  });

  test('with a version removes only items at or below that version', () => {
    const rig = open();
    const { version = 0n } = rig.set('old', 'v');
    rig.nowMs += 1000;
    rig.set('new', 'v');
    expect(rig.call({ op: OP.CLEAR, version }).status).toBe(STATUS.OK);
    expect(rig.call({ op: OP.CLEAR, version }).status).toBe(STATUS.EXISTS);
    expect(rig.get('old')).toBeUndefined();
    expect(rig.get('new')).toBe('v');
    expect(rig.call({ op: OP.MERGE, key: 'old', value: 'v', version }).status).toBe(STATUS.EXISTS);
    const later = rig.call({ op: OP.MERGE, key: 'old', value: 'v', version: version + 1n });
    expect(later.status).toBe(STATUS.OK);
  });
});
