/**
 * Selects the parts of collections that recovery loads, in two readings of the log. The first finds
 * the newest complete series of each key, and the second returns its parts in order. The log may
 * have a part twice, and those that different threads took out of order.
 */

import { asBuffer } from '../../base/asBuffer.js';
import { cached } from '../../base/memoize.js';
import { copyBytes, u32At } from '../../protocol/bytes.js';
import { PART_START_AT, partEnd } from '../../protocol/parts.js';
import type { LogRecord, RecordCursor } from '../format/record.js';

interface Series {
  readonly key: string;
  /** The end of each early part, by its start. */
  readonly ends: Map<number, number>;
  last?: LogRecord;
  /** In the second reading: the start of the next part, and the parts that came before it did. */
  next: number;
  readonly waiting: Map<number, Uint8Array>;
}

const startOf = (part: Uint8Array): number => u32At(part, PART_START_AT);
const textOf = (bytes: Uint8Array): string => asBuffer(bytes).toString('latin1');
const idOf = (cursor: RecordCursor): string =>
  textOf(cursor.value().subarray(0, PART_START_AT)) + textOf(cursor.key());

function isComplete({ ends }: Series, last: LogRecord): boolean {
  let end = 0;
  while (end < startOf(last.value) && (ends.get(end) ?? 0) > end) end = ends.get(end) as number;
  return end === startOf(last.value);
}

export class PartSeries {
  readonly #series = new Map<string, Series>();

  /** Takes a part in the first reading. */
  note(cursor: RecordCursor): void {
    const { kind, encoding, expiryMs } = cursor;
    const key = cursor.key();
    const value = cursor.value();
    const version = cursor.version();
    const series = cached(
      this.#series,
      idOf(cursor),
      (): Series => ({
        key: textOf(key),
        ends: new Map(),
        next: 0,
        waiting: new Map(),
      }),
    );
    if (kind === 'part') series.ends.set(startOf(value), partEnd(encoding, value));
    else if (version > (series.last?.version ?? 0n))
      series.last = {
        kind,
        encoding,
        version,
        expiryMs,
        key: copyBytes(key),
        value: copyBytes(value),
      };
  }

  /**
   * Ends the first reading. Returns the last parts that have replaced the older values of their
   * keys. That includes those whose first parts compaction has dropped. Any other gap is from a
   * crash, before which the key still had its old value.
   */
  select(): LogRecord[] {
    const newest = new Map<string, LogRecord>();
    const replacements: LogRecord[] = [];
    for (const series of this.#series.values()) {
      const { key, last, ends } = series;
      const isUsable = last !== undefined && isComplete(series, last);
      if (last !== undefined && (isUsable || !ends.has(0))) replacements.push(last);
      // Of two with one version, the later has won the tie.
      if (isUsable && last.version >= (newest.get(key)?.version ?? 0n)) newest.set(key, last);
    }
    for (const [id, { key, last }] of this.#series)
      if (last !== newest.get(key)) this.#series.delete(id);
    return replacements;
  }

  /** Takes a part in the second reading, and yields those that can now be applied. */
  *take(cursor: RecordCursor): Generator<LogRecord> {
    const series = this.#series.get(idOf(cursor));
    const start = startOf(cursor.value());
    if (series?.last === undefined || cursor.kind !== 'part' || start < series.next) return;
    const { last, waiting } = series;
    waiting.set(start, copyBytes(cursor.value()));
    for (let value = waiting.get(series.next); value; value = waiting.get(series.next)) {
      waiting.delete(series.next);
      series.next = partEnd(last.encoding, value);
      yield { ...last, value };
    }
    if (series.next !== startOf(last.value)) return;
    this.#series.delete(idOf(cursor));
    yield last;
  }
}
