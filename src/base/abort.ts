/** Reacts to an `AbortSignal`. */
import { withResolvers } from './promises.js';

/** A signal gets one listener for all of its tasks, because Node warns of more than ten. */
const tasksBySignal = new WeakMap<AbortSignal, Set<() => void>>();

function tasksOf(signal: AbortSignal): Set<() => void> {
  const known = tasksBySignal.get(signal);
  if (known !== undefined) return known;
  const tasks = new Set<() => void>();
  tasksBySignal.set(signal, tasks);
  return tasks;
}

function runTasks(this: AbortSignal): void {
  for (const task of tasksOf(this)) task();
}

/** Runs `task` when `signal` aborts, which it must not have yet. Returns a function to cancel. */
export function onAbort(signal: AbortSignal, task: () => void): () => void {
  const tasks = tasksOf(signal);
  if (tasks.size === 0) signal.addEventListener('abort', runTasks);
  tasks.add(task);
  return () => {
    // A signal of `AbortSignal.any` or `timeout` is not collected while it has a listener.
    if (tasks.delete(task) && tasks.size === 0) signal.removeEventListener('abort', runTasks);
  };
}

/** Settles like `result`, or rejects with the signal's reason as soon as that aborts. */
export function untilAborted<T>(result: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return result;
  const { promise, resolve, reject } = withResolvers<T>();
  const abort = (): void => reject(signal.reason);
  const stop = signal.aborted ? abort() : onAbort(signal, abort);
  void result.then(resolve, reject).then(() => stop?.());
  return promise;
}
