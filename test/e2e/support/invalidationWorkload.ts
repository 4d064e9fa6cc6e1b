/**
 * Several clients load rows through the cache, while others update the rows and invalidate them in
 * every way. A read that begins after an invalidation has returned must not get an older row.
 */
import { seededRandom } from '../../../src/base/random.js';
import type { Client, EntryControls, Namespace } from '../../../src/client/index.js';

const ROWS = 12;
const CALLERS_PER_CLIENT = 4;

interface Row {
  readonly id: number;
  readonly version: number;
}

export interface WorkloadResult {
  readonly violations: readonly string[];
  readonly hits: number;
  readonly loads: number;
}

class Workload {
  readonly violations: string[] = [];
  readonly #random;
  readonly #name: string;
  readonly #versions = new Array<number>(ROWS).fill(0);
  /** By row, the version below which it has been invalidated. */
  readonly #floors = new Array<number>(ROWS).fill(0);

  constructor(name: string, seed: number) {
    this.#name = name;
    this.#random = seededRandom(seed);
  }

  /** A row's own tag often has no token, and that of its category is shared. */
  #tagsOf = (id: number): string[] => [`${this.#name}:row:${id}`, `${this.#name}:of:${id % 3}`];

  /** Reads the rows first, and then takes some round trips, in which they can change. */
  async #query(client: Client, ids: readonly number[]): Promise<Row[]> {
    const rows = ids.map((id) => ({ id, version: this.#versions[id] as number }));
    for (let trips = this.#random.below(6); trips > 0; trips--) await client.ping();
    return rows;
  }

  #decide({ addTags, setTtl, skip }: EntryControls, id: number): void {
    addTags(this.#tagsOf(id));
    const choice = this.#random.below(8);
    if (choice === 0) skip();
    else if (choice < 3) setTtl(2);
  }

  #read(client: Client, rows: Namespace<Row>, id: number): Promise<(Row | undefined)[]> {
    const random = this.#random;
    const ids = [id, random.below(ROWS), random.below(ROWS)];
    const options = {
      ttl: '1h',
      [random.below(2) ? 'staleIfError' : 'staleWhileRevalidate']: '1h',
    };
    switch (random.below(4)) {
      case 0:
        return rows.getMany(ids);
      case 1:
        return rows.getOrSetMany(
          ids,
          async (missing, { entry }) => {
            const found = await this.#query(client, missing);
            for (const row of found) this.#decide(entry(row.id), row.id);
            return new Map(found.map((row) => [row.id, row]));
          },
          options,
        );
      default: {
        const tags = this.#tagsOf(id).slice(random.below(3));
        const load = async (context: EntryControls): Promise<Row | undefined> => {
          const [row] = await this.#query(client, [id]);
          this.#decide(context, id);
          return row;
        };
        return Promise.all([rows.getOrSet(id, load, { ...options, tags })]);
      }
    }
  }

  #invalidate(client: Client, rows: Namespace<Row>, id: number): Promise<unknown> {
    const tag = this.#tagsOf(id)[this.#random.below(2)] as string;
    const ways = [
      () => rows.del(id),
      () => rows.delMany([id]),
      () => rows.clear(),
      () => rows.invalidateTags([tag]),
      () => client.invalidateTags([tag]),
      () => client.call('DEL', `orlop:tag:${tag}`),
    ];
    return (ways[this.#random.below(ways.length)] as () => Promise<unknown>)();
  }

  async call(client: Client, rows: Namespace<Row>): Promise<void> {
    const id = this.#random.below(ROWS);
    if (this.#random.below(5) === 0) {
      const version = ++(this.#versions[id] as number);
      await this.#invalidate(client, rows, id);
      this.#floors[id] = Math.max(this.#floors[id] as number, version);
      return;
    }
    const floors = [...this.#floors];
    for (const row of await this.#read(client, rows, id)) {
      if (row !== undefined && row.version < (floors[row.id] as number))
        this.violations.push(`row ${row.id}: version ${row.version} after ${floors[row.id]}`);
    }
  }
}

/** Makes `calls` calls in each of several callers of each client, in the namespace `name`. */
export async function runInvalidationWorkload(
  clients: readonly Client[],
  name: string,
  seed: number,
  calls: number,
): Promise<WorkloadResult> {
  const workload = new Workload(name, seed);
  const views = clients.map((client) => client.namespace<Row>(name, { level: 'quorum' }));
  const run = async (_: unknown, caller: number): Promise<void> => {
    const at = caller % clients.length;
    for (let n = 0; n < calls; n++)
      await workload.call(clients[at] as Client, views[at] as Namespace<Row>);
  };
  await Promise.all(Array.from({ length: CALLERS_PER_CLIENT * clients.length }, run));
  const sum = (count: 'hits' | 'loads'): number =>
    views.reduce((total, { stats }) => total + stats[count], 0);
  return { violations: workload.violations, hits: sum('hits'), loads: sum('loads') };
}
