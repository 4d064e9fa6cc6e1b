import { expect, test } from 'vitest';
import { ignore } from '../../../../src/base/ignore.js';
import { MIB } from '../../../../src/base/sizes.js';
import { FlowControl } from '../../../../src/cluster/replication/flowControl.js';

const TICK_MS = 100;

/** A master with one large write for a peer, and an answer that waits for that write. */
function withWaitingAnswer() {
  const state = { nowMs: 0, hasHints: false, isAnswered: false, acknowledge: (): void => {} };
  const link = { writtenBytes: 0, whenSent: () => true };
  const sender = {
    connected: true,
    idle: false,
    bytes: MIB,
    hasUnsent: false,
    isCopying: false,
    lagMs: (nowMs: number) => (sender.idle ? 0 : nowMs),
    whenApplied(done: () => void): void {
      state.acknowledge = done;
    },
  };
  const flow = new FlowControl({
    clock: { monotonicMs: () => state.nowMs },
    link,
    sender,
    hasHints: () => state.hasHints,
    isReadOnly: () => false,
    onChange: ignore,
  });
  flow.update();
  state.isAnswered = flow.whenSent(() => {
    state.isAnswered = true;
  });
  /** Returns the peer's state, and whether the answer has been given. */
  const run = (ms: number, bytesPerTick: number) => {
    for (const endMs = state.nowMs + ms; state.nowMs < endMs; flow.update()) {
      state.nowMs += TICK_MS;
      link.writtenBytes += bytesPerTick;
    }
    return [flow.state, state.isAnswered];
  };
  return { state, sender, flow, run };
}

test('a slow link delays the answer until the peer has the write', () => {
  const { state, run } = withWaitingAnswer();
  expect(run(3_000, 1)).toEqual(['streaming', false]);
  state.acknowledge();
  expect(run(0, 0)).toEqual(['streaming', true]);
});

test.each([
  ['has stalled', 1_000, 0],
  ['lacks a write', 4_000, 1],
])('a peer that %s for %i ms is behind, and delays no answer', (_, ms, bytesPerTick) => {
  const { run } = withWaitingAnswer();
  expect(run(ms - TICK_MS, bytesPerTick)).toEqual(['streaming', false]);
  expect(run(TICK_MS, bytesPerTick)).toEqual(['behind', true]);
});

test('a peer whose backlog overflows is behind until it has caught up', () => {
  const { state, sender, flow, run } = withWaitingAnswer();
  flow.onOverflow();
  state.hasHints = true;
  expect(flow.whenSent(ignore)).toBe(true);
  sender.idle = true;
  expect(run(2_000, 1)).toEqual(['behind', true]);
  state.hasHints = false;
  expect(run(TICK_MS, 1)).toEqual(['streaming', true]);
  sender.idle = false;
  expect(flow.whenSent(ignore)).toBe(false);
});
