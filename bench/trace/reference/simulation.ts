/** The interface of the reference simulations. */

/** A cache of equally sized objects. A miss inserts the key. */
export interface Simulation {
  /** Returns true on a hit. */
  request(key: number): boolean;
}

export function countMisses(simulation: Simulation, keys: Uint32Array): number {
  let misses = 0;
  for (let i = 0; i < keys.length; i++) if (!simulation.request(keys[i] as number)) misses++;
  return misses;
}
