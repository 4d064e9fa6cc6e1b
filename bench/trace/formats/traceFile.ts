/** Reads trace files, detecting the format and compression from the file name. */
import { readFileSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { brotliDecompressSync, gunzipSync } from 'node:zlib';
import { codeOf, InputError, messageOf } from '../../../src/base/errors.js';
import { type Stream, streamOf } from '../stream.js';
import { parseColumns, readCsv } from './csv.js';
import { readLines } from './lines.js';
import { readOracleGeneral } from './oracleGeneral.js';
import { readU32 } from './u32.js';

/** The values of `--trace-type`. */
export const TRACE_TYPES = ['u32', 'txt', 'csv', 'oracleGeneral'] as const;
export type TraceType = (typeof TRACE_TYPES)[number];

export interface TraceFileOptions {
  /** Default: detected from the file name. */
  readonly type?: TraceType | undefined;
  /** libCacheSim's CSV parameters. */
  readonly columns?: string | undefined;
}

const EXTENSIONS: readonly (readonly [RegExp, TraceType])[] = [
  [/\.u32$/i, 'u32'],
  [/\.csv$/i, 'csv'],
  [/\.oracleGeneral(\.|$)/i, 'oracleGeneral'],
];

const DECOMPRESSORS: readonly (readonly [RegExp, (bytes: Buffer) => Buffer])[] = [
  [/\.br$/i, brotliDecompressSync],
  [/\.gz$/i, gunzipSync],
  [
    /\.zst$/i,
    () => {
      throw new InputError('zstd is not supported: decompress the file with `zstd -d` first');
    },
  ],
];

/** `name` must not include the compression extension. */
function detectType(name: string): TraceType {
  return EXTENSIONS.find(([extension]) => extension.test(name))?.[1] ?? 'txt';
}

function readBytes(path: string): Buffer {
  try {
    if (statSync(path).isDirectory()) throw new InputError('it is a directory');
    return readFileSync(path);
  } catch (error) {
    if (codeOf(error) === 'ENOENT') throw new InputError('no such file');
    throw error;
  }
}

function decompress(name: string, bytes: Buffer): { name: string; bytes: Buffer } {
  const match = DECOMPRESSORS.find(([extension]) => extension.test(name));
  if (match === undefined) return { name, bytes };
  const [extension, decompressor] = match;
  return { name: name.replace(extension, ''), bytes: decompressor(bytes) };
}

function idsIn(bytes: Buffer, type: TraceType, columns: string | undefined) {
  if (type === 'u32') return readU32(bytes);
  if (type === 'oracleGeneral') return readOracleGeneral(bytes);
  return type === 'csv' ? readCsv(bytes, parseColumns(columns ?? '')) : readLines(bytes);
}

function read(path: string, options: TraceFileOptions): Stream {
  const { name, bytes } = decompress(basename(path), readBytes(path));
  const type = options.type ?? detectType(name);
  if (options.columns !== undefined && type !== 'csv') {
    throw new InputError(`column parameters apply only to CSV, but the file is read as ${type}`);
  }
  const title = type === 'txt' ? name.replace(/\.txt$/i, '') : name.replace(/\..*$/, '');
  const stream = streamOf(title, idsIn(bytes, type, options.columns));
  if (stream.keys.length === 0) throw new InputError('it has no requests');
  return stream;
}

/** Throws an `InputError` that names the file if it is not a valid trace. */
export function readTraceFile(path: string, options: TraceFileOptions = {}): Stream {
  try {
    return read(path, options);
  } catch (error) {
    throw new InputError(`cannot read trace ${path}: ${messageOf(error)}`);
  }
}
