/**
 * Limits the work of one `execute` call, so that the host can refresh its clock and serve other
 * events. One unit is about one keyed request; 16,384 take a few milliseconds. Work is charged
 * after it is done, so every call makes progress.
 */
export const WORK_BUDGET: u32 = 16384;

export let spent: u32 = 0;

@inline
export function resetBudget(units: u32 = 0): void {
  spent = units;
}

@inline
export function chargeBudget(units: u32): void {
  spent += units;
}

@inline
export function isBudgetSpent(): bool {
  return spent >= WORK_BUDGET;
}
