/**
 * Remembers what last happened to each sampled key, to tell why a read of it misses. A key that
 * was stored, and has neither expired nor been deleted, must have been evicted.
 *
 * The table is set-associative, and a full set forgets the key that was seen least recently. It has
 * about ten times as many entries as a full store has sampled keys.
 */
import { CLEAR_ALL, clearTarget, DATABASES } from '../../base/databases.js';
import type { MissCause } from '../../protocol/http/prefixReads.js';
import { SAMPLE_EVENT, type SampledRequest } from './sampleReader.js';

const SETS = 2 ** 14;
const WAYS = 4;
/** An entry is a tag, and the key's expiry time or one of the states below. */
const ENTRY = 2;
const UNKNOWN = 0;
const DELETED = -1;

export class KeyHistory {
  readonly #entries = new Float64Array(SETS * WAYS * ENTRY);

  /** Takes each request in order. Returns the cause of a miss. */
  follow({ event, id, database, timeMs }: SampledRequest): MissCause | undefined {
    const entries = this.#entries;
    const tag = (id >>> 0) * DATABASES + database;
    const first = (id & (SETS - 1)) * WAYS * ENTRY;
    let at = first;
    while (entries[at] !== tag && at < first + (WAYS - 1) * ENTRY) at += ENTRY;
    const state = entries[at] === tag ? (entries[at + 1] as number) : UNKNOWN;
    const hasExpired = state > 0 && state <= timeMs;
    if (event === SAMPLE_EVENT.MISS) {
      if (state === UNKNOWN) return 'never_stored';
      return state === DELETED ? 'deleted' : hasExpired ? 'expired' : 'evicted';
    }
    // A delete is not the cause if the key had expired before it.
    if (event === SAMPLE_EVENT.DELETE && hasExpired) return undefined;
    entries.copyWithin(first + ENTRY, first, at);
    entries[first] = tag;
    entries[first + 1] = event === SAMPLE_EVENT.DELETE ? DELETED : timeMs || Infinity;
    return undefined;
  }

  /** `target` is `CLEAR_ALL` or a `clearTarget`. */
  clear(target: number): void {
    const entries = this.#entries;
    for (let at = 0; at < entries.length; at += ENTRY) {
      const database = (entries[at] as number) % DATABASES;
      const isCleared = target === CLEAR_ALL || target === clearTarget(database);
      if (isCleared && entries[at + 1] !== UNKNOWN) entries[at + 1] = DELETED;
    }
  }
}
