/** Parses and formats byte sizes such as `64kb` and `1.5gb`. */
import { InputError } from './errors.js';

export const KIB = 1024;
export const MIB = 1024 * KIB;
export const GIB = 1024 * MIB;

/** Bytes per unit. `kb`, `mb` and `gb` are powers of 1024 as in Redis; so are all others. */
const UNITS: Readonly<Record<string, number>> = {
  '': 1,
  b: 1,
  k: KIB,
  kb: KIB,
  ki: KIB,
  kib: KIB,
  m: MIB,
  mb: MIB,
  mi: MIB,
  mib: MIB,
  g: GIB,
  gb: GIB,
  gi: GIB,
  gib: GIB,
  t: KIB ** 4,
  tb: KIB ** 4,
  ti: KIB ** 4,
  tib: KIB ** 4,
};

const SIZE = /^(\d+(?:\.\d+)?)\s*([a-z]*)$/;

function throwInvalid(text: string | number): never {
  throw new InputError(
    `"${text}" is not a size: expected bytes or a value like 64kb, 512mb, 1.5gb`,
  );
}

/** Parses a size to bytes; a bare number is bytes. Throws `InputError`. */
export function parseSize(text: string | number): number {
  const match = SIZE.exec(String(text).trim().toLowerCase());
  const unit = UNITS[match?.[2] ?? ''];
  if (match === null || unit === undefined) throwInvalid(text);
  const bytes = Math.floor(Number(match[1]) * unit);
  if (!Number.isSafeInteger(bytes)) throwInvalid(text);
  return bytes;
}

const STEPS: readonly (readonly [number, string])[] = [
  [KIB ** 4, 'tb'],
  [GIB, 'gb'],
  [MIB, 'mb'],
  [KIB, 'kb'],
];

/** Formats in the largest unit that fits, with at most two decimals: `1.5gb`, `512mb`, `900b`. */
export function formatSize(bytes: number): string {
  for (const [unit, name] of STEPS) {
    if (bytes >= unit) return `${Number((bytes / unit).toFixed(2))}${name}`;
  }
  return `${bytes}b`;
}

/** Like `formatSize`, but falls back to bytes if rounding would lose precision. */
export function formatSizeExactly(bytes: number): string {
  const short = formatSize(bytes);
  return parseSize(short) === bytes ? short : `${bytes}b`;
}
