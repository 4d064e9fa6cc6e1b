/**
 * The `cmsgpack` table of scripts. A Lua string is any bytes and is packed as `str`, which general
 * MessagePack libraries treat as UTF-8. The format is at https://msgpack.org.
 */
import { COST, chargeWork } from '../../base/workBudget.js';
import { ConversionSize, MAX_DEPTH } from './conversions.js';
import { BOOLEAN, type LuaVm, NUMBER, STRING, TABLE } from './luaVm.js';

/** As in Redis, tables that are nested deeper become nil. */
const MAX_PACKED_DEPTH = 16;

const NIL_TAG = 0xc0;
const FALSE_TAG = 0xc2;
const TRUE_TAG = 0xc3;
const FLOAT32_TAG = 0xca;
const FLOAT64_TAG = 0xcb;
/** Each is followed by the tags of 2, 4 and 8 bytes. */
const UINT8_TAG = 0xcc;
const INT8_TAG = 0xd0;

/** A length below `limit` is added to `short`. `tags` are those of lengths of 1, 2 and 4 bytes. */
const STR = { short: 0xa0, limit: 32, tags: [0xd9, 0xda, 0xdb] };
const ARRAY = { short: 0x90, limit: 16, tags: [undefined, 0xdc, 0xdd] };
const MAP = { short: 0x80, limit: 16, tags: [undefined, 0xde, 0xdf] };
type Family = typeof STR | typeof ARRAY;

/** Bytes are Latin-1 text in this file. */
const byte = String.fromCharCode;
const scratch = Buffer.alloc(8);

function bigEndian(value: number, bytes: number): string {
  scratch.writeBigUInt64BE(BigInt.asUintN(64, BigInt(value)));
  return scratch.toString('latin1', 8 - bytes);
}

function header({ short, limit, tags }: Family, length: number): string {
  if (length < limit) return byte(short + length);
  const size = tags.findIndex((tag, n) => tag !== undefined && length < 256 ** (2 ** n));
  return byte(tags[size] as number) + bigEndian(length, 2 ** size);
}

function packNumber(value: number): string {
  if (!Number.isInteger(value) || value >= 2 ** 63 || value < -(2 ** 63)) {
    const isSingle = Math.fround(value) === value;
    const end = isSingle ? scratch.writeFloatBE(value) : scratch.writeDoubleBE(value);
    return byte(isSingle ? FLOAT32_TAG : FLOAT64_TAG) + scratch.toString('latin1', 0, end);
  }
  if (value >= -32 && value < 128) return byte(value & 0xff);
  const fits = (range: number): boolean => (value < 0 ? value >= -range / 2 : value < range);
  const size = [2 ** 8, 2 ** 16, 2 ** 32, 2 ** 64].findIndex(fits);
  return byte((value < 0 ? INT8_TAG : UINT8_TAG) + size) + bigEndian(value, 2 ** size);
}

/** Packs the value at `index`. */
function pack(vm: LuaVm, size: ConversionSize, index: number, depth: number): string {
  const type = vm.typeAt(index);
  const text = type === STRING ? vm.textAt(index) : '';
  size.add(text.length);
  if (type === STRING) return header(STR, text.length) + text;
  if (type === NUMBER) return packNumber(vm.numberAt(index));
  if (type === BOOLEAN) return byte(vm.booleanAt(index) ? TRUE_TAG : FALSE_TAG);
  if (type !== TABLE || depth === MAX_PACKED_DEPTH || !vm.reserve()) return byte(NIL_TAG);
  vm.c.lua_pushvalue(vm.state, index);
  let count = 0;
  let highest = 0;
  vm.forEachPair(() => {
    const key = vm.typeAt(-2) === NUMBER ? vm.numberAt(-2) : 0;
    highest = Number.isInteger(key) && key >= 1 ? Math.max(highest, key) : Number.NaN;
    count++;
  });
  let packed = header(highest === count ? ARRAY : MAP, count);
  if (highest === count) {
    for (let position = 1; position <= count; position++) {
      vm.c.lua_rawgeti(vm.state, -1, position);
      packed += pack(vm, size, -1, depth + 1);
      vm.pop();
    }
  } else {
    vm.forEachPair(() => {
      packed += pack(vm, size, -2, depth + 1) + pack(vm, size, -1, depth + 1);
    });
  }
  vm.pop();
  return packed;
}

class Unpacker {
  readonly #vm: LuaVm;
  readonly #bytes: Buffer;
  #at = 0;

  constructor(vm: LuaVm, bytes: Buffer) {
    this.#vm = vm;
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  #take(length: number): Buffer {
    if (this.#at + length > this.#bytes.length) this.#vm.raise('Missing bytes in input.');
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  /** Undefined if the tag is of another family. */
  #lengthOf({ short, limit, tags }: Family, tag: number): number | undefined {
    if (tag >= short && tag < short + limit) return tag - short;
    const size = tags.indexOf(tag);
    return size < 0 ? undefined : this.#take(2 ** size).readUIntBE(0, 2 ** size);
  }

  #numberOf(tag: number): number | undefined {
    if (tag < 0x80 || tag >= 0xe0) return (tag << 24) >> 24;
    if (tag === FLOAT32_TAG) return this.#take(4).readFloatBE();
    if (tag === FLOAT64_TAG) return this.#take(8).readDoubleBE();
    if (tag < UINT8_TAG || tag > INT8_TAG + 3) return undefined;
    const bytes = 2 ** (tag & 3);
    const value = BigInt(`0x${this.#take(bytes).toString('hex')}`);
    return Number(tag < INT8_TAG ? value : BigInt.asIntN(8 * bytes, value));
  }

  /** Pushes the next value. */
  unpack(depth: number): void {
    const vm = this.#vm;
    chargeWork(2 * COST.number);
    if (depth > MAX_DEPTH || !vm.reserve()) vm.raise('too many or too deeply nested values');
    const tag = this.#take(1).readUInt8();
    const number = this.#numberOf(tag);
    const length = this.#lengthOf(STR, tag);
    if (number !== undefined) vm.pushNumber(number);
    else if (length !== undefined) vm.pushString(this.#take(length));
    else if (tag === NIL_TAG) vm.pushNil();
    else if (tag === TRUE_TAG || tag === FALSE_TAG) vm.pushBoolean(tag === TRUE_TAG);
    else this.#unpackTable(tag, depth + 1);
  }

  #unpackTable(tag: number, depth: number): void {
    const vm = this.#vm;
    const elements = this.#lengthOf(ARRAY, tag);
    const count = elements ?? this.#lengthOf(MAP, tag) ?? vm.raise('Bad data format in input.');
    vm.pushTable();
    for (let position = 1; position <= count; position++) {
      if (elements === undefined) this.unpack(depth);
      else vm.pushNumber(position);
      this.unpack(depth);
      vm.c.lua_rawset(vm.state, -3);
    }
  }
}

export function openMessagePackLibrary(vm: LuaVm): void {
  vm.setFunctions({
    pack: () => {
      const { top } = vm;
      if (top === 0) vm.raiseBadArgument(0, 'MessagePack pack needs input.');
      const size = new ConversionSize();
      let packed = '';
      for (let index = 1; index <= top; index++) packed += pack(vm, size, index, 0);
      vm.pushString(packed);
      return 1;
    },
    unpack: () => {
      const unpacker = new Unpacker(vm, Buffer.from(vm.textArgument(1), 'latin1'));
      let count = 0;
      for (; !unpacker.isAtEnd; count++) unpacker.unpack(1);
      return count;
    },
  });
}
