/**
 * The `cjson` table of scripts: Lua CJSON with its default settings. Strings are bytes that need
 * not be UTF-8, and the order of an object's keys is Lua's, so `JSON` cannot do the work.
 */
import { copyInto } from '../../base/byteRanges.js';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { ConversionSize, MAX_DEPTH } from './conversions.js';
import {
  BOOLEAN,
  LIGHT_USERDATA,
  type LuaVm,
  NIL,
  NUMBER,
  OBJECT_CHARGE,
  STEP_CHARGE,
  STRING,
  TABLE,
  TEXT_BYTE_CHARGE,
  TYPE_NAMES,
} from './luaVm.js';

/** A longer array is an error if over half of its elements are nil. */
const SPARSE_SAFE_LENGTH = 10;

const code = (character: string): number => character.charCodeAt(0);
const QUOTE = code('"');
const BACKSLASH = code('\\');
const MINUS = code('-');
const POINT = code('.');
const ZERO = code('0');

const ESCAPED = '"\\/\b\f\n\r\t';
const ESCAPE_LETTERS = '"\\/bfnrt';
/** By byte. Empty for one that stands for itself. */
const ESCAPES = Array.from({ length: 256 }, (_, byte) => {
  const letter = ESCAPE_LETTERS[ESCAPED.indexOf(String.fromCharCode(byte))];
  if (letter !== undefined) return `\\${letter}`;
  return byte < 0x20 || byte === 0x7f ? `\\u${byte.toString(16).padStart(4, '0')}` : '';
}).map((text) => Buffer.from(text));
const ENCODED_LENGTHS = Uint8Array.from(ESCAPES, ({ length }) => length || 1);

/** Appends what `%.14g` prints, if that is exact and has no exponent. C's code is much slower. */
function writeShortNumber(out: FrameWriter, value: number): boolean {
  const magnitude = Math.abs(value);
  if (magnitude < 1e-4 && !Object.is(value, 0)) return false;
  for (let scale = 1, decimals = 0; magnitude * scale < 1e14; scale *= 10, decimals++) {
    let rest = Math.round(magnitude * scale);
    if (rest / scale !== magnitude) continue;
    if (value < 0) out.u8(MINUS);
    let digits = 1;
    for (let limit = 10; magnitude >= limit; limit *= 10) digits++;
    const start = out.extend(decimals > 0 ? digits + 1 + decimals : digits);
    for (let to = out.at - 1; to >= start; to--) {
      const higher = to === start + digits ? rest : Math.floor(rest / 10);
      out.bytes[to] = to === start + digits ? POINT : ZERO + rest - 10 * higher;
      rest = higher;
    }
    return true;
  }
  return false;
}

class Encoder {
  readonly #vm: LuaVm;
  readonly #out: FrameWriter;
  readonly #size: ConversionSize;

  constructor(vm: LuaVm, out: FrameWriter) {
    this.#vm = vm;
    this.#out = out;
    this.#size = new ConversionSize(vm);
  }

  encode(slot: number, depth: number): void {
    const vm = this.#vm;
    const type = vm.typeOf(slot);
    this.#size.add();
    if (type === STRING) this.#string(slot);
    else if (type === NUMBER) this.#number(slot);
    else if (type === BOOLEAN) this.#out.data(vm.booleanOf(slot) ? 'true' : 'false');
    else if (type === NIL || type === LIGHT_USERDATA) this.#out.data('null');
    else if (type === TABLE) this.#table(slot, depth);
    else vm.raise(`Cannot serialise ${TYPE_NAMES[type]}: type not supported`);
  }

  #string(slot: number): void {
    const vm = this.#vm;
    const { heap } = vm;
    const start = vm.stringOf(slot);
    const end = start + vm.chargeString(start, TEXT_BYTE_CHARGE);
    // Escapes can multiply both the size and the time, so those are charged first.
    let size = 2;
    for (let at = start; at < end; at++) size += ENCODED_LENGTHS[heap[at] as number] as number;
    this.#size.add(size);
    vm.charge(size * STEP_CHARGE);
    let to = this.#out.extend(size);
    const { bytes } = this.#out;
    bytes[to++] = QUOTE;
    for (let at = start; at < end; at++) {
      const byte = heap[at] as number;
      const length = ENCODED_LENGTHS[byte] as number;
      if (length === 1) bytes[to++] = byte;
      else to = copyInto(bytes, to, ESCAPES[byte] as Buffer, 0, length);
    }
    bytes[to] = QUOTE;
  }

  #number(slot: number): void {
    const vm = this.#vm;
    const value = vm.numberOf(slot);
    if (!Number.isFinite(value)) vm.raise('Cannot serialise number: must not be NaN or Inf');
    vm.charge(OBJECT_CHARGE);
    if (writeShortNumber(this.#out, value)) return;
    // Lua's own format is also CJSON's. It converts in place, so it gets a copy.
    vm.pushNumber(value);
    vm.appendString(vm.addressAt(-1), this.#out);
    vm.pop();
  }

  #table(slot: number, depth: number): void {
    const vm = this.#vm;
    const out = this.#out;
    // The collector could otherwise take it out of a weak table.
    vm.pushCopy(slot);
    if (depth > MAX_DEPTH || !vm.reserve())
      vm.raise(`Cannot serialise, excessive nesting (${depth})`);
    const { count, highest } = vm.countKeys();
    if (highest > Math.max(2 * count, SPARSE_SAFE_LENGTH))
      vm.raise('Cannot serialise table: excessively sparse array');
    out.u8(code(highest > 0 ? '[' : '{'));
    if (highest > 0) {
      for (let position = 1; position <= highest; position++) {
        this.encode(vm.elementAt(position), depth + 1);
        out.u8(code(','));
      }
    } else vm.forEachPair((key, value) => this.#member(key, value, depth + 1));
    // The last comma.
    if (count > 0) out.truncate(out.at - 1);
    out.u8(code(highest > 0 ? ']' : '}'));
    vm.pop();
  }

  #member(key: number, value: number, depth: number): void {
    const out = this.#out;
    const type = this.#vm.typeOf(key);
    if (type === STRING) this.#string(key);
    else if (type === NUMBER) {
      out.u8(QUOTE);
      this.#number(key);
      out.u8(QUOTE);
    } else
      this.#vm.raise(`Cannot serialise ${TYPE_NAMES[type]}: table key must be a number or string`);
    out.u8(code(':'));
    this.encode(value, depth);
    out.u8(code(','));
  }
}

