/** Zones, weights and sizes of simulated hosts. */
import { seededRandom } from '../../src/base/random.js';

export interface HostProfile {
  readonly zone: string;
  readonly weight: number;
  /** The host's memory, as a multiple of the least that its scenario needs. */
  readonly memoryFactor: number;
}

export const DEFAULT_PROFILE: HostProfile = { zone: '', weight: 1, memoryFactor: 1 };

const ZONES = 'wxyz';
const WEIGHT_MAX = 4;

/**
 * Returns a function that draws the profile of each new host, or undefined for the third of the
 * seeds that have equal hosts. Weight and memory are independent, as they are when an operator gets
 * them wrong. The generator is separate from the world's, so the draws shift no other choice.
 */
export function randomProfiles(seed: number): (() => HostProfile) | undefined {
  const random = seededRandom(seed ^ 0x3c6ef776);
  if (random.below(3) === 0) return undefined;
  const zones = 1 + random.below(ZONES.length);
  return () => ({
    zone: ZONES.charAt(random.below(zones)),
    weight: 1 + random.below(WEIGHT_MAX),
    memoryFactor: 1 + random.below(3) / 2,
  });
}
