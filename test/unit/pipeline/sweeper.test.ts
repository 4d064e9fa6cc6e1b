import { describe, expect, test } from 'vitest';
import type { Clock } from '../../../src/base/clock.js';
import { Sweeper } from '../../../src/pipeline/sweeper.js';
import { FLAG_TTL, OP_SET } from '../../../src/protocol/wire.js';
import { frameOf } from '../../e2e/support/rawSocket.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';

const KEYS = 8000;

function filled(ttlMs: number): PipelineHarness {
  const harness = new PipelineHarness();
  const session = harness.session();
  for (let id = 0; id < KEYS; id++) {
    const value = 'x';
    const request = { id, opcode: OP_SET, flags: FLAG_TTL, ttlMs, key: `key ${id}`, value };
    harness.pipeline.submit(session, frameOf(request));
  }
  harness.timers.runUntilIdle();
  expect(harness.store.stats().items).toBe(KEYS);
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
