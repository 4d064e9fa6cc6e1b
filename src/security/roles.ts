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

/** The keys that start with one of some prefixes. */
export class KeyScope {
  readonly isEmpty: boolean;
  readonly hasAllKeys: boolean;
  readonly #prefixes: readonly string[];
  /** The encoded prefixes by their first byte, so that a key is compared with few of them. */
  readonly #byFirstByte: Uint8Array[][] = Array.from({ length: 256 }, () => []);

  constructor(prefixes: readonly string[]) {
    this.isEmpty = prefixes.length === 0;
    this.hasAllKeys = prefixes.includes('');
    this.#prefixes = prefixes;
    for (const prefix of new Set(prefixes)) {
      const bytes = new TextEncoder().encode(prefix);
      if (bytes.length > 0) this.#byFirstByte[bytes[0] as number]?.push(bytes);
    }
  }

  /** Whether it has the key from `at` to `end`. */
  includes(bytes: Uint8Array, at: number, end: number): boolean {
    if (this.hasAllKeys) return true;
    if (at >= end) return false;
    const prefixes = this.#byFirstByte[bytes[at] as number] as Uint8Array[];
    for (let n = 0; n < prefixes.length; n++) {
      const prefix = prefixes[n] as Uint8Array;
      const { length } = prefix;
      if (length > end - at) continue;
      let matched = 1;
      while (matched < length && bytes[at + matched] === prefix[matched]) matched++;
      if (matched === length) return true;
    }
    return false;
  }

  /** Whether it has any key that starts with `prefix`. */
  hasKeysUnder(prefix: Uint8Array): boolean {
    const overlaps = (own: Uint8Array): boolean =>
      own.every((byte, at) => at >= prefix.length || byte === prefix[at]);
    return this.hasAllKeys || this.#byFirstByte.flat().some(overlaps);
  }

  intersect(other: KeyScope): KeyScope {
    const within = (inner: readonly string[], outer: readonly string[]): string[] =>
      inner.filter((prefix) => outer.some((shorter) => prefix.startsWith(shorter)));
    const [own, others] = [this.#prefixes, other.#prefixes];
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
