/**
 * Codecs for the fields of `fields.ts`, and ways to combine them, so that a message states its
 * layout once for both directions. Reading throws `FormatError`, and copies all bytes.
 */
import { FieldReader, FieldWriter, FormatError, tryDecode } from './fields.js';

export interface Codec<T> {
  write(to: FieldWriter, value: T): void;
  read(from: FieldReader): T;
}

/** The codecs of an object's fields, in their order on the wire. */
export type Layout<T> = { readonly [K in keyof T]: Codec<T[K]> };
export type ValueOf<C> = C extends Codec<infer T> ? T : never;
type Variants = Readonly<Record<string, Codec<object>>>;
/** The value of any of the variants, with its name in the field `Tag`. */
export type Tagged<Tag extends string, V extends Variants> = {
  [Name in keyof V]: Readonly<Record<Tag, Name>> & ValueOf<V[Name]>;
}[keyof V];

export const u8: Codec<number> = { write: (to, n) => to.u8(n), read: (from) => from.u8() };
export const u16: Codec<number> = { write: (to, n) => to.u16(n), read: (from) => from.u16() };
export const u32: Codec<number> = { write: (to, n) => to.u32(n), read: (from) => from.u32() };
export const count: Codec<number> = { write: (to, n) => to.count(n), read: (from) => from.count() };
export const hex64: Codec<string> = { write: (to, s) => to.hex64(s), read: (from) => from.hex64() };
export const flag: Codec<boolean> = oneOf([false, true]);

export function text(pattern?: RegExp): Codec<string> {
  return { write: (to, value) => to.text(value), read: (from) => from.text(pattern) };
}

export function block(maxBytes: number): Codec<Uint8Array> {
  return { write: (to, bytes) => to.block(bytes), read: (from) => from.block(maxBytes) };
}

/** Any text as a block of UTF-8, whereas `text` takes only short ASCII. */
export function utf8(maxBytes: number): Codec<string> {
  return {
    write: (to, value) => to.block(new TextEncoder().encode(value)),
    read: (from) => new TextDecoder().decode(from.block(maxBytes)),
  };
}

/** Encodes a value as its u8 index in `values`. */
export function oneOf<T>(values: readonly T[]): Codec<T> {
  const index = checked(u8, (at) => at < values.length);
  return {
    write: (to, value) => to.u8(values.indexOf(value)),
    read: (from) => values[index.read(from)] as T,
  };
}

/** Rejects a decoded value unless it is valid. */
export function checked<T>(codec: Codec<T>, isValid: (value: T) => boolean): Codec<T> {
  return {
    write: codec.write,
    read(from) {
      const value = codec.read(from);
      if (isValid(value)) return value;
      throw new FormatError('a field has an invalid value');
    },
  };
}

/** A flag, followed by the value if there is one. */
export function optional<T>(codec: Codec<T>): Codec<T | undefined> {
  return {
    write(to, value) {
      flag.write(to, value !== undefined);
      if (value !== undefined) codec.write(to, value);
    },
    read: (from) => (flag.read(from) ? codec.read(from) : undefined),
  };
}

/** A last field that was added later. Without a value, the bytes are those of the earlier form. */
export function trailing<T>(codec: Codec<T>): Codec<T | undefined> {
  return {
    write(to, value) {
      if (value !== undefined) codec.write(to, value);
    },
    read: (from) => (from.remaining > 0 ? codec.read(from) : undefined),
  };
}

/** The number of items, followed by the items. */
export function list<T>(length: Codec<number>, item: Codec<T>): Codec<readonly T[]> {
  return {
    write(to, items) {
      length.write(to, items.length);
      for (const each of items) item.write(to, each);
    },
    read: (from) => Array.from({ length: length.read(from) }, () => item.read(from)),
  };
}

export function struct<T>(layout: Layout<T>): Codec<Readonly<T>> {
  const names = Object.keys(layout) as (keyof T)[];
  return {
    write(to, value) {
      for (const name of names) layout[name].write(to, value[name]);
    },
    read(from) {
      const value = {} as T;
      for (const name of names) value[name] = layout[name].read(from);
      return value;
    },
  };
}

/** The u8 position of a variant among `variants`, followed by its fields. */
export function union<Tag extends string, V extends Variants>(
  tag: Tag,
  variants: V,
): Codec<Tagged<Tag, V>> {
  const names = oneOf(Object.keys(variants));
  return {
    write(to, value) {
      const name = value[tag] as string;
      names.write(to, name);
      variants[name]?.write(to, value);
    },
    read(from) {
      const name = names.read(from);
      const value = variants[name]?.read(from) as Record<string, unknown>;
      value[tag] = name;
      return value as Tagged<Tag, V>;
    },
  };
}

export function encode<T>(codec: Codec<T>, value: T): Uint8Array<ArrayBuffer> {
  const writer = new FieldWriter();
  codec.write(writer, value);
  return writer.toBytes();
}

/** Decodes a value that takes all of `bytes`. */
export function decode<T>(codec: Codec<T>, bytes: Uint8Array): T {
  const reader = new FieldReader(bytes);
  const value = codec.read(reader);
  reader.end();
  return value;
}

/** Like `decode`, but returns undefined if the bytes are malformed or absent. */
export function decodeIfValid<T>(codec: Codec<T>, bytes: Uint8Array | undefined): T | undefined {
  return bytes && tryDecode(() => decode(codec, bytes));
}
