/**
 * The `cjson` table of scripts: Lua CJSON with its default settings. Strings are bytes that need
 * not be UTF-8, and the order of an object's keys is Lua's, so `JSON` cannot do the work.
 */
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { ConversionSize, MAX_DEPTH } from './conversions.js';
import {
  BOOLEAN,
  LIGHT_USERDATA,
  type LuaVm,
  NIL,
  NUMBER,
  STRING,
  TABLE,
  TYPE_NAMES,
} from './luaVm.js';

/** A longer array is an error if over half of its elements are nil. */
const SPARSE_SAFE_LENGTH = 10;

class Encoder {
  readonly #vm: LuaVm;
  readonly #size = new ConversionSize();

  constructor(vm: LuaVm) {
    this.#vm = vm;
  }

  /** Encodes the value on top. */
  encode(depth: number): string {
    const vm = this.#vm;
    const type = vm.typeAt(-1);
    this.#size.add();
    if (type === STRING) return this.#string(-1);
    if (type === NUMBER) return this.#number(-1);
    if (type === BOOLEAN) return `${vm.booleanAt(-1)}`;
    if (type === NIL || type === LIGHT_USERDATA) return 'null';
    if (type !== TABLE) vm.raise(`Cannot serialise ${TYPE_NAMES[type]}: type not supported`);
    if (depth > MAX_DEPTH || !vm.reserve())
      vm.raise(`Cannot serialise, excessive nesting (${depth})`);
    const length = this.#arrayLength();
    return length > 0 ? this.#array(length, depth + 1) : this.#object(depth + 1);
  }

  #string(index: number): string {
    const text = this.#vm.textAt(index);
    let quoted = '';
    // In pieces, because escaping can multiply both the size and the time.
    for (let at = 0; at < text.length; at += 65_536) {
      const piece = JSON.stringify(text.slice(at, at + 65_536)).slice(1, -1);
      const escaped = piece.replaceAll('/', '\\/').replaceAll('\x7f', '\\u007f');
      chargeWork(escaped.length * COST.step);
      this.#size.add(escaped.length);
      quoted += escaped;
    }
    return `"${quoted}"`;
  }

  /** Lua's own format, `%.14g`, is also CJSON's. It converts in place, so it gets a copy. */
  #number(index: number): string {
    const vm = this.#vm;
    if (!Number.isFinite(vm.numberAt(index)))
      vm.raise('Cannot serialise number: must not be NaN or Inf');
    vm.c.lua_pushvalue(vm.state, index);
    const text = vm.textAt(-1);
    vm.pop();
    return text;
  }

  /** The highest key if all keys are positive integers, and otherwise 0. */
  #arrayLength(): number {
    const vm = this.#vm;
    let length = 0;
    let count = 0;
    vm.forEachPair(() => {
      const key = vm.typeAt(-2) === NUMBER ? vm.numberAt(-2) : 0;
      length = Number.isInteger(key) && key >= 1 ? Math.max(length, key) : Number.NaN;
      count++;
    });
    if (length > Math.max(2 * count, SPARSE_SAFE_LENGTH))
      vm.raise('Cannot serialise table: excessively sparse array');
    return length || 0;
  }

  #array(length: number, depth: number): string {
    const vm = this.#vm;
    let text = '';
    for (let position = 1; position <= length; position++) {
      vm.c.lua_rawgeti(vm.state, -1, position);
      text += (position > 1 ? ',' : '') + this.encode(depth);
      vm.pop();
    }
    return `[${text}]`;
  }

  #object(depth: number): string {
    const vm = this.#vm;
    let text = '';
    vm.forEachPair(() => {
      const type = vm.typeAt(-2);
      if (type !== STRING && type !== NUMBER)
        vm.raise(`Cannot serialise ${TYPE_NAMES[type]}: table key must be a number or string`);
      const key = type === STRING ? this.#string(-2) : `"${this.#number(-2)}"`;
      text += `${text ? ',' : ''}${key}:${this.encode(depth)}`;
    });
    return `{${text}}`;
  }
}

