/**
 * Decides which values can be stored: those that come back as they went in. The rules are in
 * `docs/guides/client.md`. A MessagePack encoder accepts almost anything and drops what it does not
 * understand, so every value is first copied into a tree of types that are known to survive. The
 * copy also means that each getter and `toJSON` method runs once. Plain objects and arrays are most
 * of any value, so they are encoded while they are checked, which halves the cost.
 *
 * Built-in types are recognized by name, not with `instanceof`, because test runners such as Jest
 * create values in several realms.
 */
import { consistsOf, DIGITS, isWellFormed, WORD_CHARACTERS } from '../base/characters.js';
import { messageOf } from '../base/errors.js';
import { isBuffer } from './bytes.js';
import { InvalidArgumentError } from './errors.js';
import type { FrameWriter } from './frameWriter.js';
import { EscapedString, MapEntries, ObjectEntries, pack } from './messagePack.js';
import {
  ARRAY,
  MAP,
  writeConstant,
  writeCount,
  writeNumber,
  writeShortAscii,
  writeString,
} from './messagePackWriter.js';
import { endSlab, takeSlab } from './slab.js';

/** The deepest nesting of objects. msgpackr is recursive, and must not overflow the stack. */
export const MAX_VALUE_DEPTH = 200;

/** Holes cost no memory in a sparse array, but they do in its copy. */
const MAX_SPARSE_LENGTH = 2 ** 20;

/** The most steps of a path that an error message shows. */
const SHOWN_STEPS = 20;

/**
 * UTF-8 cannot encode a lone surrogate. Without its native module, msgpackr 2.1.3 drops a leading
 * byte order mark from a string of more than 64 bytes.
 */
const needsEscaping = (text: string): boolean =>
  text.charCodeAt(0) === 0xfeff || !isWellFormed(text);

/** msgpackr renames `__proto__` when decoding. */
const isAlteredKey = (key: string): boolean => key === '__proto__' || needsEscaping(key);

const isIdentifier = (name: string): boolean =>
  consistsOf(name, `${WORD_CHARACTERS}$`) && !DIGITS.includes(name.charAt(0));

/** The class that msgpackr has seen. Under jsdom, a `Buffer` is no instance of it. */
const OwnBytes = Uint8Array;

type ViewClass = new (buffer: ArrayBuffer) => ArrayBufferView;

const VIEW_CLASSES: ReadonlyMap<string, ViewClass> = new Map(
  Object.entries({
    Int8Array,
    Uint8Array,
    Uint8ClampedArray,
    Int16Array,
    Uint16Array,
    Int32Array,
    Uint32Array,
    Float32Array,
    Float64Array,
    BigInt64Array,
    BigUint64Array,
    DataView,
  }),
);

/** A property name, an array index, or the position of a member of a `Map` or `Set`. */
type Step = string | number | { readonly of: 'keys' | 'values'; readonly index: number };

function formatStep(step: Step): string {
  if (typeof step === 'object') return `.${step.of}()[${step.index}]`;
  const isName = typeof step === 'string' && isIdentifier(step);
  return isName ? `.${step}` : `[${JSON.stringify(step)}]`;
}

/** The built-in type of an object, such as `Map`; `Object` for an instance of an ordinary class. */
function tagOf(value: object): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}

/** The name of an object's class; `Object` for a plain object, with or without a prototype. */
function classOf(value: object): string {
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === Object.prototype || prototype === null) return 'Object';
  if (Object.getPrototypeOf(prototype) === null) return 'Object';
  const name = Object.hasOwn(prototype, 'constructor') ? prototype.constructor?.name : undefined;
  return name && name !== 'Object' ? name : 'an unnamed class';
}

function copyBuffer(buffer: ArrayBufferLike, at: number, length: number): ArrayBuffer {
  return new Uint8Array(buffer, at, length).slice().buffer;
}

/** Built-in types that the default serializer keeps, and `JSON.stringify` would alter. */
const NOT_IN_JSON: readonly string[] = ['Date', 'Map', 'Set', 'RegExp', 'ArrayBuffer'];

function checkJsonType(value: unknown): void {
  const refuse = (what: string): never => {
    throw new TypeError(`JSON has no ${what}`);
  };
  if (value === undefined || typeof value === 'bigint') refuse(typeof value);
  if (typeof value === 'number' && !Number.isFinite(value)) refuse(String(value));
  if (typeof value !== 'object' || value === null) return;
  if (ArrayBuffer.isView(value) || NOT_IN_JSON.includes(tagOf(value))) refuse(tagOf(value));
}

/** Whether this is an array or a record of this realm that nothing converts. Runs no getter. */
function isPlain(value: object): boolean {
  const prototype = Array.isArray(value) ? Array.prototype : Object.prototype;
  return Object.getPrototypeOf(value) === prototype && !('then' in value || 'toJSON' in value);
}

/** One traversal of a value. After an exception, `path` leads to the part that caused it. */
class Traversal {
  readonly #steps: Step[] = [];
  readonly #ancestors: object[] = [];
  /** Whether the copy is for `JSON.stringify`, which keeps fewer types. */
  readonly #isJson: boolean;

