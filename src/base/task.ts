/**
 * Tasks: asynchronous sequences written as generators. Unlike a promise, a task continues inside
 * the callback that it waits for. So it runs on the simulator's clock, and can read a response that
 * is valid only during that callback.
 */
import type { Timers } from './timers.js';

type Operation<T> = (resume: (result: T) => void) => void;

/** Another task calls it with `yield*`. */
export type Task<T = void> = Generator<Operation<unknown>, T, unknown>;

/** Ends a task that cannot go on, for example because a peer does not respond. See `attempt`. */
export class TaskInterrupted extends Error {
  override readonly name = 'TaskInterrupted';
}

export function interrupt(): never {
  throw new TaskInterrupted();
}

/** Starts a task. An exception goes to the caller of the callback that has resumed it. */
export function runTask<T>(task: Task<T>, done?: (result: T) => void): void {
  const results: unknown[] = [];
  let isRunning = false;
  // The loop keeps the stack flat if operations call back at once.
  const resume = (result: unknown): void => {
    results.push(result);
    if (isRunning) return;
    isRunning = true;
    while (results.length > 0) {
      const step = task.next(results.pop());
      if (step.done) done?.(step.value);
      else step.value(resume);
    }
    isRunning = false;
  };
  resume(undefined);
}

/** Starts an operation that calls back exactly once, and returns its result. */
export function* suspend<T = void>(operation: Operation<T>): Task<T> {
  return (yield operation) as T;
}

/** Does not wait at all if `delayMs` is 0. */
export function* pause(timers: Timers, delayMs: number): Task {
  if (delayMs > 0) yield* suspend((resume) => timers.after(delayMs, resume));
}

/** Returns false if the task was interrupted. */
export function* attempt(task: Task<unknown>): Task<boolean> {
  try {
    yield* task;
    return true;
  } catch (error) {
    if (error instanceof TaskInterrupted) return false;
    throw error;
  }
}

/** Runs tasks concurrently, and returns their results in order. An interruption waits for all. */
export function* all<T>(tasks: readonly Task<T>[]): Task<T[]> {
  const results = new Array<T>(tasks.length);
  const outcomes: boolean[] = [];
  function* collect(task: Task<T>, index: number): Task {
    results[index] = yield* task;
  }
  yield* suspend((resume) => {
    const onEnd = (isComplete: boolean): void => {
      if (outcomes.push(isComplete) === tasks.length) resume();
    };
    if (tasks.length === 0) resume();
    for (const [index, task] of tasks.entries()) runTask(attempt(collect(task, index)), onEnd);
  });
  return outcomes.includes(false) ? interrupt() : results;
}
