import { expect, test } from 'vitest';
import { type Held, HoldQueue } from '../../../src/pipeline/stages/holdQueue.js';
import { CLIENT } from '../../../src/security/principal.js';
import { RecordingSession } from '../../support/pipelineHarness.js';

function setup(onDeliver: (label: number) => void = () => {}) {
  const [a, b] = [new RecordingSession(CLIENT), new RecordingSession(CLIENT)];
  a.execution.slot = 0;
  b.execution.slot = 1;
  const delivered: number[] = [];
  const queue = new HoldQueue<Held>(100, (_session, [label = 0]) => {
    delivered.push(label);
    onDeliver(label);
    return false;
  });
  const hold = (session: RecordingSession, label: number): void =>
    queue.push({ session, responses: Uint8Array.of(label), closeCode: 0 });
  return { a, b, queue, hold, delivered };
}

test('a response that still waits blocks only later ones of its own session', () => {
  const { a, b, queue, hold, delivered } = setup();
  hold(a, 1);
  hold(a, 2);
  hold(b, 3);
  queue.release(({ responses }) => (responses[0] === 1 ? undefined : responses));
  expect(delivered).toEqual([3]);
  expect([queue.holds(a), queue.holds(b), b.heldBytes]).toEqual([true, false, 0]);
});

test('a response that a delivery causes is released by the same call, in order', () => {
  const releaseAll = (): void => queue.release(({ responses }) => responses);
  const { a, b, queue, hold, delivered } = setup((label) => {
    if (label !== 1) return;
    hold(b, 3);
    releaseAll();
  });
  hold(a, 1);
  hold(b, 2);
  releaseAll();
  expect(delivered).toEqual([1, 2, 3]);
  expect(queue.idle).toBe(true);
});
