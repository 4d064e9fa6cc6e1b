import { ignore } from './ignore.js';

let resolve: (result: never) => void = ignore;
let reject: (error: unknown) => void = ignore;

function capture(onResult: typeof resolve, onError: typeof reject): void {
  resolve = onResult;
  reject = onError;
}

interface Resolvers<T> {
  readonly promise: Promise<T>;
  readonly resolve: (result: T) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * `Promise.withResolvers`, which Node 20 lacks. All promises share one executor, because V8 is slow
 * to call a closure that it has just created.
 */
export function withResolvers<T>(): Resolvers<T> {
  const promise = new Promise<T>(capture);
  const resolvers = { promise, resolve: resolve as (result: T) => void, reject };
  // They would keep the promise's result alive.
  resolve = reject = ignore;
  return resolvers;
}

/** `Promise.try`, without the extra ticks that it and an async function take to adopt a promise. */
export function rejectOnThrow<T>(start: () => Promise<T>): Promise<T> {
  try {
    return start();
  } catch (error) {
    return Promise.reject(error);
  }
}
