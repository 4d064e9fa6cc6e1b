/** Parses and formats byte sizes such as `64kb` and `1.5gb`. */
import { InputError } from './errors.js';

export const KIB = 1024;
export const MIB = 1024 * KIB;
export const GIB = 1024 * MIB;

/** By exponent. `kb`, `mb` and `gb` are powers of 1024 as in Redis; so are all others. */
const PREFIXES = ['', 'k', 'm', 'g', 't'];

const SIZE = /^(\d+(?:\.\d+)?)\s*(?:([kmgt])i?)?b?$/;

/** Parses a size to bytes; a bare number is bytes. Throws `InputError`. */
export function parseSize(text: string | number): number {
  const [, count, prefix = ''] = SIZE.exec(String(text).trim().toLowerCase()) ?? [];
  const bytes = Math.floor(Number(count) * KIB ** PREFIXES.indexOf(prefix));
  if (Number.isSafeInteger(bytes)) return bytes;
  throw new InputError(
    `"${text}" is not a size: expected bytes or a value like 64kb, 512mb, 1.5gb`,
  );
}

/** Formats in the largest unit that fits, with at most two decimals: `1.5gb`, `512mb`, `900b`. */
export function formatSize(bytes: number): string {
  const power = PREFIXES.findLastIndex((_, at) => bytes >= KIB ** at);
  if (power <= 0) return `${bytes}b`;
  return `${Number((bytes / KIB ** power).toFixed(2))}${PREFIXES[power]}b`;
}

/** Like `formatSize`, but takes a smaller unit if rounding would lose precision: `1500mb`. */
export function formatSizeExactly(bytes: number): string {
  const short = formatSize(bytes);
  if (parseSize(short) === bytes) return short;
  const power = PREFIXES.findLastIndex((_, at) => bytes % KIB ** at === 0);
  return `${bytes / KIB ** power}${PREFIXES[power] ?? ''}b`;
}
