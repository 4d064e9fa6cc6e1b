import { describe, expect, it } from 'vitest';
import {
  BroadcastQueue,
  retransmitLimit,
} from '../../../../src/cluster/membership/broadcastQueue.js';
import { Awareness, SCORE_MAX } from '../../../../src/cluster/membership/localHealth.js';
import {
  LATE_MS,
  SUSPICION_MS,
  Suspicion,
  suspicionBounds,
  suspicionMs,
} from '../../../../src/cluster/membership/suspicion.js';
import { World } from '../../../sim/world.js';

/** The final delay before a suspicion times out. */
const GRACE_MS = 50;

describe('the suspicion timeout', () => {
  it('has bounds that scale with the cluster size', () => {
    expect(suspicionBounds(2)).toEqual({ minMs: 1_500, maxMs: 3_000, expected: 0 });
    expect(suspicionBounds(3)).toEqual({ minMs: 1_500, maxMs: 4_500, expected: 1 });
    expect(suspicionBounds(10)).toEqual({ minMs: 1_500, maxMs: 4_500, expected: 3 });
    expect(suspicionBounds(100)).toEqual({ minMs: 2_000, maxMs: 6_000, expected: 3 });
  });

  it('shrinks with each confirmation, the first ones most', () => {
    const bounds = { minMs: 1_000, maxMs: 3_000, expected: 3 };
    const times = [0, 1, 2, 3, 4].map((confirmations) =>
      Math.round(suspicionMs(bounds, confirmations)),
    );
    expect(times).toEqual([3_000, 2_000, 1_415, 1_000, 1_000]);
  });

  it('is fixed in a two-node cluster', () => {
    expect(suspicionMs(suspicionBounds(2), 0)).toBe(2 * SUSPICION_MS);
  });
});

function suspicion(world: World, ended: number[]) {
  const { clock, timers } = world.addHost();
  const startMs = clock.monotonicMs();
  const bounds = { minMs: 1_000, maxMs: 3_000, expected: 3 };
  const onTimeout = (): void => {
    ended.push(Math.round(clock.monotonicMs() - startMs - GRACE_MS));
  };
  return new Suspicion({ bounds, clock, timers, overload: { factor: 1 }, onTimeout }, 'a');
}

describe('a suspicion', () => {
  it('times out at the maximum without confirmations', () => {
    const [world, ended] = [new World(1), [] as number[]];
    suspicion(world, ended);
    world.run(10_000);
    expect(ended).toEqual([3_000]);
  });

  it('times out earlier with confirmations, counting each node once', () => {
    const [world, ended] = [new World(1), [] as number[]];
    const pending = suspicion(world, ended);
    world.run(500);
    expect([pending.confirm('a'), pending.confirm('b'), pending.confirm('b')]).toEqual([
      false,
      true,
      false,
    ]);
    world.run(10_000);
    expect(ended).toEqual([2_000]);
  });

  it('times out immediately if late confirmations shorten it enough', () => {
    const [world, ended] = [new World(1), [] as number[]];
    const pending = suspicion(world, ended);
    world.run(2_500);
    expect(['b', 'c', 'd'].map((id) => pending.confirm(id))).toEqual([true, true, true]);
    world.run(1 + GRACE_MS);
    expect(ended).toEqual([2_500]);
  });

  it('does not time out once cancelled', () => {
    const [world, ended] = [new World(1), [] as number[]];
    suspicion(world, ended).cancel();
    world.run(10_000);
    expect(ended).toEqual([]);
  });

  it('is extended after a process pause', () => {
    const [world, ended] = [new World(1), [] as number[]];
    suspicion(world, ended);
    world.run(2_900);
    world.host('n1').pause(100 + LATE_MS + 1);
    world.run(10_000);
    expect(ended).toEqual([3_000 + LATE_MS + 1 + 1_000]);
  });
});

describe('awareness', () => {
  it('scales timeouts by a bounded health score', () => {
    const awareness = new Awareness();
    expect(awareness.scaleTimeout(100)).toBe(100);
    awareness.applyDelta(2);
    expect(awareness.scaleTimeout(100)).toBe(300);
    awareness.applyDelta(100);
    expect(awareness.score).toBe(SCORE_MAX);
    awareness.applyDelta(-100);
    expect(awareness.score).toBe(0);
  });
});

describe('BroadcastQueue', () => {
  const fill = (queue: BroadcastQueue, maxBytes: number, nodes = 3): string[] => {
    const all: string[] = [];
    queue.fill(maxBytes, nodes, (bytes) => all.push(Buffer.from(bytes).toString()));
    return all;
  };

  it('drops a broadcast at the retransmit limit', () => {
    const queue = new BroadcastQueue();
    queue.add('a', Buffer.from('a1'));
    expect([retransmitLimit(2), retransmitLimit(99), retransmitLimit(100)]).toEqual([8, 8, 12]);
    const counts = Array.from({ length: 9 }, () => fill(queue, 100).length);
    expect(counts).toEqual([...Array(8).fill(1), 0]);
    expect(queue.size).toBe(0);
  });

  it('fills the available space, least transmitted and newest first', () => {
    const queue = new BroadcastQueue();
    queue.add('a', Buffer.from('a1'));
    queue.add('b', Buffer.from('b1'));
    expect(fill(queue, 3)).toEqual(['b1']);
    expect(fill(queue, 3)).toEqual(['a1']);
    queue.add('c', Buffer.from('long'));
    expect(fill(queue, 3)).toEqual(['b1']);
    expect(fill(queue, 6)).toEqual(['long', 'a1']);
  });

  it('replaces an older broadcast on the same subject', () => {
    const queue = new BroadcastQueue();
    queue.add('a', Buffer.from('a1'));
    queue.add('a', Buffer.from('a2'));
    expect(fill(queue, 100)).toEqual(['a2']);
  });
});
