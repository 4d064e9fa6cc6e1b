/**
 * Golden files: each format's bytes as an earlier build wrote them (`docs/internals/testing.md`).
 *
 * The samples of a format share the text file `golden/FORMAT.hex`: a line with the name of each,
 * then its bytes on indented lines, in hex and as ASCII. Samples that are too large to review, or
 * that other tests open as a data directory, are binary files, and their names are their paths.
 */
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { hex, unhex } from '../../protocol/support/vectors.js';

export interface Sample {
  /** Must be deterministic. */
  write(): Uint8Array;
  read(bytes: Uint8Array): unknown;
  /** The result that `read` must have. */
  readonly meaning: unknown;
  /** The stored bytes fill a field that today's writer leaves empty, as every release may. */
  readonly isOnlyRead?: boolean;
}

export type Samples = Readonly<Record<string, Sample>>;

export interface Format {
  readonly name: string;
  /** The kinds that the source enumerates. Each needs a sample `KIND` or `KIND: variant`. */
  readonly kinds?: readonly string[];
  readonly isBinary?: boolean;
  readonly samples: Samples;
}

/** A sample whose reader returns the value that its writer was given. */
export function sample<T>(
  write: (value: T) => Uint8Array,
  read: (bytes: Uint8Array) => unknown,
  value: NoInfer<T>,
): Sample {
  return { write: () => write(value), read, meaning: value };
}

/** A `sample` for each of the values. */
export function samples<T>(
  write: (value: T) => Uint8Array,
  read: (bytes: Uint8Array) => unknown,
  values: Readonly<Record<string, NoInfer<T>>>,
): Samples {
  return mapValues(values, (value) => sample(write, read, value));
}

export function mapValues<T, U>(
  record: Readonly<Record<string, T>>,
  map: (value: T, name: string) => U,
): Record<string, U> {
  return Object.fromEntries(Object.entries(record).map(([name, it]) => [name, map(it, name)]));
}

export function goldenPath(name: string): string {
  return fileURLToPath(new URL(`../golden/${name}`, import.meta.url));
}

/** The path of the file with a sample's bytes, relative to the `golden` folder. */
export function fileOfSample(format: Format, name: string): string {
  return format.isBinary ? name : `${format.name}.hex`;
}

const LINE_BYTES = 16;

export function formatDump(name: string, bytes: Uint8Array): string {
  let text = `${name}\n`;
  for (let at = 0; at < bytes.length; at += LINE_BYTES) {
    const line = Buffer.from(bytes.subarray(at, at + LINE_BYTES));
    const ascii = line.toString('latin1').replace(/[^ -~]/g, '.');
    text += `  ${hex(line).padEnd(3 * LINE_BYTES)} |${ascii}|\n`;
  }
  return text;
}

export function parseDumps(text: string): Map<string, Uint8Array> {
  const dumps = [...text.matchAll(/^(\S.*)\n((?: .*\n)*)/gm)];
  return new Map(
    dumps.map(([, name = '', lines = '']) => [name, unhex(lines.replace(/\|.*/g, ''))]),
  );
}

/** The stored bytes of a format, by sample. */
export function loadGolden(format: Format): Map<string, Uint8Array> {
  if (format.isBinary) {
    const names = Object.keys(format.samples).filter((name) => existsSync(goldenPath(name)));
    return new Map(names.map((name) => [name, new Uint8Array(readFileSync(goldenPath(name)))]));
  }
  const path = goldenPath(fileOfSample(format, ''));
  return parseDumps(existsSync(path) ? readFileSync(path, 'utf8') : '');
}

/** Stores the bytes of a sample, unless it has some. */
export function addGolden(format: Format, name: string, bytes: Uint8Array): void {
  if (loadGolden(format).has(name)) return;
  const path = goldenPath(fileOfSample(format, name));
  mkdirSync(dirname(path), { recursive: true });
  if (format.isBinary) writeFileSync(path, bytes, { flag: 'wx' });
  else appendFileSync(path, formatDump(name, bytes));
}
