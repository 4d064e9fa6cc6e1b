import { expect, test } from 'vitest';
import {
  all,
  attempt,
  interrupt,
  pause,
  runTask,
  suspend,
  type Task,
} from '../../../src/base/task.js';
import { ManualTimers } from '../../support/manualTimers.js';

test('operations that call back at once do not grow the stack', () => {
  let sum = 0;
  function* add(): Task {
    for (let n = 0; n < 100_000; n++) sum += yield* suspend<number>((resume) => resume(1));
  }
  runTask(add());
  expect(sum).toBe(100_000);
});

test('concurrent tasks keep their order, and an interruption waits for the others', () => {
  const timers = new ManualTimers();
  const results: unknown[] = [];
  function* after(delayMs: number): Task<number> {
    yield* pause(timers, delayMs);
    return delayMs || interrupt();
  }
  runTask(attempt(all([0, 30].map(after))), (it) => results.push(it));
  runTask(all([20, 10].map(after)), (it) => results.push(it));
  runTask(all([]), (it) => results.push(it));
  timers.advance(30);
  expect(results).toEqual([[], [20, 10], false]);
});

test('an attempt does not hide other errors', () => {
  function* fail(): Task {
    yield* all([]);
    throw new RangeError();
  }
  expect(() => runTask(attempt(fail()))).toThrow(RangeError);
});
