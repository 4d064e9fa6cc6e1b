/**
 * A reusable thread barrier. The first word of `barrier` counts arrivals over all runs; this blocks
 * until the count reaches `startsAt`.
 */
export function awaitBarrier(barrier: Int32Array, startsAt: number): void {
  Atomics.add(barrier, 0, 1);
  Atomics.notify(barrier, 0);
  for (;;) {
    const arrived = Atomics.load(barrier, 0);
    if (arrived >= startsAt) return;
    Atomics.wait(barrier, 0, arrived);
  }
}
