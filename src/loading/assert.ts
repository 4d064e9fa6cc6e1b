/** Like `invariant`, which browsers cannot load. It throws, and so fails only one load or call. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new Error(`invariant violated: ${message}`);
}
