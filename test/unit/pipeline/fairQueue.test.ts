import { expect, it } from 'vitest';
import { FairQueue } from '../../../src/pipeline/fairQueue.js';
import { ManualTimers } from '../../support/manualTimers.js';

/** Turns take time on a clock of their own, which fires no timers. */
class Thread {
  readonly timers = new ManualTimers();
  readonly order: string[] = [];
  #busyMs = 0;
  readonly queue = new FairQueue({ nowMs: () => 0, monotonicMs: () => this.#busyMs }, this.timers);

  /** A connection that always has another turn waiting, until it has had `turns`. */
  connect(user: string, durationMs: number, turns = Number.POSITIVE_INFINITY, name = user): void {
    let left = turns;
    const run = (): void => {
      this.order.push(name);
      this.#busyMs += durationMs;
      if (--left > 0) this.queue.add(turn);
    };
    const turn = { user, source: {}, run };
    this.queue.add(turn);
  }

  /** Returns the next `count` turns. */
  run(count: number): string[] {
    while (this.order.length < count) if (this.timers.tick() === 0) this.timers.advance(1);
    return this.order.splice(0, count);
  }
}

it("lets a user's turn overtake all that another user has waiting", () => {
  const thread = new Thread();
  for (let n = 0; n < 20; n++) thread.connect('noisy', 1000);
  expect(thread.run(1)).toEqual(['noisy']);
  thread.connect('quiet', 1, 3);
  expect(thread.run(4)).toEqual(['quiet', 'quiet', 'quiet', 'noisy']);
});

it('gives users equal time, however many connections each has', () => {
  const thread = new Thread();
  for (let n = 0; n < 20; n++) thread.connect('many', 100);
  thread.connect('one', 100);
  expect(thread.run(40).filter((user) => user === 'one')).toHaveLength(20);
});

it("lets a user's cheap connection overtake the costly ones", () => {
  const thread = new Thread();
  for (let n = 0; n < 20; n++) thread.connect('default', 1000);
  thread.run(25);
  thread.connect('default', 1, 1, 'cheap');
  expect(thread.run(20).indexOf('cheap')).toBeLessThanOrEqual(1);
});

it('leaves the thread idle for some ticks after a long turn', () => {
  const thread = new Thread();
  thread.connect('noisy', 1000);
  thread.timers.runUntilIdle();
  expect(thread.order).toEqual(['noisy']);
});

it('settles with the outcome of a task', async () => {
  const { queue, timers } = new Thread();
  const fail = (): never => {
    throw new Error('failed');
  };
  const outcomes = Promise.allSettled([queue.run('a', {}, () => 1), queue.run('a', {}, fail)]);
  timers.runUntilIdle();
  expect(await outcomes).toMatchObject([{ value: 1 }, { reason: { message: 'failed' } }]);
});
