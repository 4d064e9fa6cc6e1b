import { databaseOf, nameOf } from '../../base/databases.js';
import type { RecordCursor } from '../../persistence/format/record.js';

/** Whether a record is the last one of an item. */
export const isItem = ({ kind }: RecordCursor): boolean => kind !== 'part' && kind !== 'remove';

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
