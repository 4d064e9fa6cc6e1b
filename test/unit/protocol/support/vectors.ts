import { readFileSync } from 'node:fs';
import { packageFile } from '../../../../src/base/packageRoot.js';

/** A fenced `vector` block in a Markdown file. */
export interface Vector {
  readonly kind: string;
  readonly name: string;
  /** Name-value pairs, with continuation lines joined. A name may repeat. */
  readonly fields: readonly (readonly [name: string, value: string])[];
}

/** Parses hex, ignoring whitespace. */
export function unhex(text: string): Uint8Array<ArrayBuffer> {
  const digits = text.replace(/\s/g, '');
  if (digits.length % 2 !== 0 || /[^0-9a-f]/.test(digits)) throw new Error(`invalid hex: ${text}`);
  return Uint8Array.from({ length: digits.length / 2 }, (_, i) =>
    Number.parseInt(digits.slice(2 * i, 2 * i + 2), 16),
  );
}

/** Formats bytes as hex, for readable failures. */
export function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
}

function parse(block: string): Vector {
  const joined = block.trim().replace(/\n {2}/g, ' ');
  const fields = joined.split('\n').map((line) => {
    const [, name = '', value = ''] = /^(\w+): *(.*)$/.exec(line) ?? [];
    if (name === '') throw new Error(`invalid vector line: ${line}`);
    return [name, value] as const;
  });
  const lookUp = (name: string): string => fields.find((field) => field[0] === name)?.[1] ?? '';
  return { kind: lookUp('vector'), name: lookUp('name'), fields };
}

const PAGES = ['docs/reference/vectors.md', 'test/unit/protocol/vectors.md'];

/** The vectors of one kind in these pages. */
export function vectorsOf(kind: string, pages = PAGES): Vector[] {
  const page = pages.map((path) => readFileSync(packageFile(path), 'utf8')).join('\n');
  const all = [...page.matchAll(/^```vector\n(.*?)^```$/gms)].map((match) => parse(match[1] ?? ''));
  return all.filter((vector) => vector.kind === kind);
}

/** The value of a field, or undefined if it is missing. */
export function fieldOf(vector: Vector, name: string): string | undefined {
  return vector.fields.find((field) => field[0] === name)?.[1];
}

/** A hex field as bytes. */
export function bytesOf(vector: Vector, name = 'bytes'): Uint8Array<ArrayBuffer> {
  return unhex(fieldOf(vector, name) ?? 'missing');
}

/** A numeric field; throws if it is missing. */
export function numberOf(vector: Vector, name: string): number {
  const text = fieldOf(vector, name);
  if (text === undefined || !/^(0x[0-9a-f]+|\d+)$/.test(text)) throw new Error(`${name}: ${text}`);
  return Number(text);
}

/** A 64-bit field, or undefined if it is missing. */
export function bigOf(vector: Vector, name: string): bigint | undefined {
  const text = fieldOf(vector, name);
  return text === undefined ? undefined : BigInt(text);
}

/** A field that is a quoted string or `hex` followed by digits, as bytes. */
export function dataOf(vector: Vector, name: string): Uint8Array<ArrayBuffer> {
  const text = fieldOf(vector, name) ?? '""';
  if (text.startsWith('hex ')) return unhex(text.slice(4));
  return new TextEncoder().encode(JSON.parse(text) as string);
}
