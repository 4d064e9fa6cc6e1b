/**
 * Allocation fault injection: a test chooses which upcoming allocation fails. Active in the debug
 * build only; the release build compiles it out.
 */
import { H_ALLOCATIONS, H_FAULT_COUNTDOWN } from "./layout";

@inline
export function shouldInjectFault(): bool {
  return ASC_NO_ASSERT ? false : countDownToFault();
}

function countDownToFault(): bool {
  atomic.add<u32>(H_ALLOCATIONS, 1);
  const remaining = atomic.load<u32>(H_FAULT_COUNTDOWN);
  if (remaining == 0) return false;
  atomic.store<u32>(H_FAULT_COUNTDOWN, remaining - 1);
  return remaining == 1;
}
