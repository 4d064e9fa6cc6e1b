/** Computes per-item overhead from memory readings. */

/** A server's item count and memory usage at one moment. */
export interface Reading {
  readonly items: number;
  /** The resident set size of the process. */
  readonly residentBytes: number;
  /** Self-reported bytes used for items and their index. */
  readonly accountedBytes: number;
}

/** Bytes per item beyond its key and value, measured in several ways. */
export interface Overhead {
  /** Growth of the resident set from an empty server to 2N items. */
  readonly resident: number;
  /** Self-reported usage at 2N items. */
  readonly accounted: number;
  /** Growth of the resident set from N to 2N items. */
  readonly residentSlope: number;
  /** Growth of the self-reported usage from N to 2N items. */
  readonly accountedSlope: number;
  /** Total memory per item in a full cache, or null for servers without a memory limit. */
  readonly full: number | null;
}

/** Readings at 0, N and 2N items, and when full. */
export interface Readings {
  readonly empty: Reading;
  readonly half: Reading;
  readonly whole: Reading;
  readonly full?: Reading | undefined;
}

/** Throws if there are no items. */
export function bytesPerItem(bytes: number, items: number): number {
  if (!(items > 0)) throw new Error(`cannot divide ${bytes} bytes among ${items} items`);
  return bytes / items;
}

/** The growth of `field` per item between two readings. */
function growth(from: Reading, to: Reading, field: 'residentBytes' | 'accountedBytes'): number {
  return bytesPerItem(to[field] - from[field], to.items - from.items);
}

/**
 * `payloadBytes` is the size of key plus value. `budgetBytes` is the configured memory, all of
 * which counts once the cache is full.
 */
export function overheadOf(
  readings: Readings,
  payloadBytes: number,
  budgetBytes: number,
): Overhead {
  const { empty, half, whole, full } = readings;
  return {
    resident: growth(empty, whole, 'residentBytes') - payloadBytes,
    accounted: bytesPerItem(whole.accountedBytes, whole.items) - payloadBytes,
    residentSlope: growth(half, whole, 'residentBytes') - payloadBytes,
    accountedSlope: growth(half, whole, 'accountedBytes') - payloadBytes,
    full: full === undefined ? null : bytesPerItem(budgetBytes, full.items) - payloadBytes,
  };
}

/**
 * Chooses N, a multiple of `step`. 2N is at most `itemsMax`, and 2N items take at most `fillShare`
 * of the memory, assuming `overheadBytes` per item.
 */
export function itemsPerFill(
  payloadBytes: number,
  memoryBytes: number,
  limits: { fillShare: number; overheadBytes: number; itemsMax: number; step: number },
): number {
  const fitting = (memoryBytes * limits.fillShare) / (payloadBytes + limits.overheadBytes);
  const half = Math.min(limits.itemsMax, fitting) / 2;
  const items = Math.floor(half / limits.step) * limits.step;
  if (items === 0) throw new Error(`${memoryBytes} bytes is too little memory for this benchmark`);
  return items;
}
