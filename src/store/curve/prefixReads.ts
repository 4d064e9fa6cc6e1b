/**
 * Counts the recent reads by key prefix. Picked reads give the totals, and the misses of sampled
 * keys give the causes.
 */
import type { Clock } from '../../base/clock.js';
import { PrefixTable, prefixOf } from '../../protocol/http/prefixTable.js';
import { KeyHistory } from './keyHistory.js';
import type { PickedRead, SampledRequest } from './sampleReader.js';

const MINUTE_MS = 60_000;
const WINDOW_MS = 15 * MINUTE_MS;

export class PrefixReads {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** Created for the first sampled request, so an unused store has none. */
  #history: KeyHistory | undefined;
  /** The latest first. A minute begins with a read. */
  #minutes: { readonly startMs: number; readonly table: PrefixTable }[] = [];

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  count({ database, name, isHit, weight }: PickedRead): void {
    const row = this.#table().rowOf(database, prefixOf(name));
    row.reads += weight;
    if (!isHit) row.misses += weight;
  }

  follow(request: SampledRequest): void {
    this.#history ??= new KeyHistory();
    const cause = this.#history.follow(request);
    if (cause) this.#table().rowOf(request.database, prefixOf(request.name)).causes[cause]++;
  }

  /** `target` is `CLEAR_ALL` or a `clearTarget`. */
  clear(target: number): void {
    this.#history?.clear(target);
  }

  /** The prefixes have one character for each byte. */
  report() {
    const nowMs = this.#clock.monotonicMs();
    this.#dropOldMinutes(nowMs);
    const total = new PrefixTable();
    for (const { table } of this.#minutes) total.add(table.rows());
    const prefixes = total
      .rows()
      .map((row) => ({ ...row, reads: Math.round(row.reads), misses: Math.round(row.misses) }));
    return { window_ms: Math.round(nowMs - (this.#minutes.at(-1)?.startMs ?? nowMs)), prefixes };
  }

  #table(): PrefixTable {
    const nowMs = this.#clock.monotonicMs();
    const [latest] = this.#minutes;
    if (latest !== undefined && nowMs - latest.startMs < MINUTE_MS) return latest.table;
    const table = new PrefixTable();
    this.#dropOldMinutes(nowMs);
    this.#minutes.unshift({ startMs: nowMs, table });
    return table;
  }

  #dropOldMinutes(nowMs: number): void {
    this.#minutes = this.#minutes.filter(({ startMs }) => nowMs - startMs < WINDOW_MS);
  }
}
