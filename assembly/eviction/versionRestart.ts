/**
 * Lets versions follow the clock again after it has been set back, as the fake clock of a test is.
 * An item stores its expiry relative to its version, which is exact only if the two are close.
 */
import { CLEAR_TARGETS } from "../base/database";
import {
  FLOORS, H_CLEAR_COUNT, H_CLEAR_VERSION, H_CLEAR_VERSIONS, H_SWEPT_CLEARS, L_VERSION_MAX, floorsAt,
  laneBlock, lanes,
} from "../base/layout";
import { hasUnsweptClear } from "./sweep";

/**
 * Forgets the versions of all clears and removed items. Only for an arena without a log, peers or
 * other threads. Returns false, having done nothing, while a cleared item could still come back.
 */
export function restartVersions(): bool {
  if (hasUnsweptClear()) return false;
  memory.fill(floorsAt, 0, FLOORS << 3);
  memory.fill(H_CLEAR_VERSIONS, 0, CLEAR_TARGETS << 3);
  store<u64>(H_CLEAR_VERSION, 0);
  store<u64>(H_SWEPT_CLEARS, load<u32>(H_CLEAR_COUNT));
  for (let n: u32 = 0; n < lanes; n++) store<u64>(laneBlock(n), 0, L_VERSION_MAX);
  return true;
}
