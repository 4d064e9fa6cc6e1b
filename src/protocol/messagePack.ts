/**
 * MessagePack through msgpackr, with three extension types for values that msgpackr would alter.
 * `docs/internals/formats.md` specifies them. Values must pass `toPackable` before `pack`.
 */
import { addExtension, clearSource, Packr } from 'msgpackr';
import { asBufferInNode, copyBytes, isShared } from './bytes.js';
import { readText, textBytes } from './text.js';

const EXTENSION_JSON = 0x4a;
const EXTENSION_MAP = 0x4d;
const EXTENSION_OBJECT = 0x4f;

type Entries = readonly (readonly [key: unknown, value: unknown])[];

/** A string that is stored as JSON text, because it would not survive as a MessagePack string. */
export class EscapedString {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** The entries of a `Map`. A MessagePack map is decoded as a plain object. */
export class MapEntries {
  readonly entries: Entries;

  constructor(entries: Entries) {
    this.entries = entries;
  }
}

/** The entries of a plain object that has a key which would not survive in a MessagePack map. */
export class ObjectEntries {
  readonly entries: Entries;

  constructor(entries: Entries) {
    this.entries = entries;
  }
}

// msgpackr's extensions are global, so these name only our own classes and never `Map` itself.
addExtension({
  Class: EscapedString,
  type: EXTENSION_JSON,
  pack: ({ text }: EscapedString) => textBytes(JSON.stringify(text)),
  unpack: (bytes: Uint8Array): unknown => JSON.parse(readText(bytes)),
});
addExtension({
  Class: MapEntries,
  type: EXTENSION_MAP,
  write: ({ entries }: MapEntries) => entries,
  read: (entries: Entries) => new Map(entries),
});
addExtension({
  Class: ObjectEntries,
  type: EXTENSION_OBJECT,
  write: ({ entries }: ObjectEntries) => entries,
  // Like JSON.parse, this defines `__proto__` as an own property and leaves the prototype alone.
  read: (entries: Entries): unknown => Object.fromEntries(entries.map(checkKeyIsString)),
});

/** Converting any other key to a string could take unbounded time. */
function checkKeyIsString([key, value]: Entries[number]): [string, unknown] {
  if (typeof key !== 'string') throw new TypeError('an object key is not a string');
  return [key, value];
}

const packr = new Packr({
  useRecords: false,
  variableMapSize: true,
  moreTypes: true,
  structuredClone: false,
  copyBuffers: true,
  useToJSON: false,
});

/**
 * msgpackr keeps its state in its module, and a stack overflow or a timeout of `node:vm` can stop
 * it in the middle of a change. These stay set then, so that the next call can repair the state.
 */
let isPacking = false;
let isUnpacking = false;

/** msgpackr caches the keys of objects, unless the source ends at this offset or later. */
const UNCACHED_KEYS_AT = 180;
/** An interruption can leave a cached key without its text, and the cache cannot be emptied. */
let mayCacheKeys = true;

/** For a small value, a copy costs less than the `Buffer` and the `DataView` of a new source. */
const SCRATCH_BYTES = 4096;
const scratch = asBufferInNode(new Uint8Array(UNCACHED_KEYS_AT + SCRATCH_BYTES));

const PACK_BUFFER_BYTES = 8192;

/** Encodes a result of `toPackable`. */
export function pack(packable: unknown): Uint8Array {
  // Its buffer may have been replaced without its view, which would then write numbers elsewhere.
  // biome-ignore lint/correctness/useHookAtTopLevel: it is no hook of React
  if (isPacking) packr.useBuffer(asBufferInNode(new Uint8Array(PACK_BUFFER_BYTES)));
  isPacking = true;
  const bytes = packr.pack(packable);
  isPacking = false;
  return bytes;
}

/** Decodes `bytes[at, end)` into newly allocated memory. Throws if they are not MessagePack. */
export function unpack(bytes: Uint8Array, at: number, end: number): unknown {
  if (isUnpacking) {
    clearSource();
    mayCacheKeys = false;
  }
  isUnpacking = true;
  try {
    const value = unpackAll(bytes, at, end);
    isUnpacking = false;
    return value;
  } catch (error) {
    // A stack overflow is a `RangeError`. Other errors mean malformed data.
    isUnpacking = error instanceof RangeError;
    throw error;
  }
}

/** msgpackr gives nested bytes the class of its source. */
function unpackAll(bytes: Uint8Array, at: number, end: number): unknown {
  const start = mayCacheKeys ? 0 : UNCACHED_KEYS_AT;
  if (end - at > SCRATCH_BYTES) {
    const source = isShared(bytes) ? copyBytes(bytes, at, end) : bytes.subarray(at, end);
    return packr.unpack(asBufferInNode(source));
  }
  if (at === end) throw new TypeError('it is empty');
  scratch.set(bytes.subarray(at, end), start);
  return packr.unpack(scratch, { start, end: start + end - at });
}
