import { expect, test } from 'vitest';
import { describeStores } from '../../support/builds.js';
import { MIB } from '../../support/rig.js';
import { encodeFrame, OP, STATUS } from '../../support/wire.js';

describeStores('lanes', (open) => {
  test("see each other's writes", () => {
    const first = open({ lanes: 3 });
    const second = first.onLane(1);
    const third = first.onLane(2);
    first.set('key', 'from one');
    expect(second.get('key')).toBe('from one');
    second.set('key', 'from two');
    expect(third.get('key')).toBe('from two');
    third.delete('key');
    expect(first.get('key')).toBeUndefined();
  });

  test('share a counter without losing an increment', () => {
    const first = open({ lanes: 2 });
    const second = first.onLane(1);
    for (let round = 0; round < 500; round++) {
      first.incr('n');
      second.incr('n', { delta: 2n });
    }
    expect(first.get('n')).toBe('1500');
  });

  test('reuse memory that another lane freed', () => {
    const first = open({ lanes: 2, memoryBytes: 2 * MIB, segmentBytes: 8192 });
    const second = first.onLane(1);
    for (let index = 0; index < 20_000; index++) {
      first.set(`one ${index}`, 'x'.repeat(100));
      if (index % 4 === 0)
        expect(second.set(`two ${index}`, 'y'.repeat(400)).status).toBe(STATUS.OK);
    }
    expect(first.get('two 19996')).toBe('y'.repeat(400));
  });

  test('of a dead thread are recovered together with their memory', () => {
    const first = open({ lanes: 2, memoryBytes: 2 * MIB, segmentBytes: 8192 });
    // A death could leak memory in each arena.
    for (let death = 0; death < 200 / first.store.arenas.length; death++) {
      const dying = first.onLane(1);
      for (let index = 0; index < 50; index++) dying.set(`dying ${index}`, `${death} ${index}`);
      dying.lane.push(1, dying.permissions, dying.nowMs, encodeFrame([{ op: OP.GET, key: 'x' }]));
      first.lane.recoverLane(1, first.nowMs);
      expect(first.get('dying 49')).toBe(`${death} 49`);
    }
    for (let index = 0; index < 20_000; index++) {
      expect(first.set(`key ${index}`, 'x'.repeat(100)).status).toBe(STATUS.OK);
    }
    expect(first.store.stats().busy).toBe(0);
  });

  test('keep their counters across lane recovery', () => {
    const first = open({ lanes: 2 });
    const second = first.onLane(1);
    for (let index = 0; index < 10; index++) second.set(`key ${index}`, 'v');
    first.lane.recoverLane(1, first.nowMs);
    expect(first.store.stats().commands.set.ok).toBe(10);
    const again = first.onLane(1);
    for (let index = 0; index < 10; index++) again.get(`key ${index}`);
    expect(first.store.stats()).toMatchObject({ hits: 10, items: 10 });
    expect(first.store.stats().commands.set.ok).toBe(10);
  });
});
