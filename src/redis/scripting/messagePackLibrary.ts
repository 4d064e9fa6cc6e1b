/**
 * The `cmsgpack` table of scripts. A Lua string is any bytes and is packed as `str`, which general
 * MessagePack libraries treat as UTF-8. The format is at https://msgpack.org.
 */
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { ConversionSize, MAX_DEPTH } from './conversions.js';
import {
  BOOLEAN,
  type LuaVm,
  NUMBER,
  NUMBER_CHARGE,
  STRING,
  TABLE,
  TEXT_BYTE_CHARGE,
} from './luaVm.js';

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

/** Appends a tag, and an integer of `2 ** size` bytes. */
function packInteger(out: FrameWriter, tag: number, size: number, value: number): void {
  out.u8(tag);
  const at = out.extend(1 << size);
  const high = Math.floor(value / 2 ** 32);
  for (let n = 0, to = out.at - 1; to >= at; n++, to--)
    out.bytes[to] = (n < 4 ? value : high) >> (8 * (n & 3));
}

function packHeader(out: FrameWriter, { short, limit, tags }: Family, length: number): void {
  const size = length < 2 ** 8 && tags[0] !== undefined ? 0 : length < 2 ** 16 ? 1 : 2;
  if (length < limit) out.u8(short + length);
  else packInteger(out, tags[size] as number, size, length);
}

function packNumber(out: FrameWriter, value: number): void {
  if (!Number.isInteger(value) || value >= 2 ** 63 || value < -(2 ** 63)) {
    const isSingle = Math.fround(value) === value;
    out.u8(isSingle ? FLOAT32_TAG : FLOAT64_TAG);
    const at = out.extend(isSingle ? 4 : 8);
    if (isSingle) out.view.setFloat32(at, value);
    else out.view.setFloat64(at, value);
  } else if (value >= -32 && value < 128) out.u8(value);
  else {
    const range = value < 0 ? -2 * value - 1 : value;
    const size = range < 2 ** 8 ? 0 : range < 2 ** 16 ? 1 : range < 2 ** 32 ? 2 : 3;
    packInteger(out, (value < 0 ? INT8_TAG : UINT8_TAG) + size, size, value);
  }
}

function pack(vm: LuaVm, out: FrameWriter, size: ConversionSize, slot: number, depth = 0): void {
  const type = vm.typeOf(slot);
  const length = type === STRING ? vm.lengthOf(vm.stringOf(slot)) : 0;
  size.add(length);
  if (type === STRING) {
    packHeader(out, STR, length);
    vm.appendString(vm.stringOf(slot), out);
  } else if (type === NUMBER) packNumber(out, vm.numberOf(slot));
  else if (type === BOOLEAN) out.u8(vm.booleanOf(slot) ? TRUE_TAG : FALSE_TAG);
  else if (type !== TABLE || depth === MAX_PACKED_DEPTH) out.u8(NIL_TAG);
  else {
    vm.pushCopy(slot);
    if (vm.reserve()) packTable(vm, out, size, depth + 1);
    else out.u8(NIL_TAG);
    vm.pop();
  }
}

function packTable(vm: LuaVm, out: FrameWriter, size: ConversionSize, depth: number): void {
  const { count, highest } = vm.countKeys();
  packHeader(out, highest === count ? ARRAY : MAP, count);
  if (highest === count) {
    for (let position = 1; position <= count; position++)
      pack(vm, out, size, vm.elementAt(position), depth);
    return;
  }
  vm.forEachPair((key, value) => {
    pack(vm, out, size, key, depth);
    pack(vm, out, size, value, depth);
  });
}

/** Reads the first argument where it is in Lua's heap. */
class Unpacker {
  readonly #vm: LuaVm;
  #at: number;
  readonly #end: number;

  constructor(vm: LuaVm) {
    this.#vm = vm;
    this.#at = vm.c.luaL_checklstring(vm.state, 1, 0);
    this.#end = this.#at + vm.chargeString(this.#at, TEXT_BYTE_CHARGE);
  }

  get isAtEnd(): boolean {
    return this.#at === this.#end;
  }

  /** Returns the address of the bytes. */
  #take(length: number): number {
    if (length > this.#end - this.#at) this.#vm.raise('Missing bytes in input.');
    this.#at += length;
    return this.#at - length;
  }

  /** Reads an integer of `2 ** size` bytes. */
  #integer(size: number, isSigned = false): number {
    if (size === 3) return this.#integer(2, isSigned) * 2 ** 32 + this.#integer(2);
    const { heap } = this.#vm;
    let at = this.#take(1 << size);
    let value = isSigned ? heap.readInt8(at) : (heap[at] as number);
    while (++at < this.#at) value = value * 256 + (heap[at] as number);
    return value;
  }

  /** Undefined if the tag is of another family. */
  #lengthOf({ short, limit, tags }: Family, tag: number): number | undefined {
    if (tag >= short && tag < short + limit) return tag - short;
    const size = tags.indexOf(tag);
    return size < 0 ? undefined : this.#integer(size);
  }

  #reserve(depth: number): void {
    const vm = this.#vm;
    if (depth > MAX_DEPTH || !vm.reserve()) vm.raise('too many or too deeply nested values');
  }

  /** Pushes the next value. */
  unpack(depth: number): void {
    const vm = this.#vm;
    vm.charge(2 * NUMBER_CHARGE);
    if (depth === 1) this.#reserve(depth);
    const tag = vm.heap[this.#take(1)] as number;
    const length = this.#lengthOf(STR, tag);
    if (length !== undefined) vm.pushFromHeap(this.#take(length), length);
    else if (tag < 0x80 || tag >= 0xe0) vm.pushNumber((tag << 24) >> 24);
    else if (tag >= UINT8_TAG && tag <= INT8_TAG + 3)
      vm.pushNumber(this.#integer(tag & 3, tag >= INT8_TAG));
    else if (tag === FLOAT32_TAG) vm.pushNumber(vm.heap.readFloatBE(this.#take(4)));
    else if (tag === FLOAT64_TAG) vm.pushNumber(vm.heap.readDoubleBE(this.#take(8)));
    else if (tag === NIL_TAG) vm.pushNil();
    else if (tag === TRUE_TAG || tag === FALSE_TAG) vm.pushBoolean(tag === TRUE_TAG);
    else this.#unpackTable(tag, depth + 1);
  }

  #unpackTable(tag: number, depth: number): void {
    const vm = this.#vm;
    const elements = this.#lengthOf(ARRAY, tag);
    const count = elements ?? this.#lengthOf(MAP, tag) ?? vm.raise('Bad data format in input.');
    if (count > 0) this.#reserve(depth);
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
      const size = new ConversionSize(vm);
      vm.pushWritten((out) => {
        for (let index = 1; index <= top; index++) pack(vm, out, size, vm.slot(index));
      });
      return 1;
    },
    unpack: () => {
      const unpacker = new Unpacker(vm);
      let count = 0;
      for (; !unpacker.isAtEnd; count++) unpacker.unpack(1);
      return count;
    },
  });
}
