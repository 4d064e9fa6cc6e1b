/** Parses and formats durations such as `250ms`, `10s` and `7d`. */
import { consistsOf, DIGITS, skipCharacters } from './characters.js';
import { InputError } from './errors.js';

export const MS_PER_S = 1000;
export const MINUTE_MS = 60 * MS_PER_S;
export const HOUR_MS = 60 * MINUTE_MS;
export const DAY_MS = 24 * HOUR_MS;

/** Milliseconds per unit. */
const UNITS: Readonly<Record<string, number>> = {
  '': 1,
  ms: 1,
  s: MS_PER_S,
  m: MINUTE_MS,
  min: MINUTE_MS,
  h: HOUR_MS,
  d: DAY_MS,
  w: 7 * DAY_MS,
};

const DECIMAL = `${DIGITS}.`;

/** Parses a duration to milliseconds; a bare number is milliseconds. Throws `InputError`. */
export function parseDuration(text: string | number): number {
  const clean = String(text).trim().toLowerCase();
  const count = clean.slice(0, skipCharacters(clean, DECIMAL));
  const unit = clean.slice(count.length).trimStart();
  const isNumber = count !== '' && !count.startsWith('.') && !count.endsWith('.');
  const durationMs = Math.round(Number(count) * (UNITS[unit] ?? Number.NaN));
  if (isNumber && Number.isSafeInteger(durationMs)) return durationMs;
  throw new InputError(`"${text}" is not a duration: expected a value like 250ms, 10s, 5m, 2h, 7d`);
}

/**
 * Like `parseDuration`, but text other than `0` needs a unit: most other tools read `10` as
 * seconds, so reading it as milliseconds would hide a mistake.
 */
export function parseDurationWithUnit(text: string): number {
  const bare = text.trim();
  if (consistsOf(bare, DECIMAL) && Number(bare) > 0) {
    throw new InputError(`the duration "${bare}" needs a unit, such as ${bare}s or ${bare}ms`);
  }
  return parseDuration(text);
}

const STEPS: readonly (readonly [number, string])[] = [
  [DAY_MS, 'd'],
  [HOUR_MS, 'h'],
  [MINUTE_MS, 'm'],
  [MS_PER_S, 's'],
];

/** Formats in the largest unit that fits, with at most two decimals: `1.5h`, `10s`, `250ms`. */
export function formatDuration(durationMs: number): string {
  for (const [unit, name] of STEPS) {
    if (durationMs >= unit) return `${Number((durationMs / unit).toFixed(2))}${name}`;
  }
  return `${Number(durationMs.toFixed(2))}ms`;
}

/** Like `formatDuration`, but takes a smaller unit if rounding would lose precision: `100m`. */
export function formatDurationExactly(durationMs: number): string {
  const short = formatDuration(durationMs);
  if (parseDuration(short) === durationMs) return short;
  const [unit, name] = STEPS.find(([stepMs]) => durationMs % stepMs === 0) ?? [1, 'ms'];
  return `${durationMs / unit}${name}`;
}
