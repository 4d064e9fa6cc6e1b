/** Roles: permissions by command category and key prefix. Whatever no role grants is denied. */
import { CATEGORIES, type Category } from '../protocol/commands.js';

export interface Grant {
  readonly allow: readonly Category[];
  /** Without it, the grant covers all keys. */
  readonly prefixes?: readonly string[] | undefined;
}

export type Roles = ReadonlyMap<string, readonly Grant[]>;

export const BUILT_IN_ROLES: Roles = new Map<string, Grant[]>([
  ['reader', [{ allow: ['read'] }]],
  ['writer', [{ allow: ['read', 'write'] }]],
  ['monitor', [{ allow: ['monitor'] }]],
  ['admin', [{ allow: CATEGORIES }]],
]);

/** The names of the built-in roles and of those that are `defined`. */
export function roleNames(defined: Roles | undefined): string[] {
  return [...BUILT_IN_ROLES.keys(), ...(defined?.keys() ?? [])];
}

interface EncodedPrefix {
  readonly view: DataView;
  readonly length: number;
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Compares four bytes at a time, because every request of a restricted client comes here. */
const startsWith = (bytes: DataView, at: number, prefix: DataView, length: number): boolean => {
  let n = 0;
  for (; n + 4 <= length; n += 4) {
    if (bytes.getInt32(at + n, true) !== prefix.getInt32(n, true)) return false;
  }
  for (; n < length; n++) if (bytes.getUint8(at + n) !== prefix.getUint8(n)) return false;
  return true;
};

/** The keys that start with one of some prefixes. */
export class KeyScope {
  readonly isEmpty: boolean;
  readonly hasAllKeys: boolean;
  readonly prefixes: readonly string[];
  /** Indexed by their first byte, so that a key is compared with few of them. */
  readonly #byFirstByte: EncodedPrefix[][] = Array.from({ length: 256 }, () => []);

  constructor(prefixes: readonly string[]) {
    this.isEmpty = prefixes.length === 0;
    this.hasAllKeys = prefixes.includes('');
    this.prefixes = prefixes;
    for (const prefix of this.hasAllKeys ? [] : new Set(prefixes)) {
      const bytes = new TextEncoder().encode(prefix);
      this.#byFirstByte[bytes[0] as number]?.push({ view: viewOf(bytes), length: bytes.length });
    }
  }

  /** Whether it has the key from `at` to `end`. */
  includes(bytes: DataView, at: number, end: number): boolean {
    if (this.hasAllKeys) return true;
    if (at >= end) return false;
    const prefixes = this.#byFirstByte[bytes.getUint8(at)] as EncodedPrefix[];
    for (let n = 0; n < prefixes.length; n++) {
      const { view, length } = prefixes[n] as EncodedPrefix;
      if (length <= end - at && startsWith(bytes, at, view, length)) return true;
    }
    return false;
  }

  /** Whether it has any key that starts with `prefix`. */
  hasKeysUnder(prefix: Uint8Array): boolean {
    const overlaps = ({ view, length }: EncodedPrefix): boolean =>
      startsWith(viewOf(prefix), 0, view, Math.min(length, prefix.length));
    return this.hasAllKeys || this.#byFirstByte.flat().some(overlaps);
  }

  intersect(other: KeyScope): KeyScope {
    const within = (inner: readonly string[], outer: readonly string[]): string[] =>
      inner.filter((prefix) => outer.some((shorter) => prefix.startsWith(shorter)));
    const [own, others] = [this.prefixes, other.prefixes];
    return new KeyScope([...within(own, others), ...within(others, own)]);
  }
}

/** The keys that the roles `names` together may use in a category. Unknown roles grant nothing. */
export function scopeOf(names: readonly string[], defined: Roles, category: Category): KeyScope {
  const grants = names.flatMap((name) => BUILT_IN_ROLES.get(name) ?? defined.get(name) ?? []);
  return new KeyScope(
    grants.flatMap(({ allow, prefixes = [''] }) => (allow.includes(category) ? prefixes : [])),
  );
}
