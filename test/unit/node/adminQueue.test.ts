import { expect, test } from 'vitest';
import { systemTimers } from '../../../src/base/timers.js';
import { AdminQueue, MAX_WAITING, TURN_MS } from '../../../src/node/adminQueue.js';
import { STATUS } from '../../../src/protocol/status.js';

function createQueue() {
  const time = { ms: 0 };
  const clock = { nowMs: () => time.ms, monotonicMs: () => time.ms };
  return { time, queue: new AdminQueue({ clock, timers: systemTimers }) };
}

test('operations start in order, and leave each turn of the event loop to other work', async () => {
  const { time, queue } = createQueue();
  const turns: number[][] = [];
  const countTurn = (): void => {
    if (turns.flat().length === 5) return;
    turns.push([]);
    systemTimers.soon(countTurn);
  };
  systemTimers.soon(countTurn);
  const operations = [0, 1, 2, 3, 4].map(async (n) => {
    await queue.admit();
    // Most operations first await a module that is loaded already.
    await Promise.resolve();
    time.ms += TURN_MS / 2;
    turns.at(-1)?.push(n);
  });
  await Promise.all(operations);
  expect(turns).toEqual([[0], [1, 2], [3, 4]]);
});

test('an operation is refused while too many wait, and accepted afterwards', async () => {
  const { queue } = createQueue();
  const waiting = Array.from({ length: MAX_WAITING }, () => queue.admit());
  await expect(queue.admit()).rejects.toMatchObject({ status: STATUS.BUSY });
  await Promise.all(waiting);
  await queue.admit();
});
