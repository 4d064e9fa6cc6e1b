/** Roles: permissions by command category, database and key prefix. All else is denied. */

import {
  ALL_DATABASES,
  DATABASES,
  databaseOf,
  maskOf,
  nameOf,
  PREFIX_BYTES,
  PREFIX_MARK,
  storedKey,
} from '../base/databases.js';
import { viewOf } from '../protocol/bytes.js';
import { CATEGORIES, type Category } from '../protocol/commands.js';
import { parseEventChannel } from '../protocol/eventChannels.js';

export interface Grant {
  readonly allow: readonly Category[];
  /** Without it, the grant covers all keys. */
  readonly prefixes?: readonly string[] | undefined;
  /** Without it, the grant covers all databases. Channels and strong keys count as database 0. */
  readonly databases?: readonly number[] | undefined;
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
  /** A mask. */
  readonly databases: number;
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

/** A prefix of names in all databases, or in those of a mask. */
export type KeyPrefix = string | readonly [prefix: string, databases: number];

export const partsOf = (prefix: KeyPrefix): Exclude<KeyPrefix, string> =>
  typeof prefix === 'string' ? [prefix, ALL_DATABASES] : prefix;

const keyPrefix = (prefix: string, databases: number): KeyPrefix =>
  databases === ALL_DATABASES ? prefix : [prefix, databases];

export function isKeyPrefix(value: unknown): value is KeyPrefix {
  if (!Array.isArray(value)) return typeof value === 'string';
  return typeof value[0] === 'string' && Number.isInteger(value[1]);
}

/** The keys that start with one of some prefixes. */
export class KeyScope {
  readonly isEmpty: boolean;
  readonly hasAllKeys: boolean;
  /** The mask of the databases of which it has all keys. */
  readonly wholeDatabases: number;
  readonly prefixes: readonly KeyPrefix[];
  /** Indexed by their first byte, so that a key is compared with few of them. */
  readonly #byFirstByte: EncodedPrefix[][] = Array.from({ length: 256 }, () => []);

  constructor(prefixes: readonly KeyPrefix[]) {
    const masks = new Map<string, number>();
    for (const [prefix, databases] of prefixes.map(partsOf))
      masks.set(prefix, databases | (masks.get(prefix) ?? 0));
    this.isEmpty = prefixes.length === 0;
    this.wholeDatabases = masks.get('') ?? 0;
    this.hasAllKeys = this.wholeDatabases === ALL_DATABASES;
    this.prefixes = prefixes;
    for (const [prefix, databases] of masks) {
      const bytes = new TextEncoder().encode(prefix);
      const encoded = { view: viewOf(bytes), length: bytes.length, databases };
      this.#byFirstByte[bytes[0] as number]?.push(encoded);
    }
  }

  hasDatabase(database: number): boolean {
    return ((this.wholeDatabases >> database) & 1) !== 0;
  }

  /** Whether it has the stored key from `at` to `end`. */
  includes(bytes: DataView, at: number, end: number): boolean {
    if (this.hasAllKeys) return true;
    const isMarked = end - at >= PREFIX_BYTES && bytes.getUint8(at) === PREFIX_MARK;
    const database = isMarked ? bytes.getUint8(at + 1) : DATABASES;
    return database < DATABASES
      ? this.includesName(database, bytes, at + PREFIX_BYTES, end)
      : this.includesName(0, bytes, at, end);
  }

  /** Whether it has the key of `database` whose name is from `at` to `end`. */
  includesName(database: number, bytes: DataView, at: number, end: number): boolean {
    if (this.hasDatabase(database)) return true;
    if (at >= end) return false;
    const prefixes = this.#byFirstByte[bytes.getUint8(at)] as EncodedPrefix[];
    for (let n = 0; n < prefixes.length; n++) {
      const { view, length, databases } = prefixes[n] as EncodedPrefix;
      if (((databases >> database) & 1) === 0 || length > end - at) continue;
      if (startsWith(bytes, at, view, length)) return true;
    }
    return false;
  }

  /**
   * Whether it has a channel. That of a keyspace event counts as the event's key, and any other as
   * a key of database 0. Without the `message` that names the key, any key of the database will do.
   */
  includesChannel(channel: Uint8Array, message?: Uint8Array): boolean {
    if (this.hasAllKeys) return true;
    const { database, key = message } = parseEventChannel(channel) ?? { database: 0, key: channel };
    if (key === undefined) return this.hasKeysUnder(storedKey(database, new Uint8Array()));
    return this.includesName(database, viewOf(key), 0, key.length);
  }

  /** Whether it has any key of the database of the stored `prefix` that starts with it. */
  hasKeysUnder(prefix: Uint8Array): boolean {
    const database = databaseOf(prefix);
    const name = nameOf(prefix);
    const overlaps = ({ view, length, databases }: EncodedPrefix): boolean =>
      ((databases >> database) & 1) !== 0 &&
      startsWith(viewOf(name), 0, view, Math.min(length, name.length));
    return this.hasDatabase(database) || this.#byFirstByte.flat().some(overlaps);
  }

  intersect(other: KeyScope): KeyScope {
    const common: KeyPrefix[] = [];
    for (const [own, ownMask] of this.prefixes.map(partsOf)) {
      for (const [theirs, mask] of other.prefixes.map(partsOf)) {
        const [shorter, longer] = own.length < theirs.length ? [own, theirs] : [theirs, own];
        if (longer.startsWith(shorter) && ownMask & mask)
          common.push(keyPrefix(longer, ownMask & mask));
      }
    }
    return new KeyScope(common);
  }
}

/** The keys that the roles `names` together may use in a category. Unknown roles grant nothing. */
export function scopeOf(names: readonly string[], defined: Roles, category: Category): KeyScope {
  const grants = names.flatMap((name) => BUILT_IN_ROLES.get(name) ?? defined.get(name) ?? []);
  return new KeyScope(
    grants
      .filter(({ allow }) => allow.includes(category))
      .flatMap(({ prefixes = [''], databases }) =>
        prefixes.map((prefix) => keyPrefix(prefix, databases ? maskOf(databases) : ALL_DATABASES)),
      ),
  );
}
