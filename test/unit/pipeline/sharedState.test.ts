import { describe, expect, test } from 'vitest';
import {
  COUNTER,
  COUNTER_NAMES,
  DRAINING,
  SERVING,
  SharedState,
  STARTING,
} from '../../../src/pipeline/sharedState.js';

describe('SharedState', () => {
  test('is shared by all views of its buffer', () => {
    const shared = SharedState.create(3);
    const other = new SharedState(shared.buffer);
    expect([other.lanes, other.state]).toEqual([3, STARTING]);
    shared.state = SERVING;
    expect(other.state).toBe(SERVING);
    other.state = DRAINING;
    expect(shared.state).toBe(DRAINING);
  });

  test('limits connections across threads', () => {
    const shared = SharedState.create(2);
    const other = new SharedState(shared.buffer);
    expect([
      shared.tryAddConnection(0, 2),
      other.tryAddConnection(1, 2),
      shared.tryAddConnection(0, 2),
      other.tryAddConnection(1, 2),
    ]).toEqual([true, true, false, false]);
    expect(shared.connections).toBe(2);
    other.removeConnection(1);
    expect(shared.tryAddConnection(0, 2)).toBe(true);
  });

  test('releases a connection that its thread had counted as closed just before it died', () => {
    const shared = SharedState.create(2);
    for (const lane of [0, 1]) {
      shared.addSockets(lane, 1);
      shared.tryAddConnection(lane, 2);
      shared.counters(lane)[COUNTER.opened] = 1;
    }
    shared.counters(1)[COUNTER.closed] = 1;
    shared.releaseLane(1);
    expect([shared.connections, shared.sockets]).toEqual([1, 1]);
  });

  test('keeps the counters of each lane separate', () => {
    const shared = SharedState.create(3);
    shared.counters(1).fill(7);
    for (const lane of [0, 2])
      expect(shared.counters(lane).every((value) => value === 0)).toBe(true);
    expect(shared.state).toBe(STARTING);
    expect(new Set(Object.values(COUNTER)).size).toBe(COUNTER_NAMES.length);
  });
});
