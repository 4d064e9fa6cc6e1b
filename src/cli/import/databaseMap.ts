/** Decides which database of Orlop receives the keys of each database of the source. */
import { DATABASE_RULE, DATABASES, isDatabase } from '../../base/databases.js';
import { InputError } from '../../base/errors.js';

/** `none` leaves the database out on purpose. */
export type Target = number | 'none';

export class DatabaseMap {
  /** The database in the source's URL; undefined for all. */
  readonly #selected: number | undefined;
  readonly #targets = new Map<number, Target>();

  /** `entries` are `FROM:TO`. Throws `InputError`. */
  constructor({ pathname }: URL, entries: readonly string[]) {
    this.#selected = pathname.length > 1 ? Number(pathname.slice(1)) : undefined;
    for (const entry of entries) {
      const [, from, to] = /^(\d+):(\d+|none)$/.exec(entry.trim()) ?? [];
      const database = Number(from);
      const target = to === 'none' ? to : Number(to);
      if (target !== 'none' && !isDatabase(target))
        throw new InputError(`--map takes FROM:TO, where TO is "none" or ${DATABASE_RULE}`);
      if (this.#targets.has(database))
        throw new InputError(`--map names the source's database ${database} twice`);
      if (!this.isSelected(database))
        throw new InputError(`--map names database ${database}, but the URL selects another`);
      if (this.#isTaken(target))
        throw new InputError(`--map copies two databases into ${target}; import them one by one`);
      this.#targets.set(database, target);
    }
  }

  isSelected(database: number): boolean {
    return (this.#selected ?? database) === database;
  }

  /** Undefined if the database has no place. Two never share one: equal names would lose a key. */
  targetOf(database: number): Target | undefined {
    const isFree = isDatabase(database) && !this.#isTaken(database);
    return this.#targets.get(database) ?? (isFree ? database : undefined);
  }

  whyUnplaced(database: number): string {
    const reason = isDatabase(database)
      ? '--map gives its number to another database'
      : `Orlop has only the databases 0 to ${DATABASES - 1}`;
    const advice = `add --map ${database}:TO, or --map ${database}:none to leave it out`;
    return `the source's database ${database} has keys, but ${reason}; ${advice}`;
  }

  #isTaken(target: Target): boolean {
    return target !== 'none' && [...this.#targets.values()].includes(target);
  }
}