const WHITESPACE = /[ \t\r\n]*/y;
/** CJSON also accepts what else `strtod` does. */
const SCALAR = /true|false|null|[-+]?(?:0x[\da-f]+|\d+\.?\d*(?:e[-+]?\d+)?|inf(?:inity)?|nan)/iy;
const PLAIN_TEXT = /[^"\\\0]*/y;
const ESCAPE = /\\(?:["\\/bfnrt]|ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|u(?!d[89a-f])[\da-f]{4})/iy;
const PUNCTUATION: Readonly<Record<string, string>> = {
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ':': 'T_COLON',
  ',': 'T_COMMA',
  '': 'T_END',
};

class Decoder {
  readonly #vm: LuaVm;
  readonly #text: string;
  #at = 0;
  /** The current token: its name in CJSON's messages, its position and its content. */
  #token = '';
  #tokenAt = 0;
  #content = '';

  constructor(vm: LuaVm, text: string) {
    this.#vm = vm;
    this.#text = text;
  }

  /** Pushes the value. */
  decode(): void {
    this.#next();
    this.#value(1);
    if (this.#next() !== 'T_END') this.#fail('the end');
  }

  #fail(expected: string): never {
    const position = this.#tokenAt + 1;
    return this.#vm.raise(`Expected ${expected} but found ${this.#token} at character ${position}`);
  }

  #match(pattern: RegExp): string {
    pattern.lastIndex = this.#at;
    const text = pattern.exec(this.#text)?.[0] ?? '';
    this.#at += text.length;
    return text;
  }

  #next(): string {
    chargeWork(COST.object);
    this.#match(WHITESPACE);
    this.#tokenAt = this.#at;
    const first = this.#text.charAt(this.#at);
    const punctuation = PUNCTUATION[first];
    if (punctuation !== undefined || first === '"') this.#at++;
    this.#token = punctuation ?? (first === '"' ? this.#string() : this.#scalar());
    return this.#token;
  }

  #scalar(): string {
    const text = this.#match(SCALAR);
    this.#content = text;
    if (text === 'true' || text === 'false') return 'T_BOOLEAN';
    if (text === 'null') return 'T_NULL';
    if (text === '' && this.#text[this.#at] === '-') return 'invalid number';
    return /^(true|false|null|)$/i.test(text) ? 'invalid token' : 'T_NUMBER';
  }

  #string(): string {
    this.#content = this.#match(PLAIN_TEXT);
    while (this.#text[this.#at] === '\\') {
      chargeWork(COST.number);
      chargeObjects(1);
      const letter = this.#text.charAt(this.#at + 1);
      const sequence = /["\\/bfnrtu]/.test(letter) ? this.#match(ESCAPE) : '';
      if (sequence === '' || sequence[7] === 'U') {
        this.#tokenAt = this.#at - sequence.length;
        return letter === 'u' ? 'invalid unicode escape code' : 'invalid escape code';
      }
      const character: string = JSON.parse(`"${sequence}"`);
      this.#content += Buffer.from(character).toString('latin1') + this.#match(PLAIN_TEXT);
    }
    if (this.#text[this.#at++] === '"') return 'T_STRING';
    this.#tokenAt = this.#at - 1;
    return 'unexpected end of string';
  }

  #value(depth: number): void {
    const vm = this.#vm;
    const token = this.#token;
    if (token === 'T_STRING') vm.pushString(this.#content);
    else if (token === 'T_BOOLEAN') vm.pushBoolean(this.#content === 'true');
    else if (token === 'T_NULL') vm.c.lua_pushlightuserdata(vm.state, 0);
    else if (token === 'T_NUMBER') {
      vm.pushString(this.#content);
      const value = vm.numberAt(-1);
      vm.pop();
      vm.pushNumber(value);
    } else if (token === 'T_ARR_BEGIN' || token === 'T_OBJ_BEGIN') {
      if (depth > MAX_DEPTH || !vm.reserve())
        vm.raise(`Found too many nested data structures (${depth}) at character ${this.#at}`);
      vm.pushTable();
      if (token === 'T_ARR_BEGIN') this.#array(depth + 1);
      else this.#object(depth + 1);
    } else this.#fail('value');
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
      vm.pushString(this.#content);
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
    encode: withOneArgument(() => vm.pushString(new Encoder(vm).encode(1))),
    decode: withOneArgument(() => new Decoder(vm, vm.textArgument(1)).decode()),
  });
  vm.c.lua_pushlightuserdata(vm.state, 0);
  vm.setField('null');
}
