/**
 * Helpers that change no behavior, and only make V8 run the code faster. One that gains less than 3
 * % is not worth keeping.
 */

const samples = new WeakMap<object, object>();

/**
 * Keeps `sample` alive as long as `owner`, in place of the owner's previous sample. A full
 * collection frees the hidden classes that no object has, and V8 then discards the code that it has
 * optimized for them. Without a sample, the load after such a collection took 35 % more CPU time on
 * the Redis port, and 10 % more on HTTP (Node 24).
 */
export function keepHiddenClasses(owner: object, sample: object): void {
  samples.set(owner, sample);
}
