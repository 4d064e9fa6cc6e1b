/** Result rows of the data log benchmark, which add write amplification to the common fields. */
import { type Row, rounded, writeResult } from '../../lib/report.js';

/** One result. Fields that do not apply are null. */
export interface LogRow extends Row {
  /** Write amplification: bytes written to disk per byte of keys and values. */
  readonly writtenPerByte: number | null;
}

/** Formats rows as a JSON array with one row per line. */
export function logJson(rows: readonly LogRow[]): string {
  const line = (row: LogRow): string =>
    JSON.stringify({ ...rounded(row), writtenPerByte: row.writtenPerByte });
  return `[\n${rows.map((row) => `  ${line(row)}`).join(',\n')}\n]\n`;
}

/** Writes `bench/results/log.json` and its run metadata. */
export function writeLogReport(rows: readonly LogRow[], about: object): void {
  writeResult('log.json', logJson(rows));
  writeResult('log.about.json', `${JSON.stringify(about, undefined, 2)}\n`);
}