const PUNCTUATION: Readonly<Record<string, string>> = {
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ':': 'T_COLON',
  ',': 'T_COMMA',
  '\0': 'T_END',
};
const TOKENS = Array.from({ length: 256 }, (_, byte) => PUNCTUATION[String.fromCharCode(byte)]);
const HEXADECIMAL = /0x(?:[\da-f]+\.?[\da-f]*|\.[\da-f]+)(?:p[-+]?\d+)?/.source;
const DECIMAL = /(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?|inf(?:inity)?|nan(?:\(\w*\))?/.source;
/** CJSON accepts all that `strtod` does, except a point at the start. */
const OTHER_NUMBER = new RegExp(`^(?!\\.)[-+]?(?:${HEXADECIMAL}|${DECIMAL})`, 'i');
const UNICODE_ESCAPE =
  /^\\u(?:[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2}|(?![dD][89a-fA-F])[\da-fA-F]{4})/;
/** An integer of so many digits, and the power of ten to divide it by, are exact doubles. */
const EXACT_DIGITS = 15;

const isSpace = (byte?: number): boolean => byte === 32 || byte === 10 || byte === 13 || byte === 9;

/** Reads the first argument where it is in Lua's heap. The zero behind it ends every loop. */
class Decoder {
  readonly #vm: LuaVm;
  readonly #start: number;
  #at: number;
  /** The current token: its name in CJSON's messages, and its address. */
  #token = '';
  #tokenAt = 0;

  constructor(vm: LuaVm) {
    this.#vm = vm;
    this.#start = vm.c.luaL_checklstring(vm.state, 1, 0);
    this.#at = this.#start;
  }

  /** Pushes the value. */
  decode(): void {
    const vm = this.#vm;
    const at = this.#start;
    if (vm.chargeString(at, TEXT_BYTE_CHARGE) >= 2 && (vm.heap[at] === 0 || vm.heap[at + 1] === 0))
      vm.raise('JSON parser does not support UTF-16 or UTF-32');
    this.#next();
    this.#value(1);
    if (this.#next() !== 'T_END') this.#fail('the end');
  }

  #fail(expected: string): never {
    const position = this.#tokenAt - this.#start + 1;
    return this.#vm.raise(`Expected ${expected} but found ${this.#token} at character ${position}`);
  }

  /** Also pushes the value of a string or a scalar. */
  #next(): string {
    this.#vm.charge(OBJECT_CHARGE);
    const { heap } = this.#vm;
    let at = this.#at;
    while (isSpace(heap[at])) at++;
    const first = heap[at] as number;
    this.#tokenAt = at;
    this.#at = at + 1;
    this.#token = TOKENS[first] ?? (first === QUOTE ? this.#string() : this.#scalar());
    return this.#token;
  }

  #isWord(word: string): boolean {
    for (let n = 0; n < word.length; n++)
      if (this.#vm.heap[this.#tokenAt + n] !== word.charCodeAt(n)) return false;
    this.#at = this.#tokenAt + word.length;
    return true;
  }

  #scalar(): string {
    const vm = this.#vm;
    if ((vm.heap[this.#tokenAt] as number) <= ZERO + 9) return this.#number();
    const isTrue = this.#isWord('true');
    if (isTrue || this.#isWord('false')) {
      vm.pushBoolean(isTrue);
      return 'T_BOOLEAN';
    }
    if (!this.#isWord('null')) return this.#number();
    vm.c.lua_pushlightuserdata(vm.state, 0);
    return 'T_NULL';
  }

  #number(): string {
    const vm = this.#vm;
    const { heap } = vm;
    const start = this.#tokenAt;
    const first = heap[start] === MINUS ? start + 1 : start;
    let end = first;
    let integer = 0;
    // The scale stays 0 until the decimal point.
    let scale = 0;
    vm.charge(OBJECT_CHARGE);
    for (; TOKENS[heap[end] as number] === undefined && !isSpace(heap[end]); end++) {
      const digit = (heap[end] as number) - ZERO;
      if (heap[end] === POINT && scale === 0 && end > first) scale = 1;
      else {
        integer = digit >= 0 && digit <= 9 ? 10 * integer + digit : Number.NaN;
        scale *= 10;
      }
    }
    this.#at = end;
    if (integer >= 0 && end > first && end - first <= EXACT_DIGITS) {
      vm.pushNumber((first > start ? -integer : integer) / (scale || 1));
      return 'T_NUMBER';
    }
    const text = OTHER_NUMBER.exec(heap.toString('latin1', start, end))?.[0];
    if (text === undefined)
      return first > start || heap[start] === code('+') ? 'invalid number' : 'invalid token';
    this.#at = start + text.length;
    vm.pushFromHeap(start, text.length);
    // Lua's conversion is slower, but also knows the forms that are not decimal.
    const value = Number(text) || vm.numberAt(-1);
    vm.pop();
    vm.pushNumber(value);
    return 'T_NUMBER';
  }

  #string(): string {
    const vm = this.#vm;
    const { heap } = vm;
    let end = this.#at;
    while (heap[end] !== QUOTE && heap[end] !== BACKSLASH && heap[end] !== 0) end++;
    let token = 'T_STRING';
    if (heap[end] === QUOTE) {
      vm.pushFromHeap(this.#at, end - this.#at);
      this.#at = end + 1;
    } else vm.pushWritten((out) => (token = this.#unescape(out)));
    return token;
  }

  /** Appends the rest of a string, and returns the token. */
  #unescape(out: FrameWriter): string {
    const { heap } = this.#vm;
    const start = this.#tokenAt;
    for (let byte = heap[this.#at++] as number; byte !== QUOTE; byte = heap[this.#at++] as number) {
      if (byte !== BACKSLASH && byte !== 0) {
        out.u8(byte);
        continue;
      }
      const at = this.#at - 1;
      this.#tokenAt = at;
      if (byte === 0) return 'unexpected end of string';
      chargeWork(COST.number);
      chargeObjects(1);
      const letter = String.fromCharCode(heap[at + 1] as number);
      const unicode = letter === 'u' && UNICODE_ESCAPE.exec(heap.toString('latin1', at, at + 12));
      const text = unicode
        ? JSON.parse(`"${unicode[0]}"`)
        : ESCAPED[ESCAPE_LETTERS.indexOf(letter)];
      if (text === undefined) return `invalid ${letter === 'u' ? 'unicode ' : ''}escape code`;
      out.data(text);
      this.#at = at + (unicode ? unicode[0].length : 2);
    }
    this.#tokenAt = start;
    return 'T_STRING';
  }

  #value(depth: number): void {
    const vm = this.#vm;
    const token = this.#token;
    if (token === 'T_STRING' || token === 'T_NUMBER' || token === 'T_BOOLEAN') return;
    if (token === 'T_NULL') return;
    if (token !== 'T_ARR_BEGIN' && token !== 'T_OBJ_BEGIN') this.#fail('value');
    const position = this.#at - this.#start;
    if (depth > MAX_DEPTH || !vm.reserve())
      vm.raise(`Found too many nested data structures (${depth}) at character ${position}`);
    vm.pushTable();
    if (token === 'T_ARR_BEGIN') this.#array(depth + 1);
    else this.#object(depth + 1);
  }

  #array(depth: number): void {
    if (this.#next() === 'T_ARR_END') return;
    for (let position = 1; ; position++) {
      this.#value(depth);
      this.#vm.setElement(position);
      if (this.#next() === 'T_ARR_END') return;
      if (this.#token !== 'T_COMMA') this.#fail('comma or array end');
      this.#next();
    }
  }

  #object(depth: number): void {
    const vm = this.#vm;
    if (this.#next() === 'T_OBJ_END') return;
    for (let token = this.#token; ; token = this.#next()) {
      if (token !== 'T_STRING') this.#fail('object key string');
      if (this.#next() !== 'T_COLON') this.#fail('colon');
      this.#next();
      this.#value(depth);
      vm.c.lua_rawset(vm.state, -3);
      if (this.#next() === 'T_OBJ_END') return;
      if (this.#token !== 'T_COMMA') this.#fail('comma or object end');
    }
  }
}

export function openJsonLibrary(vm: LuaVm): void {
  const withOneArgument = (body: () => void) => (): number => {
    if (vm.top !== 1) vm.raiseBadArgument(1, 'expected 1 argument');
    body();
    return 1;
  };
  vm.setFunctions({
    encode: withOneArgument(() =>
      vm.pushWritten((out) => new Encoder(vm, out).encode(vm.slot(1), 1)),
    ),
    decode: withOneArgument(() => new Decoder(vm).decode()),
  });
  vm.c.lua_pushlightuserdata(vm.state, 0);
  vm.setField('null');
}
