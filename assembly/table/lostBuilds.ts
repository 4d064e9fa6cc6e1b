/**
 * The keys that have lost the draft of their tree (`commands/stepwiseBuild.ts`), as 64 bits that
 * their hashes select. A collision only lets another key's tree be built at once.
 */
import { H_LOST_BUILDS } from "../base/layout";

@inline
function bitOf(hash: u64): u64 {
  return u64(1) << (hash & 63);
}

export function noteLostBuild(hash: u64): void {
  atomic.or<u64>(H_LOST_BUILDS, bitOf(hash));
}

export function hasLostBuild(hash: u64): bool {
  return (atomic.load<u64>(H_LOST_BUILDS) & bitOf(hash)) != 0;
}

export function forgetLostBuild(hash: u64): void {
  atomic.and<u64>(H_LOST_BUILDS, ~bitOf(hash));
}
