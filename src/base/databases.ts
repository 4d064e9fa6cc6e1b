/**
 * The cache has 16 databases. A key's database is a prefix of its *stored key*, which is what
 * requests, the store, the data log and backups hold. Applications see the rest, the key's *name*.
 *
 *   database 0       the name itself; if that starts with FF and a byte below 16, then FF 00 | name
 *   database n > 0   FF | n | name
 *
 * No UTF-8 text starts with FF. Channels and strong keys have no database.
 */

export const DATABASES = 16;
export const DATABASE_NUMBERS: readonly number[] = Array.from({ length: DATABASES }, (_, n) => n);
export const DATABASE_RULE = `an integer from 0 to ${DATABASES - 1}`;
export const PREFIX_BYTES = 2;
export const PREFIX_MARK = 0xff;
/** A mask with one bit for each database. */
export const ALL_DATABASES = 2 ** DATABASES - 1;

export function isDatabase(value: unknown): value is number {
  return Number.isInteger(value) && (value as number) >= 0 && (value as number) < DATABASES;
}

export function maskOf(databases: readonly number[]): number {
  return databases.reduce((mask, database) => mask | (1 << database), 0);
}

/** The databases of a mask, in ascending order. */
export function databasesIn(mask: number): number[] {
  return DATABASE_NUMBERS.filter((database) => isInMask(mask, database));
}

export const DATABASES_RULE = `all, none, or a list such as 0,2, each ${DATABASE_RULE}`;

/** The mask that a text names, or undefined if the text breaks `DATABASES_RULE`. */
export function parseDatabases(text: string): number | undefined {
  const word = text.trim().toLowerCase();
  if (word === 'all') return ALL_DATABASES;
  if (word === 'none') return 0;
  const databases = word.split(',').map((part) => (/^\s*\d+\s*$/.test(part) ? Number(part) : -1));
  return databases.every(isDatabase) ? maskOf(databases) : undefined;
}

export function formatDatabases(mask: number): string {
  return mask === ALL_DATABASES ? 'all' : databasesIn(mask).join() || 'none';
}

export function isInMask(mask: number, database: number): boolean {
  return ((mask >> database) & 1) !== 0;
}

/** The length of the prefix of the stored key `bytes[at, end)`, or 0. */
export function prefixLength(bytes: Uint8Array, at = 0, end = bytes.length): number {
  if (bytes[at] !== PREFIX_MARK || end - at < PREFIX_BYTES) return 0;
  return (bytes[at + 1] as number) < DATABASES ? PREFIX_BYTES : 0;
}

/** The database of the stored key `bytes[at, end)`. */
export function databaseOf(bytes: Uint8Array, at = 0, end = bytes.length): number {
  return prefixLength(bytes, at, end) === 0 ? 0 : (bytes[at + 1] as number);
}

/** The name in a stored key, as a view. */
export function nameOf<Bytes extends Uint8Array>(key: Bytes): Bytes {
  return prefixLength(key) === 0 ? key : (key.subarray(PREFIX_BYTES) as Bytes);
}

/** Whether the name `bytes[at, end)` is stored with a prefix. */
export function needsPrefix(
  database: number,
  bytes: Uint8Array,
  at = 0,
  end = bytes.length,
): boolean {
  return database !== 0 || prefixLength(bytes, at, end) !== 0;
}

/** The stored key for a name. Returns `name` itself if it needs no prefix. */
export function storedKey(database: number, name: Uint8Array): Uint8Array {
  if (!needsPrefix(database, name)) return name;
  const key = new Uint8Array(PREFIX_BYTES + name.length);
  key[0] = PREFIX_MARK;
  key[1] = database;
  key.set(name, PREFIX_BYTES);
  return key;
}

/** The *target* of a clear is its encoding byte: this for all databases, or `clearTarget`. */
export const CLEAR_ALL = 0;
export const CLEAR_TARGETS = DATABASES + 1;

export function clearTarget(database: number): number {
  return database + 1;
}

/** Stands for a clear where a key is needed: empty for all databases, or the database's prefix. */
export function keyOfClear(target: number): Uint8Array {
  return Uint8Array.from(target === CLEAR_ALL ? [] : [PREFIX_MARK, target - 1]);
}

/** By target, the version of the latest clear; 0n if there was none. */
export type ClearVersions = readonly bigint[];

export const NO_CLEARS: ClearVersions = new Array<bigint>(CLEAR_TARGETS).fill(0n);

export const higherVersion = (a: bigint, b: bigint): bigint => (a > b ? a : b);

export function mergeClears(a: ClearVersions, b: ClearVersions): ClearVersions {
  return a.map((version, target) => higherVersion(version, b[target] ?? 0n));
}

/** The items of a database at or below this version are cleared. */
export function clearVersionOf(versions: ClearVersions, database: number): bigint {
  return higherVersion(versions[CLEAR_ALL] ?? 0n, versions[clearTarget(database)] ?? 0n);
}

/** The behaviour of a database above its quota: see `assembly/memory/quota.ts`. */
export const QUOTA_MODES = ['evict', 'noeviction', 'volatile'] as const;
export type QuotaMode = (typeof QUOTA_MODES)[number];

/** Memory that is reserved for a database on each node. */
export interface Quota {
  readonly database: number;
  readonly bytes: number;
  readonly mode: QuotaMode;
}

/** Above this `usedRatio`, the status and the console warn, as does OrlopQuotaAlmostFull. */
export const QUOTA_WARNING_RATIO = 0.8;

export interface QuotaUsage extends Quota {
  /** A write that would raise it above 1 is refused. */
  readonly usedRatio: number;
}

/** The mask of the databases whose quota has one of `modes`. */
export function maskOfModes(quotas: readonly Quota[], ...modes: QuotaMode[]): number {
  return maskOf(quotas.filter(({ mode }) => modes.includes(mode)).map(({ database }) => database));
}
