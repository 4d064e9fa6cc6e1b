/** The prefixes and keys that one connection watches. */
import { DATABASES, databaseOf } from '../../base/databases.js';

import type { SharedPool } from '../../base/sharedPool.js';
import { COST } from '../../base/workBudget.js';
import { CHANGE_CLEAR, ChangeReader, MAX_WATCHED } from '../../protocol/changes.js';
import { toLatin1 } from '../../protocol/text.js';
import type { KeyScope } from '../../security/roles.js';

const CONNECTION_SHARE = 1 / 4;

/** The approximate memory of an entry. A prefix is kept twice: as a string, and as bytes. */
const bytesOf = ({ length }: Uint8Array, isExact: boolean): number =>
  isExact ? 64 + length : 256 + 2 * length;

/** Most streams read the same block, so it is examined once. */
const hasOnlyDatabaseZero = new WeakMap<Uint8Array, boolean>();

function isInDatabaseZero(changes: Uint8Array): boolean {
  let result = hasOnlyDatabaseZero.get(changes);
  if (result !== undefined) return result;
  result = true;
  for (const change = new ChangeReader(changes); result && change.next(); )
    result = change.database() === 0;
  hasOnlyDatabaseZero.set(changes, result);
  return result;
}

export class WatchFilter {
  #bytes = 0;
  readonly #prefixes = new Map<string, Uint8Array>();
  readonly #keys = new Set<string>();
  /** The number of prefixes and keys in each database. */
  readonly #counts = new Array<number>(DATABASES).fill(0);
  /** Rules out most changes without building their names. */
  readonly #keysByLength = new Map<number, number>();
  readonly #pool: SharedPool;
  readonly #user: string | null;

  constructor(pool: SharedPool, user: string | null) {
    this.#pool = pool;
    this.#user = user;
  }

  /** Idempotent. Returns false if it would exceed a limit. */
  add(key: Uint8Array, isExact: boolean): boolean {
    const name = toLatin1(key);
    const entries = isExact ? this.#keys : this.#prefixes;
    if (entries.has(name)) return true;
    const bytes = bytesOf(key, isExact);
    if (entries.size >= (isExact ? MAX_WATCHED.keys : MAX_WATCHED.prefixes)) return false;
    if (this.#bytes + bytes > CONNECTION_SHARE * this.#pool.capacityBytes) return false;
    if (!this.#pool.hasRoom(this.#user, bytes)) return false;
    if (isExact) this.#keys.add(name);
    else this.#prefixes.set(name, Uint8Array.from(key));
    this.#account(key, isExact, 1);
    return true;
  }

  remove(key: Uint8Array, isExact: boolean): void {
    if (!(isExact ? this.#keys : this.#prefixes).delete(toLatin1(key))) return;
    this.#account(key, isExact, -1);
  }

  /** Returns its memory to the pool. It must not be used afterwards. */
  close(): void {
    this.#pool.add(this.#user, -this.#bytes);
    this.#bytes = 0;
  }

  #account(key: Uint8Array, isExact: boolean, change: 1 | -1): void {
    const bytes = change * bytesOf(key, isExact);
    this.#bytes += bytes;
    this.#pool.add(this.#user, bytes);
    (this.#counts[databaseOf(key)] as number) += change;
    if (!isExact) return;
    const count = (this.#keysByLength.get(key.length) ?? 0) + change;
    if (count === 0) this.#keysByLength.delete(key.length);
    else this.#keysByLength.set(key.length, count);
  }

  /** The most work that `select` takes for changes of this size. */
  costOf(changeBytes: number): number {
    return changeBytes * (this.#prefixes.size + (this.#keys.size > 0 ? 4 : 1)) * 2 * COST.byte;
  }

  /** Returns the changes that match and are in `scope`, in as few parts as possible. */
  select(changes: Uint8Array, scope: KeyScope): Uint8Array[] {
    if (this.#bytes === 0 || scope.isEmpty || changes.length === 0) return [];
    if (scope.hasDatabase(0) && this.#prefixes.has('') && isInDatabaseZero(changes))
      return [changes];
    const parts: Uint8Array[] = [];
    const change = new ChangeReader(changes);
    let from = 0;
    while (change.next()) {
      const { kind, view, at, keyAt, end } = change;
      const isSelected =
        kind === CHANGE_CLEAR
          ? keyAt === end || this.#counts[change.database()] !== 0
          : scope.includes(view, keyAt, end) && this.#matches(change);
      if (isSelected) continue;
      if (at > from) parts.push(changes.subarray(from, at));
      from = end;
    }
    if (from < changes.length) parts.push(changes.subarray(from));
    return parts;
  }

  #matches(change: ChangeReader): boolean {
    for (const prefix of this.#prefixes.values())
      if (change.keyStartsWith(prefix) && change.database() === databaseOf(prefix)) return true;
    return (
      this.#keysByLength.has(change.end - change.keyAt) && this.#keys.has(toLatin1(change.key()))
    );
  }
}
