/** Parses numeric arguments. Errors are `InputError`s that refer to the argument by `label`. */
import { parseDurationWithUnit } from '../base/durations.js';
import { InputError } from '../base/errors.js';

export function parseInteger(text: string, label: string): bigint {
  if (/^[+-]?\d{1,30}$/.test(text)) return BigInt(text.replace('+', ''));
  throw new InputError(`${label} must be an integer, got "${text}"`);
}

/** Parses an integer from 1 to `max`. */
export function parseCount(text: string, label: string, max: number): number {
  const count = parseInteger(text, label);
  if (count >= 1n && count <= BigInt(max)) return Number(count);
  throw new InputError(`${label} must be from 1 to ${max}, got ${text}`);
}

/** Parses the `--count` flag, which ends a listing early; Infinity without it. */
export function parseCountFlag(text: string | undefined): number {
  if (text === undefined) return Number.POSITIVE_INFINITY;
  return parseCount(text, '--count', Number.MAX_SAFE_INTEGER);
}

/** Parses the `--ttl` flag to milliseconds, or Infinity for `never`. */
export function parseTtlFlag(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  return text === 'never' ? Number.POSITIVE_INFINITY : parseDurationWithUnit(text);
}

export function parseVersion(text: string | undefined): bigint | undefined {
  return text === undefined ? undefined : parseInteger(text, 'a version');
}
