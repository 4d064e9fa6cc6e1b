import { databaseOf, nameOf } from '../../base/databases.js';
import type { RecordCursor } from '../../persistence/format/record.js';

/** Whether a record is the last one of an item. */
export const isItem = ({ kind }: RecordCursor): boolean => kind !== 'part' && kind !== 'remove';

/** Selects the records of a database and of any prefix, if given. Strong keys have no database. */
export function restoreSelection(
  database: number | undefined,
  prefixes: readonly string[] = [],
): ((record: RecordCursor) => boolean) | undefined {
  if (database === undefined && prefixes.length === 0) return undefined;
  const starts = prefixes.map((prefix) => Buffer.from(prefix));
  return (record) => {
    const key = record.key();
    const isStrong = record.kind === 'strongPut';
    if (database !== undefined && (isStrong || databaseOf(key) !== database)) return false;
    if (starts.length === 0) return true;
    const name = isStrong ? key : nameOf(key);
    return starts.some((start) => start.equals(name.subarray(0, start.length)));
  };
}
