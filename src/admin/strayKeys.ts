/**
 * Counts a node's *stray* keys: those outside the partitions that it holds. A new owner receives
 * them during a migration, and a previous owner keeps them until its cleanup, a minute later. A
 * count of the cluster's distinct keys must leave them out.
 *
 * The count is exact for a small store, and otherwise estimated from a sample. Migration and
 * cleanup advance in the order of the table, so the sample is spread over all of it. Once a settled
 * topology has shown no stray key, nothing is read until the next one.
 */
import type { Clock } from '../base/clock.js';
import { DATABASE_NUMBERS, storedKey } from '../base/databases.js';
import { ARENA_CURSORS } from '../base/numericCursor.js';
import { sumOf } from '../base/sum.js';
import type { Lane, StoreLane } from '../store/lane.js';
import type { Topology } from '../topology/topology.js';
import type { ClusterView } from '../topology/view.js';

/** They take a few milliseconds to read, and give an error of about one percent. */
const SAMPLE_KEYS = 16_384;
const STRATA = 32;
const ALL_TYPES = 0xffff;
const NO_NAME = new Uint8Array(0);
const REUSE_MS = 200;

export interface StrayKeysDeps {
  readonly view: Pick<ClusterView, 'topology' | 'holds'>;
  readonly lane: Pick<StoreLane, 'arenaLanes'>;
  readonly clock: Clock;
}

export class StrayKeys {
  readonly #deps: StrayKeysDeps;
  #latest: { topology: Topology; validUntilMs: number; shares: readonly number[] } | undefined;

  constructor(deps: StrayKeysDeps) {
    this.#deps = deps;
  }

  /** How many keys of each database are stray. Both lists are indexed by database. */
  among(databases: readonly { readonly keys: number }[]): number[] {
    const { view, clock } = this.#deps;
    const { topology } = view;
    if (topology === undefined) return [];
    const nowMs = clock.monotonicMs();
    if (this.#latest?.topology !== topology || nowMs >= this.#latest.validUntilMs) {
      const total = sumOf(databases, ({ keys }) => keys);
      const shares = DATABASE_NUMBERS.map((database) => {
        const keys = databases[database]?.keys ?? 0;
        return keys === 0 ? 0 : this.#shareIn(database, keys, (SAMPLE_KEYS * keys) / total);
      });
      const isClean = topology.previous === undefined && shares.every((share) => share === 0);
      this.#latest = { topology, validUntilMs: isClean ? Infinity : nowMs + REUSE_MS, shares };
    }
    const { shares } = this.#latest;
    return databases.map(({ keys }, database) => Math.round(keys * (shares[database] || 0)));
  }

  /** NaN if the store could not be read. */
  #shareIn(database: number, keys: number, sampleKeys: number): number {
    const { arenaLanes } = this.#deps.lane;
    const strata = keys <= sampleKeys ? 1 : STRATA;
    const wanted = strata === 1 ? Infinity : Math.ceil(sampleKeys / strata / arenaLanes.length);
    const parts = arenaLanes.flatMap((lane) =>
      Array.from({ length: strata }, (_, n) =>
        this.#read(lane, database, (n * ARENA_CURSORS) / strata, wanted),
      ),
    );
    return sumOf(parts, (part) => part.stray) / sumOf(parts, (part) => part.all);
  }

  /** The densities of all keys and of the stray ones, among about `wanted` from `start` on. */
  #read(lane: Lane, database: number, start: number, wanted: number) {
    const { view, clock } = this.#deps;
    const prefix = storedKey(database, NO_NAME);
    let all = 0;
    let stray = 0;
    let cursor = start;
    while (all < wanted && cursor < ARENA_CURSORS) {
      const limit = Math.min(wanted - all, SAMPLE_KEYS);
      const page = lane.listKeys('sample', prefix, ALL_TYPES, cursor, limit, clock.nowMs());
      if (page === undefined) return { all: Number.NaN, stray: Number.NaN };
      const { body } = page;
      for (let at = 0, end = 0; at < body.length; at = end, all++) {
        end = at + 2 + body.readUInt16LE(at);
        if (!view.holds(body, at + 2, end)) stray++;
      }
      cursor = page.cursor || ARENA_CURSORS;
    }
    return { all: all / (cursor - start), stray: stray / (cursor - start) };
  }
}
