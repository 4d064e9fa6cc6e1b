import { databaseOf, nameOf } from '../../base/databases.js';
import type { RecordCursor } from '../../persistence/format/record.js';
import { toLatin1 } from '../../protocol/text.js';
import { ENCODING_UTF8 } from '../../protocol/wire.js';

/** Whether a record is the last one of an item. */
export const isItem = ({ kind }: RecordCursor): boolean => kind !== 'part' && kind !== 'remove';

/** The length of the lowest 64-bit integer, as text. */
const MAX_COUNTER_BYTES = 20;

/** Whether the value is an integer as text, which is what `incr` stores. */
export function isCounter(record: RecordCursor): boolean {
  if (record.encoding > ENCODING_UTF8 || record.valueLength > MAX_COUNTER_BYTES) return false;
  return /^-?\d+$/.test(toLatin1(record.value()));
}

/** Selects the records of a database and a prefix, if given. Strong keys have no database. */
export function restoreSelection(
  database: number | undefined,
  prefix = '',
): ((record: RecordCursor) => boolean) | undefined {
  if (database === undefined && prefix === '') return undefined;
  const start = Buffer.from(prefix);
  return (record) => {
    const key = record.key();
    const isStrong = record.kind === 'strongPut';
    if (database !== undefined && (isStrong || databaseOf(key) !== database)) return false;
    return start.equals((isStrong ? key : nameOf(key)).subarray(0, start.length));
  };
}
