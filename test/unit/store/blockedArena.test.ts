import { describe, expect, test } from 'vitest';
import { DONE, WAIT } from '../../../src/store/lane.js';
import { readChanges } from '../../model/support/replay.js';
import { ALL_PERMISSIONS } from '../../support/rig.js';
import {
  BUSY_MS,
  execute,
  idsOf,
  keyPerArena,
  openWithFullFeed,
  push,
} from '../../support/stores.js';
import { decodeResponses, encodeRequest, OP, STATUS } from '../../support/wire.js';

describe('a blocked arena', () => {
  test('does not block the other arenas', () => {
    const rig = openWithFullFeed(1);
    const [free = '', stuck = ''] = keyPerArena(rig);
    push(rig, 2, [
      { op: OP.SET, key: stuck, value: 'late' },
      { op: OP.SET, key: free, value: 'soon' },
      { op: OP.GET, key: free },
    ]);
    const { result, messages } = execute(rig);
    expect(result).toBe(WAIT);
    expect(messages.flatMap(({ responses }) => idsOf(responses))).toEqual([1, 2]);
    for (const feed of rig.store.openFeeds(0)) readChanges(feed);
    expect(idsOf(rig.drain().flatMap(({ bytes }) => decodeResponses(bytes)))).toContain(0);
    expect(rig.get(stuck)).toBe('late');
  });

  test('responds BUSY after a second without affecting the others', () => {
    const rig = openWithFullFeed(1);
    const [free = '', stuck = ''] = keyPerArena(rig);
    push(rig, 2, [
      { op: OP.SET, key: stuck, value: 'v' },
      { op: OP.SET, key: free, value: 'v' },
    ]);
    execute(rig);
    rig.nowMs += BUSY_MS;
    const { result, messages } = execute(rig);
    expect(result).toBe(DONE);
    const [response] = messages.find(({ connection }) => connection === 2)?.responses ?? [];
    expect(response).toMatchObject({ id: 0, status: STATUS.BUSY });
  });

  test('delays a clear, which later requests cannot overtake', () => {
    const rig = openWithFullFeed(1);
    const [free = ''] = keyPerArena(rig);
    push(rig, 2, [{ op: OP.SET, key: free, value: 'before' }, { op: OP.CLEAR }, { op: OP.PING }]);
    push(rig, 2, [{ op: OP.SET, key: free, value: 'after' }]);
    expect(execute(rig).result).toBe(WAIT);
    expect(push(rig, 3, [{ op: OP.GET, key: free }])).toBe(false);
    expect(rig.lane.queuedBytes).toBeGreaterThan(0);
    for (const feed of rig.store.openFeeds(0)) readChanges(feed);
    rig.drain();
    expect(rig.get(free)).toBeUndefined();
    expect(rig.lane.queuedBytes).toBe(0);
  });

  test('turns a partially applied clear into INTERNAL', () => {
    const rig = openWithFullFeed(2);
    // Time out the waiting request first, so that the clear can run.
    rig.nowMs += BUSY_MS;
    execute(rig);
    const [free = ''] = keyPerArena(rig);
    rig.set(free, 'value');
    push(rig, 2, [{ op: OP.CLEAR }], 7);
    expect(execute(rig).result).toBe(WAIT);
    rig.nowMs += BUSY_MS;
    const { result, messages } = execute(rig);
    expect(result).toBe(DONE);
    expect(messages.flatMap(({ responses }) => responses)).toMatchObject([
      { id: 7, status: STATUS.INTERNAL, op: OP.CLEAR },
    ]);
    expect(rig.get(free)).toBeUndefined();
  });

  test('turns a clear that no arena has applied into BUSY', () => {
    const rig = openWithFullFeed(0);
    rig.nowMs += BUSY_MS;
    execute(rig);
    const [, other = ''] = keyPerArena(rig);
    rig.set(other, 'value');
    push(rig, 2, [{ op: OP.CLEAR }], 7);
    expect(execute(rig).result).toBe(WAIT);
    rig.nowMs += BUSY_MS;
    const responses = execute(rig).messages.flatMap((message) => message.responses);
    expect(responses).toMatchObject([{ id: 7, status: STATUS.BUSY }]);
    expect(rig.get(other)).toBe('value');
  });
});

describe('takeUnexecuted', () => {
  test('returns all unexecuted requests in a replayable order', () => {
    const rig = openWithFullFeed(1);
    const keys = keyPerArena(rig);
    const [free = '', stuck = ''] = keys;
    push(rig, 2, [
      { op: OP.INCR, key: `${stuck}{n}` },
      { op: OP.SET, key: stuck, value: 'first' },
      { op: OP.SET, key: stuck, value: 'second' },
    ]);
    push(rig, 3, [
      { op: OP.SET, key: stuck, value: 'third' },
      { op: OP.CLEAR },
      { op: OP.SET, key: free, value: 'last' },
    ]);
    expect(execute(rig).result).toBe(WAIT);
    const rest = rig.lane.takeUnexecuted(rig.nowMs);
    expect(rig.lane.queuedBytes).toBe(0);
    expect(rig.lane.next()).toBe(false);
    expect(execute(rig)).toEqual({ result: DONE, messages: [] });
    for (const feed of rig.store.openFeeds(0)) readChanges(feed);
    const ids = new Map<number, number[]>();
    for (const { connection, bytes } of rest) {
      expect(rig.lane.push(connection, ALL_PERMISSIONS, rig.nowMs, bytes)).toBe(true);
      const responses = rig.drain().flatMap((message) => decodeResponses(message.bytes));
      ids.set(connection, [...(ids.get(connection) ?? []), ...responses.map(({ id }) => id)]);
    }
    expect(ids.get(3)).toEqual([0, 1, 2]);
    expect(ids.get(2)).toContain(1);
    expect(rig.get(stuck)).toBeUndefined();
    expect(rig.get(free)).toBe('last');
  });

  test('includes frames pushed after the last execute', () => {
    const rig = openWithFullFeed(1);
    const [free = ''] = keyPerArena(rig);
    push(rig, 4, [{ op: OP.SET, key: free, value: 'v' }], 9);
    const rest = rig.lane.takeUnexecuted(rig.nowMs);
    const mine = rest.filter(({ connection }) => connection === 4);
    expect(mine.map(({ bytes }) => bytes)).toEqual([
      encodeRequest({ op: OP.SET, id: 9, key: free, value: 'v' }),
    ]);
    expect(rig.lane.queuedBytes).toBe(0);
  });
});
