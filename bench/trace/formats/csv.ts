/**
 * Reads libCacheSim CSV traces, configured with its syntax: `time-col=1, obj-id-col=2,
 * obj-size-col=3, delimiter=;, has-header=true`. Columns are 1-based. By default, the delimiter is
 * the first of tab, bar, semicolon and comma found in the first line, and that line is a header if
 * it has more letters than digits.
 */
import { InputError } from '../../../src/base/errors.js';
import { didYouMean } from '../../../src/base/suggestion.js';
import { readLines } from './lines.js';

export interface CsvColumns {
  /** 1-based. */
  readonly idColumn: number;
  /** A single character, or undefined to detect it. */
  readonly delimiter: string | undefined;
  /** Undefined to detect it. */
  readonly hasHeader: boolean | undefined;
}

const ID_COLUMN_DEFAULT = 2;
const DELIMITERS = ['\t', '|', ';', ','];
const QUOTE = '"';

/** libCacheSim's parameters. Those not needed here are accepted and ignored. */
const ID_NAMES = ['obj-id-col', 'obj-id-field'];
const HEADER_NAMES = ['has-header', 'header'];
const COLUMN_NAMES = ['time', 'obj-size', 'size', 'cnt', 'op', 'ttl', 'next-access'].flatMap(
  (name) => [`${name}-col`, `${name}-field`],
);
const IGNORED_NAMES = [...COLUMN_NAMES, 'obj-id-is-num'];
const ALL_NAMES = [...ID_NAMES, ...HEADER_NAMES, 'delimiter', ...IGNORED_NAMES];

const TRUE = ['true', '1', 'yes', 'y'];
const FALSE = ['false', '0', 'no', 'n'];

function parseBoolean(name: string, text: string): boolean {
  const word = text.toLowerCase();
  if (TRUE.includes(word)) return true;
  if (FALSE.includes(word)) return false;
  throw new InputError(`${name} must be true or false, not "${text}"`);
}

function column(name: string, text: string): number {
  if (/^[1-9]\d{0,4}$/.test(text)) return Number(text);
  throw new InputError(`${name} must be a column number starting at 1, not "${text}"`);
}

/** `delimiter=,` arrives as an empty value, because parameters are split at commas. */
function parseDelimiter(text: string): string {
  const named: Readonly<Record<string, string>> = { '': ',', '\\': ',', '\\t': '\t', tab: '\t' };
  const delimiter = named[text] ?? text;
  if (delimiter.length === 1 && delimiter !== QUOTE) return delimiter;
  throw new InputError(`the delimiter must be one character, not "${text}"`);
}

/** Parses libCacheSim's `name=value, name=value` syntax. Throws `InputError`. */
export function parseColumns(text: string): CsvColumns {
  let columns: CsvColumns = {
    idColumn: ID_COLUMN_DEFAULT,
    delimiter: undefined,
    hasHeader: undefined,
  };
  for (const setting of text.split(/,[\s,]*/).filter((part) => part.trim() !== '')) {
    const equals = setting.indexOf('=');
    if (equals < 0) throw new InputError(`expected name=value, got "${setting}"`);
    const name = setting.slice(0, equals).trim().toLowerCase().replaceAll('_', '-');
    columns = { ...columns, ...parseSetting(name, setting.slice(equals + 1)) };
  }
  return columns;
}

function parseSetting(name: string, value: string): Partial<CsvColumns> {
  const text = value.trim();
  if (ID_NAMES.includes(name)) return { idColumn: column(name, text) };
  if (HEADER_NAMES.includes(name)) return { hasHeader: parseBoolean(name, text) };
  if (name === 'delimiter') return { delimiter: parseDelimiter(text) };
  if (IGNORED_NAMES.includes(name)) return {};
  throw new InputError(`unknown CSV parameter "${name}"${didYouMean(name, ALL_NAMES)}`);
}

function detectDelimiter(line: string): string {
  return DELIMITERS.find((candidate) => line.includes(candidate)) ?? ',';
}

function looksLikeHeader(line: string): boolean {
  const letters = line.match(/[a-z]/gi)?.length ?? 0;
  return letters > (line.match(/\d/g)?.length ?? 0);
}

/** Extracts a 1-based field. Quoted fields may contain delimiters. */
function fieldOf(line: string, delimiter: string, column: number): string | undefined {
  if (!line.includes(QUOTE)) return line.split(delimiter, column)[column - 1];
  const fields = [''];
  let isQuoted = false;
  for (const char of line) {
    if (char === QUOTE) isQuoted = !isQuoted;
    else if (char === delimiter && !isQuoted) fields.push('');
    else fields[fields.length - 1] += char;
  }
  return fields[column - 1];
}

/** Yields the object id of each request. Throws `InputError` if a line has none. */
export function* readCsv(bytes: Buffer, columns: CsvColumns): Generator<string> {
  let { delimiter, hasHeader } = columns;
  let number = 0;
  for (const line of readLines(bytes)) {
    number++;
    delimiter ??= detectDelimiter(line);
    hasHeader ??= looksLikeHeader(line);
    if (number === 1 && hasHeader) continue;
    const id = fieldOf(line, delimiter, columns.idColumn)?.trim();
    if (id !== undefined && id !== '') yield id;
    else throw new InputError(`line ${number} has no object id in column ${columns.idColumn}`);
  }
}
