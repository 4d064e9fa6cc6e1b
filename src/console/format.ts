/** Formats figures for display. A missing figure is a dash. */

type Figure = number | null | undefined;

const MISSING = '–';
const LOCALE = 'en-US';
const INTEGER = new Intl.NumberFormat(LOCALE, { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat(LOCALE, { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat(LOCALE, { notation: 'compact', maximumSignificantDigits: 3 });
const TIME = new Intl.DateTimeFormat(LOCALE, { timeStyle: 'medium', hourCycle: 'h23' });
const DATE = new Intl.DateTimeFormat(LOCALE, { month: 'short', day: 'numeric' });

function orMissing(format: (value: number) => string): (value: Figure) => string {
  return (value) => (typeof value === 'number' ? format(value) : MISSING);
}

function scaled(value: number, step: number, units: readonly string[]): string {
  let unit = 0;
  while (value / step ** unit >= 1000 && unit < units.length - 1) unit++;
  return `${SHORT.format(value / step ** unit)} ${units[unit]}`;
}

/** A larger number has been rounded in JSON, so its digits would be wrong. */
export const formatCount = orMissing((value) =>
  value > Number.MAX_SAFE_INTEGER ? `≈ ${value.toExponential(2)}` : INTEGER.format(value),
);
export const formatCompact = orMissing((value) => COMPACT.format(value));
export const formatRate = orMissing((value) => `${COMPACT.format(value)}/s`);
export const formatPercent = orMissing((value) => `${SHORT.format(value)}%`);
export const formatBytes = orMissing((n) => scaled(n, 1024, ['B', 'KiB', 'MiB', 'GiB', 'TiB']));
export const formatMicroseconds = orMissing((value) => scaled(value, 1000, ['µs', 'ms', 's']));
export const formatMilliseconds = orMissing((value) => scaled(value, 1000, ['ms', 's']));
export const formatTime = (timeMs: number): string => TIME.format(timeMs);
export const formatDateTime = (ms: number): string => `${DATE.format(ms)}, ${TIME.format(ms)}`;

/** The two largest units of a number of milliseconds, such as `3h 20m`. */
export const formatDuration = orMissing((durationMs) => {
  const seconds = Math.floor(durationMs / 1000);
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(seconds / 3600);
  if (hours >= 24) return `${Math.floor(hours / 24)}d ${hours % 24}h`;
  if (hours > 0) return `${hours}h ${minutes % 60}m`;
  return minutes > 0 ? `${minutes}m ${seconds % 60}s` : `${seconds}s`;
});

/** An estimate has two digits, because more would claim a precision that it lacks. */
export const estimated = (format: (value: number) => string): ((value: Figure) => string) =>
  orMissing((value) => `≈ ${format(Number(value.toPrecision(2)))}`);

export function plural(count: number, noun: string): string {
  return `${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;
}

/** Shortens untrusted text, and escapes the characters that are invisible or reorder it. */
export function printable(text: string, maxLength = 200): string {
  const escaped = text
    .slice(0, maxLength)
    .replace(/[\p{C}\p{Zl}\p{Zp}\p{DI}]/gu, (char) => `\\u{${char.codePointAt(0)?.toString(16)}}`);
  return text.length > maxLength ? `${escaped}…` : escaped;
}
