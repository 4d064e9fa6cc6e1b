/**
 * Runtime validation of API arguments. Without it, plain JavaScript mistakes would be silently
 * misread: `set(key, value, 5000)` would store without a TTL, `clear({ prefix })` would delete
 * everything, and `getMany('abc')` would read three keys. Each throws `InvalidArgumentError`.
 */
import type { Expiry } from './apiTypes.js';
import { InvalidArgumentError } from './errors.js';

/** The option names of `T` plus `extra`. The record type makes the compiler check completeness. */
export function optionNames<T>(
  names: Readonly<Record<keyof T, true>>,
  extra: readonly string[] = [],
): ReadonlySet<string> {
  return new Set([...Object.keys(names), ...extra]);
}

/** Throws unless `options` is undefined or an object whose keys are all in `names`. */
export function checkOptions(options: object | undefined, names: ReadonlySet<string>): void {
  if (options === undefined) return;
  if (typeof options !== 'object' || options === null) {
    throw new InvalidArgumentError("options must be an object, such as { ttl: '10m' }");
  }
  for (const name in options) {
    if (names.has(name)) continue;
    throw new InvalidArgumentError(
      `unknown option "${name}"; expected one of: ${[...names].join(', ')}`,
    );
  }
}

/** Copies keys or entries into an array. Rejects strings and non-iterables. */
export function toArray<T>(items: Iterable<T>): T[] {
  if (typeof items === 'object' && items !== null && Symbol.iterator in items) return [...items];
  throw new InvalidArgumentError(
    'expected an array or another iterable of keys or of [key, value] pairs',
  );
}

/** Returns the `signal` of a call's options. Throws its reason if it has aborted already. */
export function signalOf(
  options: { readonly signal?: AbortSignal | undefined } | undefined,
): AbortSignal | undefined {
  const signal = options?.signal;
  if (signal === undefined) return undefined;
  if (typeof signal?.addEventListener !== 'function')
    throw new InvalidArgumentError('signal must be an AbortSignal, such as controller.signal');
  if (signal.aborted) throw signal.reason;
  return signal;
}

export type WriteExpiry = Expiry & { readonly keepTtl?: boolean | undefined };

/** Adds the `ttl` of `defaults` to the options of a write, unless they decide its expiry. */
export function withDefaultTtl<O extends WriteExpiry>(
  options: O | undefined,
  defaults: Pick<Expiry, 'ttl'>,
): O | undefined {
  if (defaults.ttl === undefined) return options;
  if (options === undefined) return defaults as O;
  if (typeof options !== 'object' || options === null) return options;
  const isSet = options.ttl !== undefined || options.expiresAt !== undefined || options.keepTtl;
  return isSet ? options : { ...options, ttl: defaults.ttl };
}
