import { describe, expect, test, vi } from 'vitest';
import type { Clock } from '../../../src/base/clock.js';
import type { Request } from '../../../src/protocol/request.js';
import { FLAG_TTL, OP_CLEAR, OP_SET, OP_TOUCH } from '../../../src/protocol/wire.js';
import { Sweeper } from '../../../src/store/sweeper.js';
import { frameOf } from '../../e2e/support/rawSocket.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';

const KEYS = 8000;

function filled(ttlMs: number, arenas = 1, keys = KEYS): PipelineHarness {
  const harness = new PipelineHarness(arenas);
  const session = harness.session();
  for (let id = 0; id < keys; id++) {
    const value = 'x';
    const request = { id, opcode: OP_SET, flags: FLAG_TTL, ttlMs, key: `key ${id}`, value };
    harness.pipeline.submit(session, frameOf(request));
  }
  harness.timers.runUntilIdle();
  expect(harness.store.stats().items).toBe(keys);
  return harness;
}

function sweeperOf(harness: PipelineHarness, clock: Clock = harness.timers): Sweeper {
  return new Sweeper(harness.lane, clock, harness.timers, (error) => harness.failures.push(error));
}

describe('Sweeper', () => {
  test('removes only expired items, within about ten seconds', () => {
    const harness = filled(20_000);
    sweeperOf(harness).start();
    harness.timers.advance(15_000);
    expect(harness.store.stats().items).toBe(KEYS);
    harness.timers.advance(5_000 + 12_000);
    const { items, expired } = harness.store.stats();
    expect([items, expired]).toEqual([0, KEYS]);
    expect(harness.failures).toEqual([]);
  });

  test('runs more often while many items are expired', () => {
    const harness = filled(1000);
    harness.timers.advance(2000);
    sweeperOf(harness).start();
    harness.timers.advance(3000);
    expect(harness.store.stats().expired).toBeGreaterThan(KEYS / 2);
  });

  test('does not sweep after stop()', () => {
    const harness = filled(1000);
    harness.timers.advance(2000);
    const sweeper = sweeperOf(harness);
    sweeper.start();
    sweeper.stop();
    harness.timers.advance(20_000);
    expect(harness.store.stats().expired).toBe(0);
  });

  test('ends a slice when its time budget is used up', () => {
    const harness = filled(1000);
    harness.timers.advance(2000);
    let clockReads = 0;
    const fastClock: Clock = {
      nowMs: () => harness.timers.nowMs(),
      monotonicMs: () => clockReads++,
    };
    const { expired } = harness.store.stats();
    sweeperOf(harness, fastClock).slice();
    expect(clockReads).toBe(2);
    expect(harness.store.stats().expired - expired).toBeLessThan(KEYS);
  });

  test('reports a failure instead of throwing it', () => {
    const harness = filled(1000);
    harness.lane.sweep = () => {
      throw new Error('trap');
    };
    sweeperOf(harness).start();
    harness.timers.advance(1000);
    expect(harness.failures).toEqual([new Error('trap')]);
  });
});

describe.each([1, 2])('Sweeper of an idle store with %i arenas', (arenas) => {
  const TTL_MS = 300_000;
  /** A pause is noticed to have ended within a second, and a pass takes ten. */
  const RECLAIM_MS = 12_000;

  function paused() {
    const harness = filled(TTL_MS, arenas, 100);
    sweeperOf(harness).start();
    harness.timers.advance(RECLAIM_MS);
    const send = (request: Request): void => {
      harness.pipeline.submit(harness.session(), frameOf(request));
      harness.timers.runUntilIdle();
    };
    return { ...harness, send };
  }

  test('pauses until the earliest expiry', () => {
    const { lane, timers, store } = paused();
    const sweep = vi.spyOn(lane, 'sweep');
    const { fired } = timers;
    timers.advance(200_000);
    expect(sweep).not.toHaveBeenCalled();
    expect(timers.fired - fired).toBe(200);
    timers.advance(TTL_MS - 200_000);
    expect(store.stats().items).toBe(0);
  });

  test.each([
    ['set', { opcode: OP_SET, value: 'x' }],
    ['touched', { opcode: OP_TOUCH }],
  ])('removes items that were %s with a short TTL during the pause', (_, request) => {
    const { timers, store, send } = paused();
    for (let id = 0; id < 3; id++) {
      send({ ...request, id, flags: FLAG_TTL, ttlMs: 15_000, key: `key ${id}` });
      timers.advance(15_000 + RECLAIM_MS);
      expect(store.stats().expired).toBe(id + 1);
    }
  });

  test('removes items that were cleared during the pause', () => {
    const { timers, store, send } = paused();
    send({ id: 0, opcode: OP_CLEAR });
    timers.advance(RECLAIM_MS);
    expect(store.stats().items).toBe(0);
  });
});