  constructor(isJson: boolean) {
    this.#isJson = isJson;
  }

  get path(): string {
    const shown = this.#steps.slice(0, SHOWN_STEPS).map(formatStep).join('');
    return `value${shown}${this.#steps.length > SHOWN_STEPS ? '…' : ''}`;
  }

  copy(value: unknown, useToJson = true): unknown {
    if (this.#isJson) checkJsonType(value);
    if (typeof value === 'string') {
      return needsEscaping(value) && !this.#isJson ? new EscapedString(value) : value;
    }
    if (typeof value === 'function' || typeof value === 'symbol') {
      throw new TypeError(`it is a ${typeof value}`);
    }
    if (typeof value !== 'object' || value === null) return value;
    if (ArrayBuffer.isView(value)) return copyView(value);
    const { then, toJSON } = value as { readonly then?: unknown; readonly toJSON?: unknown };
    if (typeof then === 'function') throw new TypeError('it is a promise; an await is missing');
    if (useToJson && typeof toJSON === 'function' && tagOf(value) !== 'Date') {
      const step = this.#steps.at(-1) ?? '';
      return this.copy(toJSON.call(value, typeof step === 'object' ? '' : String(step)), false);
    }
    this.#enter(value);
    const copy = Array.isArray(value) ? this.#copyArray(value) : this.#copyInstance(value);
    this.#ancestors.pop();
    return copy;
  }

  #enter(value: object): void {
    if (this.#ancestors.includes(value)) throw new TypeError('it is a circular reference');
    if (this.#ancestors.push(value) > MAX_VALUE_DEPTH) {
      throw new RangeError(`it is nested more than ${MAX_VALUE_DEPTH} levels deep`);
    }
    checkSymbolKeys(value);
  }

  /** Appends the bytes that `pack` would make of the value's copy. */
  write(writer: FrameWriter, value: unknown): void {
    if (typeof value === 'number') writeNumber(writer, value);
    else if (typeof value === 'string') this.#writeText(writer, value);
    else if (typeof value === 'boolean' || value === null) writeConstant(writer, value);
    else if (typeof value !== 'object' || !isPlain(value)) this.#writeCopy(writer, value);
    else if (Array.isArray(value)) this.#writeArray(writer, value);
    else this.#writeObject(writer, value as Record<string, unknown>);
  }

  #writeText(writer: FrameWriter, text: string): void {
    if (writeShortAscii(writer, text)) return;
    if (needsEscaping(text)) this.#writeCopy(writer, text);
    else writeString(writer, text);
  }

  #writeCopy(writer: FrameWriter, value: unknown): void {
    const copy = this.copy(value);
    writer.data(pack(this.#steps.length === 0 ? requireDefined(copy) : copy));
  }

  #writeArray(writer: FrameWriter, array: readonly unknown[]): void {
    this.#enter(array);
    const { length } = array;
    let holes = 0;
    writeCount(writer, ARRAY, length);
    const steps = this.#steps;
    const depth = steps.length;
    for (let index = 0; index < length; index++) {
      steps[depth] = index;
      const element = array[index];
      if (element === undefined && !(index in array)) holes++;
      if (holes > 0 && length > MAX_SPARSE_LENGTH) break;
      this.write(writer, element);
    }
    if (length > 0) steps.pop();
    if (holes > 0) checkSparseLength(array);
    checkOnlyElements(array, length - holes);
    this.#ancestors.pop();
  }

  #writeObject(writer: FrameWriter, object: Record<string, unknown>): void {
    const keys = Object.keys(object);
    if (keys.some(isAlteredKey)) {
      this.#writeCopy(writer, object);
      return;
    }
    this.#enter(object);
    writeCount(writer, MAP, keys.length);
    const steps = this.#steps;
    const depth = steps.length;
    for (const key of keys) {
      if (!writeShortAscii(writer, key)) writeString(writer, key);
      steps[depth] = key;
      this.write(writer, object[key]);
    }
    if (keys.length > 0) steps.pop();
    this.#ancestors.pop();
  }

  #copyAt(step: Step, value: unknown): unknown {
    this.#steps.push(step);
    const copy = this.copy(value);
    this.#steps.pop();
    return copy;
  }

  /** Reads the property after stepping into it, so that the path names a getter that throws. */
  #copyProperty(holder: object, key: string | number): unknown {
    this.#steps.push(key);
    const copy = this.copy((holder as Record<string | number, unknown>)[key]);
    this.#steps.pop();
    return copy;
  }

  #copyArray(array: readonly unknown[]): unknown[] {
    const { length } = array;
    const copy: unknown[] = [];
    let holes = 0;
    for (let index = 0; index < length; index++) {
      if (isHole(array, index)) holes++;
      copy.push(this.#copyProperty(array, index));
    }
    checkOnlyElements(array, length - holes);
    return copy;
  }

  #copyInstance(value: object): unknown {
    const name = classOf(value);
    if (name === 'Object') return this.#copyObject(value);
    const tag = tagOf(value);
    if (name === tag && Object.keys(value).length > 0) refuseProperties(value, 0);
    // Subclasses count too, because the fake timers of Vitest and Jest replace `Date` with one.
    if (tag === 'Date') return new Date((value as Date).getTime());
    // A class of the application may share a name with a built-in one, or extend it.
    switch (name === tag ? name : undefined) {
      case 'Map':
        return this.#copyMap(value as ReadonlyMap<unknown, unknown>);
      case 'Set':
        return new Set(
          Array.from(value as ReadonlySet<unknown>, (member, index) =>
            this.#copyAt({ of: 'values', index }, member),
          ),
        );
      case 'RegExp':
        return copyRegExp(value as RegExp);
      case 'ArrayBuffer':
        return copyBuffer(value as ArrayBuffer, 0, (value as ArrayBuffer).byteLength);
      default:
        throw new TypeError(
          `it is an instance of ${name}; convert it to plain data, or give it a toJSON method`,
        );
    }
  }

  #copyObject(object: object): unknown {
    const keys = Object.keys(object);
    if (keys.some(isAlteredKey)) {
      const entries = keys.map((key) => [this.copy(key), this.#copyProperty(object, key)] as const);
      return this.#isJson ? Object.fromEntries(entries) : new ObjectEntries(entries);
    }
    const copy: Record<string, unknown> = {};
    for (const key of keys) copy[key] = this.#copyProperty(object, key);
    return copy;
  }

  #copyMap(map: ReadonlyMap<unknown, unknown>): MapEntries {
    return new MapEntries(
      Array.from(map, ([key, value], index) => [
        this.#copyAt({ of: 'keys', index }, key),
        this.#copyAt({ of: 'values', index }, value),
      ]),
    );
  }
}

