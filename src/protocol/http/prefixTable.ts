/**
 * Groups reads by key prefix, without being told how keys are named. A prefix ends before the first
 * part of a name that looks like an id, so `shop:product:1042:price` counts for `shop:product:`.
 * Ids that are words show by their number: many prefixes with one parent are merged into it.
 */
import type { Diagnostics } from './diagnostics.js';

type Counted = Diagnostics['prefixes']['prefixes'][number];
export type MissCause = keyof Counted['causes'];

export interface PrefixRow extends Pick<Counted, 'prefix' | 'database'> {
  reads: number;
  misses: number;
  readonly causes: Record<MissCause, number>;
}

const MAX_PARTS = 4;
const MAX_CHILDREN = 16;
/** A table is reduced to the lower number of rows when it reaches the higher one. */
const ROWS = { kept: 100, max: 400 };
const OTHER_SEPARATOR = /[/|#._-]/;
const ID = /\d.*\d.*\d/s;

/** Empty for a name without a separator. */
export function prefixOf(name: string): string {
  const separator = name.includes(':') ? ':' : OTHER_SEPARATOR.exec(name)?.[0];
  let end = 0;
  for (let parts = 0; separator !== undefined && parts < MAX_PARTS; parts++) {
    const next = name.indexOf(separator, end) + 1;
    if (next === 0 || (parts > 0 && ID.test(name.slice(end, next)))) break;
    end = next;
  }
  return name.slice(0, end);
}

const partsOf = (prefix: string): number => prefix.split(prefix.slice(-1)).length - 1;
const parentOf = (prefix: string): string =>
  prefix.slice(0, prefix.slice(0, -1).lastIndexOf(prefix.slice(-1)) + 1);
const idOf = (database: number, prefix: string): string => `${database} ${prefix}`;

export class PrefixTable {
  readonly #rows = new Map<string, PrefixRow>();

  /** The row is valid until the next call. */
  rowOf(database: number, prefix: string): PrefixRow {
    if (this.#rows.size >= ROWS.max) this.#reduce();
    return this.#rowOf(database, prefix);
  }

  add(rows: readonly Counted[]): void {
    for (const row of rows) addTo(this.rowOf(row.database, row.prefix), row);
  }

  rows(): PrefixRow[] {
    this.#reduce();
    return [...this.#rows.values()];
  }

  #rowOf(database: number, prefix: string): PrefixRow {
    const known = this.#rows.get(idOf(database, prefix));
    if (known !== undefined) return known;
    const causes = { never_stored: 0, expired: 0, evicted: 0, deleted: 0 };
    const row = { prefix, database, reads: 0, misses: 0, causes };
    this.#rows.set(idOf(database, prefix), row);
    return row;
  }

  #reduce(): void {
    for (let parts = MAX_PARTS; parts > 1; parts--) this.#mergeChildren(parts);
    const named = [...this.#rows.values()].filter(({ prefix }) => prefix !== '');
    for (const row of named.sort((a, b) => b.reads - a.reads).slice(ROWS.kept)) this.#move(row, '');
  }

  /** Merges the rows below each prefix of `parts - 1` parts that has too many children. */
  #mergeChildren(parts: number): void {
    const families = new Map<string, { rows: PrefixRow[]; children: Set<string> }>();
    const parents = new Map<PrefixRow, string>();
    for (const row of this.#rows.values()) {
      let child = row.prefix;
      while (partsOf(child) > parts) child = parentOf(child);
      if (partsOf(child) < parts) continue;
      const id = idOf(row.database, parentOf(child));
      const family = families.get(id) ?? { rows: [], children: new Set() };
      families.set(id, family);
      family.rows.push(row);
      family.children.add(child);
      parents.set(row, parentOf(child));
    }
    for (const { rows, children } of families.values())
      if (children.size > MAX_CHILDREN)
        for (const row of rows) this.#move(row, parents.get(row) ?? '');
  }

  #move(row: PrefixRow, prefix: string): void {
    this.#rows.delete(idOf(row.database, row.prefix));
    addTo(this.#rowOf(row.database, prefix), row);
  }
}

function addTo(sum: PrefixRow, { reads, misses, causes }: Counted): void {
  sum.reads += reads;
  sum.misses += misses;
  for (const cause of Object.keys(sum.causes) as MissCause[]) sum.causes[cause] += causes[cause];
}
