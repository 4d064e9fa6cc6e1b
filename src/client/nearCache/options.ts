/** The options of a near cache, with their defaults and validation. */
import { checkOptions, optionNames } from '../../protocol/arguments.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import { textBytes } from '../../protocol/text.js';
import { MAX_KEY_BYTES } from '../../protocol/wire.js';

/** The `nearCache` option of `connect`. Numbers must be positive integers. */
export interface NearCacheOptions {
  /** The maximum number of keys, at most 8,388,608. Default: 10,000. */
  readonly maxItems?: number | undefined;
  /** The maximum size of the keys and encoded values, in bytes. Default: 64 MiB. */
  readonly maxBytes?: number | undefined;
  /** How long a value is served before it is read again, in milliseconds. Default: 60,000. */
  readonly maxAgeMs?: number | undefined;
  /** Only keys with this prefix are cached, and the nodes report only those. Default: all keys. */
  readonly prefix?: string | undefined;
}

export type NearCacheSettings = {
  readonly [Name in keyof NearCacheOptions]-?: NonNullable<NearCacheOptions[Name]>;
};

const NAMES = optionNames<NearCacheOptions>({
  maxItems: true,
  maxBytes: true,
  maxAgeMs: true,
  prefix: true,
});
/** A `Map` in V8 has at most 2^24 slots, and deleted keys may occupy half of them. */
const MAX_ITEMS = 2 ** 23;

function checkInteger(name: string, value: number, max = Number.MAX_SAFE_INTEGER): number {
  if (Number.isInteger(value) && value >= 1 && value <= max) return value;
  throw new InvalidArgumentError(`nearCache.${name} must be an integer from 1 to ${max}`);
}

/** Applies defaults and validates. Throws `InvalidArgumentError`. */
export function resolveNearCacheOptions(options: NearCacheOptions): NearCacheSettings {
  if (typeof options !== 'object' || options === null) {
    throw new InvalidArgumentError('nearCache must be an object, such as { maxItems: 10000 }');
  }
  checkOptions(options, NAMES);
  const { maxItems = 10_000, maxBytes = 64 * 2 ** 20, maxAgeMs = 60_000, prefix = '' } = options;
  if (typeof prefix !== 'string' || textBytes(prefix).length > MAX_KEY_BYTES) {
    throw new InvalidArgumentError(
      `nearCache.prefix must be a string of at most ${MAX_KEY_BYTES} bytes`,
    );
  }
  return {
    maxItems: checkInteger('maxItems', maxItems, MAX_ITEMS),
    maxBytes: checkInteger('maxBytes', maxBytes),
    maxAgeMs: checkInteger('maxAgeMs', maxAgeMs),
    prefix,
  };
}
