/**
 * Checks a condition that only a bug in Orlop can make false. `message` states what should hold,
 * and must be a constant. The function may return after a violation, so it narrows no types.
 */
export function invariant(condition: boolean, message: string): void {
  if (!condition) throw new Error(`Invariant violated: ${message}`);
}
