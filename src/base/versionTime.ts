/** Item versions are hybrid logical clock timestamps: Unix milliseconds above a counter. */

/** Width of the counter. A test checks that it matches the core. */
export const VERSION_COUNTER_BITS = 22;
const BITS = BigInt(VERSION_COUNTER_BITS);

/** The time component of a version, in Unix milliseconds. */
export function versionTimeMs(version: bigint): number {
  return Number(version >> BITS);
}

/** The lowest version with the time component `ms`. */
export function firstVersionAt(ms: number): bigint {
  return BigInt(ms) << BITS;
}
