/**
 * Divides a store's memory into arenas. A WebAssembly memory holds at most 4 GiB minus one page,
 * including lane buffers, so larger stores need several. Arenas are equal in size because slots
 * spread evenly over them, and as few as possible because each costs one core call per tick.
 */
import { InputError } from '../base/errors.js';
import { formatSize, MIB } from '../base/sizes.js';
import { ARENAS_MAX } from '../config/config.js';
import { checkInteger, type GeometryOptions, maxStoreBytes } from './geometry.js';

/** Sizes for the whole store. `arenas` of 0 or undefined selects the minimum. */
export interface SizingOptions extends GeometryOptions {
  readonly arenas?: number | undefined;
  readonly maxItems?: number | undefined;
}

/** One arena's share of a store. */
export interface ArenaShare {
  readonly memoryBytes: number;
  readonly maxItems: number | undefined;
}

function countArenas(options: SizingOptions): number {
  const arenaBytes = maxStoreBytes(options);
  const minArenas = Math.max(1, Math.ceil(options.memoryBytes / arenaBytes));
  if (minArenas > ARENAS_MAX) {
    throw new InputError(
      `memory ${formatSize(options.memoryBytes)} does not fit in ${ARENAS_MAX} arenas: at most ` +
        `${Math.floor((ARENAS_MAX * arenaBytes) / MIB)}mb is available with ${options.lanes} lanes`,
    );
  }
  if (options.arenas === undefined || options.arenas === 0) return minArenas;
  checkInteger('arenas', options.arenas, 1, ARENAS_MAX);
  if (options.arenas >= minArenas) return options.arenas;
  throw new InputError(
    `memory ${formatSize(options.memoryBytes)} needs at least ${minArenas} arenas, got ` +
      `${options.arenas}: each holds at most ${Math.floor(arenaBytes / MIB)}mb of items`,
  );
}

/** Returns each arena's share. Throws `InputError` if the store cannot be divided as requested. */
export function sizeArenas(options: SizingOptions): ArenaShare[] {
  const arenas = countArenas(options);
  const memoryBytes = Math.floor(options.memoryBytes / arenas);
  const { maxItems } = options;
  if (arenas === 1) return [{ memoryBytes, maxItems }];
  if (maxItems !== undefined && maxItems < arenas) {
    throw new InputError(`maxItems must be at least the number of arenas, got ${maxItems}`);
  }
  // The item limits of all arenas sum to `maxItems`.
  return Array.from({ length: arenas }, (_, index) => ({
    memoryBytes,
    maxItems:
      maxItems === undefined
        ? undefined
        : Math.floor(maxItems / arenas) + (index < maxItems % arenas ? 1 : 0),
  }));
}
