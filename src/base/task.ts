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

/** Starts a task now, and returns one that waits for its result. That need not be run. */
export function fork<T>(task: Task<T>): Task<T> {
  let result: T;
  let isComplete: boolean | undefined;
  let onEnd: (() => void) | undefined;
  function* run(): Task {
    result = yield* task;
  }
  function* join(): Task<T> {
    if (isComplete === undefined)
      yield* suspend((resume) => {
        onEnd = resume;
      });
    return isComplete ? result : interrupt();
  }
  runTask(attempt(run()), (outcome) => {
    isComplete = outcome;
    onEnd?.();
  });
  return join();
}

/** Runs tasks concurrently, and returns their results in order. An interruption waits for all. */
export function* all<T>(tasks: readonly Task<T>[]): Task<T[]> {
  const results: T[] = [];
  function* collect(task: Task<T>): Task {
    results.push(yield* task);
  }
  for (const task of tasks.map(fork)) yield* attempt(collect(task));
  return results.length === tasks.length ? results : interrupt();
}
