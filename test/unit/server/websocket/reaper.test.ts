import { describe, expect, test } from 'vitest';
import { FIGURE } from '../../../../src/pipeline/counters.js';
import { frameOf, get } from '../../../e2e/support/rawSocket.js';
import { TIMEOUT_MS, Watch } from '../../../support/watch.js';

describe('the reaper', () => {
  test('ends who does not say hello in time, at once and without a word', () => {
    const watch = new Watch(false);
    expect(watch.pass(900)).toBe(true);
    watch.pass(400);
    expect(watch.wire.ended).toBe(1006);
    expect(watch.loop.tally[FIGURE.closedFrameTimeout]).toBe(1);
  });

  test('does not count pings as a hello', () => {
    const watch = new Watch(false);
    watch.pass(1500, () => watch.conversation.receive(frameOf({ id: 1, opcode: 2 })));
    expect(watch.wire.ended).toBe(1006);
  });

  test('pings who is silent, and leaves alone who answers', () => {
    const watch = new Watch();
    let answered = 0;
    const response = (): void => {
      if (watch.wire.pings > answered) watch.conversation.heard = true;
      answered = watch.wire.pings;
    };
    expect(watch.pass(20_000, response)).toBe(true);
    expect(watch.wire.pings).toBeGreaterThan(10);
    expect(watch.wire.pings).toBeLessThan(45);
  });

  test('does not ping who is busy', () => {
    const watch = new Watch();
    expect(watch.pass(5000, () => watch.conversation.receive(frameOf(get(1, 'k'))))).toBe(true);
    expect(watch.wire.pings).toBe(0);
  });

  test('ends who answers no ping, after the whole timeout and no more than twice it', () => {
    const watch = new Watch();
    expect(watch.pass(TIMEOUT_MS)).toBe(true);
    watch.pass(TIMEOUT_MS);
    expect(watch.wire.ended).toBe(4408);
  });

  test('ends a reader that takes nothing, and calls it slow', () => {
    const watch = new Watch();
    watch.wire.deaf = true;
    const four = frameOf(...[1, 2, 3, 4].map((id) => get(id, 'k')));
    watch.pass(4000, () => watch.conversation.receive(four));
    expect(watch.conversation.paused).toBe(true);
    expect(watch.wire.ended).toBe(4429);
  });

  test('leaves a reader alone that takes little at a time', () => {
    const watch = new Watch();
    watch.wire.deaf = true;
    watch.conversation.receive(frameOf(...Array.from({ length: 99 }, (_, id) => get(id, 'k'))));
    watch.loop.timers.settle();
    expect(watch.conversation.paused).toBe(true);
    const alive = watch.pass(4000, () => {
      watch.wire.unread -= 5;
    });
    expect(alive).toBe(true);
    watch.wire.unread = 0;
    watch.conversation.drained();
    expect(watch.conversation.paused).toBe(false);
  });
});
