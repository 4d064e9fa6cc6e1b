/** The consistency levels, and their numbers on the wire. */
import { CONSISTENCY_LEVELS, type ConsistencyLevel } from '../base/consistencyLevel.js';
import { LEVEL_DEFAULT, LEVEL_ONE } from './wire.js';

export { CONSISTENCY_LEVELS, type ConsistencyLevel };

/** The `LEVEL_…` constant of a level, or of its absence. */
export function encodeLevel(level: ConsistencyLevel | undefined): number {
  return level === undefined ? LEVEL_DEFAULT : LEVEL_ONE + CONSISTENCY_LEVELS.indexOf(level);
}

/** The level of a request that has passed `applyDefaultLevel`; undefined if it is invalid. */
export function decodeLevel(number: number): ConsistencyLevel | undefined {
  return CONSISTENCY_LEVELS[number === LEVEL_DEFAULT ? 0 : number - LEVEL_ONE];
}

/** Like `decodeLevel(number) === 'one'`. */
export function isLevelOne(number: number): boolean {
  return number <= LEVEL_ONE;
}

export function isConsistencyLevel(name: unknown): name is ConsistencyLevel {
  return CONSISTENCY_LEVELS.includes(name as ConsistencyLevel);
}
