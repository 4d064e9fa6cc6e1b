/** Timer abstraction. Injected wherever code waits, so that tests and the simulator control it. */

/** The maximum delay that `setTimeout` supports. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

export interface Timer {
  /** Cancels the task; a no-op if it has already run or been cancelled. */
  cancel(): void;
  /** Lets the process exit while the task is pending; a no-op in browsers. */
  unref(): Timer;
}

export interface Timers {
  /** Runs `task` once, after at least `delayMs` milliseconds (at most 2^31 - 1). */
  after(delayMs: number, task: () => void): Timer;
  /** Runs `task` every `periodMs` milliseconds (at most 2^31 - 1). */
  every(periodMs: number, task: () => void): Timer;
  /** Runs `task` after the current event-loop iteration has handled I/O. Not cancellable. */
  soon(task: () => void): void;
}

// Saved at import, so that fake timers which an application's tests install later have no effect.
const { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate } = globalThis;

type Handle = ReturnType<typeof setTimeout> | number;

function wrapHandle(handle: Handle, clear: (handle: Handle) => void): Timer {
  const timer: Timer = {
    cancel: () => clear(handle),
    unref: () => {
      // Node's handles are objects with `unref`; browser handles are numbers.
      if (typeof handle === 'object') handle.unref();
      return timer;
    },
  };
  return timer;
}

/** The subset of the browser's `MessageChannel` used here; Node's typings differ. */
interface Channel {
  readonly port1: { onmessage: (() => void) | null };
  readonly port2: { postMessage(message: undefined): void };
}

/**
 * Browsers lack `setImmediate` and clamp nested zero-delay timers to 4 ms. A `MessageChannel`
 * message is delivered on the next event-loop iteration instead.
 */
function soonByMessage(): (task: () => void) => void {
  const { port1, port2 } = new MessageChannel() as unknown as Channel;
  const tasks: (() => void)[] = [];
  port1.onmessage = () => tasks.shift()?.();
  return (task) => {
    tasks.push(task);
    port2.postMessage(undefined);
  };
}

const soon: (task: () => void) => void =
  typeof setImmediate === 'function' ? (task) => setImmediate(task) : soonByMessage();

export const systemTimers: Timers = {
  after: (delayMs, task) => wrapHandle(setTimeout(task, delayMs), clearTimeout),
  every: (periodMs, task) => wrapHandle(setInterval(task, periodMs), clearInterval),
  soon,
};

/** Runs `task` once something else has woken this thread's event loop. Only for Node. */
export function afterNextEvent(task: () => void): void {
  setImmediate(task).unref();
}

/** Resolves after at least `delayMs` milliseconds. */
export function sleep(timers: Timers, delayMs: number): Promise<void> {
  return new Promise((resolve) => {
    timers.after(delayMs, resolve);
  });
}
