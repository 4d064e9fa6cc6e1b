/** Two ways to stop a synchronous call at an arbitrary point, while its thread lives on. */
import { createContext, Script } from 'node:vm';

/** About the size of a frame of `descend`. */
const FRAME_WORDS = 12;

const context = createContext({});
const script = new Script('for (;;) work()');

/** Repeats `work` until `node:vm` terminates it, which runs no `catch` and no `finally`. */
export function repeatUntilTimeout(timeoutMs: number, work: () => void): void {
  context.work = work;
  try {
    script.runInContext(context, { timeout: timeoutMs });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error;
  }
}

/**
 * Runs `work` with about `words` words of the stack left, and returns what it has thrown. Compiling
 * a function takes thousands of words, so `work` should have run before.
 */
export function runNearStackLimit(words: number, work: () => void): unknown {
  // Arguments take a word each, which gives finer steps than frames do.
  const padding = new Array(FRAME_WORDS - (words % FRAME_WORDS)).fill(0);
  let framesLeft = Math.floor(words / FRAME_WORDS);
  let thrown: unknown;
  const descend = (): void => {
    try {
      descend();
    } catch {
      // This is the deepest frame.
    }
    if (framesLeft-- !== 0) return;
    try {
      Reflect.apply(work, undefined, padding);
    } catch (error) {
      thrown = error;
    }
  };
  descend();
  return thrown;
}
