/**
 * Effort: how much one `execute` may do before the host gets the thread back, which then looks at
 * the clock and lets others in. One unit is about a request with a key; 16 384 take a few
 * milliseconds. It is noted after the work, so that each call gets something done.
 */
export const EFFORT_MAX: u32 = 16384;

let spent: u32 = 0;

/** Begins a call. */
@inline
export function beginEffort(): void {
  spent = 0;
}

/** Notes what was done. */
@inline
export function spend(effort: u32): void {
  spent += effort;
}

/** Whether the rest is for the next call. */
@inline
export function isSpent(): bool {
  return spent >= EFFORT_MAX;
}
