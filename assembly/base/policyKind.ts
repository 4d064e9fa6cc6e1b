/** Identifiers of the eviction policies, and the traits that lower layers depend on. */
import { policy } from "./layout";

export const POLICY_FIFO: u32 = 0;
export const POLICY_S3FIFO: u32 = 1;
export const POLICY_LRU: u32 = 2;
export const POLICY_LFU: u32 = 3;
export const POLICY_TINYLFU: u32 = 4;

/** Whether victims are chosen by sampling rather than by segment order. */
@inline
export function usesSampling(): bool {
  return policy == POLICY_LRU || policy == POLICY_LFU || policy == POLICY_TINYLFU;
}

/** Whether the policy state holds a region, and region sizes are counted (`regions.ts`). */
@inline
export function hasRegions(): bool {
  return policy == POLICY_TINYLFU;
}