function isHole(array: readonly unknown[], index: number): boolean {
  if (index in array) return false;
  checkSparseLength(array);
  return true;
}

function checkSparseLength(array: readonly unknown[]): void {
  if (array.length <= MAX_SPARSE_LENGTH) return;
  throw new RangeError(`it is a sparse array of length ${array.length}; use a Map`);
}

function checkOnlyElements(array: readonly unknown[], elements: number): void {
  // `Object.keys` would make a string of every index.
  if (Object.values(array).length > elements) refuseProperties(array, elements);
}

/** For a built-in object with properties of its own, which follow its `elements`. */
function refuseProperties(value: object, elements: number): never {
  const name = JSON.stringify(Object.keys(value)[elements]);
  throw new TypeError(
    `its property ${name} would be lost; store the ${tagOf(value)} and the property in an object`,
  );
}

/** A method, such as one for `util.inspect`, is no data, and neither is a hidden property. */
function checkSymbolKeys(value: object): void {
  for (const key of Object.getOwnPropertySymbols(value)) {
    const { enumerable, value: field } = Object.getOwnPropertyDescriptor(value, key) ?? {};
    if (enumerable && typeof field !== 'function')
      throw new TypeError(`its property ${String(key)} would be lost, because its key is a symbol`);
  }
}

function copyRegExp({ source, flags }: RegExp): RegExp {
  if (!needsEscaping(source)) return new RegExp(source, flags);
  throw new TypeError('its pattern has a lone surrogate or a byte order mark; use a \\u escape');
}

function copyView(view: ArrayBufferView): ArrayBufferView {
  if (isBuffer(view) && view instanceof OwnBytes) return view;
  const tag = tagOf(view);
  const View = VIEW_CLASSES.get(tag);
  if (View === undefined) throw new TypeError(`it is a ${tag}, which has no encoding`);
  const copy = new View(copyBuffer(view.buffer, view.byteOffset, view.byteLength));
  // msgpackr knows only this realm's arrays, and tells a `Buffer` among them by its constructor.
  return isBuffer(view) ? Object.assign(copy, { constructor: view.constructor }) : copy;
}

/**
 * Copies a value for `pack`. Throws `InvalidArgumentError`, naming the path, if a part of it would
 * not come back as it is, or if a getter or `toJSON` method throws.
 */
export function toPackable(value: unknown): unknown {
  return copyValue(value, new Traversal(false));
}

/** Like `toPackable`, for `JSON.stringify`. */
export function toJsonData(value: unknown): unknown {
  return copyValue(value, new Traversal(true));
}

/** Encodes what `toPackable` accepts, and throws like it. The result is a view of a slab. */
export function packValue(value: unknown): Uint8Array {
  const traversal = new Traversal(false);
  try {
    const writer = takeSlab();
    const start = writer.at;
    traversal.write(writer, value);
    return endSlab(writer, start);
  } catch (cause) {
    throw refusalOf(traversal, cause);
  }
}

function copyValue(value: unknown, traversal: Traversal): unknown {
  try {
    return requireDefined(traversal.copy(value));
  } catch (cause) {
    throw refusalOf(traversal, cause);
  }
}

function requireDefined(copy: unknown): unknown {
  if (copy === undefined) throw new TypeError('it is undefined, which stands for a miss');
  return copy;
}

function refusalOf({ path }: Traversal, cause: unknown): InvalidArgumentError {
  return new InvalidArgumentError(`cannot store ${path}: ${messageOf(cause)}`, { cause });
}
