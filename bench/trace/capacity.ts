/** Parses the `--capacity` option. */
import { InputError } from '../../src/base/errors.js';

/** A number of items, or a fraction of the distinct keys in a trace. */
export type Capacity =
  | { readonly kind: 'items'; readonly items: number }
  | { readonly kind: 'share'; readonly share: number };

const ITEMS_MAX = 2 ** 31 - 1;

/** Parses `1000` or `10%`. Throws `InputError`. */
export function parseCapacity(text: string): Capacity {
  const percent = /^(\d+(?:\.\d+)?)%$/.exec(text);
  if (percent === null) return { kind: 'items', items: parseItemCount(text) };
  const share = Number(percent[1]) / 100;
  if (share > 0 && share <= 1) return { kind: 'share', share };
  throw new InputError(`capacity ${text} must be above 0% and at most 100%`);
}

function parseItemCount(text: string): number {
  const items = /^\d{1,10}$/.test(text) ? Number(text) : Number.NaN;
  if (items >= 1 && items <= ITEMS_MAX) return items;
  throw new InputError(
    `capacity must be an item count from 1 to ${ITEMS_MAX} or a percentage, not "${text}"`,
  );
}

/** The capacity in items for a trace with `keyCount` distinct keys. At least 1. */
export function itemsFor(capacity: Capacity, keyCount: number): number {
  if (capacity.kind === 'items') return capacity.items;
  return Math.max(1, Math.floor(keyCount * capacity.share + EPSILON));
}

/** Compensates for rounding: a fraction such as 0.29 is not exact in binary. */
const EPSILON = 1e-6;
