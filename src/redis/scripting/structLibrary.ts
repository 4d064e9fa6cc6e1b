/**
 * The `struct` table of scripts, which converts between Lua values and C structures. The formats
 * are those of Redis' "Lua API reference", with the sizes of a 64-bit little-endian machine.
 */
import { COST, chargeWork } from '../../base/workBudget.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { copyRange } from '../../protocol/resp/replyWriter.js';
import { ConversionSize } from './conversions.js';
import { type LuaVm, NIL } from './luaVm.js';

/** In bytes. A number after `i`, `I` or `c` replaces it. The others with 0 have no fixed size. */
// biome-ignore format: a table
const SIZES = new Map(Object.entries({
  b: 1, B: 1, h: 2, H: 2, i: 4, I: 4, l: 8, L: 8, T: 8, f: 4, d: 8, x: 1, c: 1, s: 0,
}));
const SIGNED = 'bhil';
const INTEGER_BYTES_MAX = 32;
const NATIVE_ALIGNMENT = 8;
const TOO_SHORT = 'data string too short';

/** A number in little-endian order. Only the lowest eight bytes of an integer count. */
const numberBytes = new Uint8Array(INTEGER_BYTES_MAX);
const numberView = new DataView(numberBytes.buffer);

/** Steps through the fields of the format in the first argument. */
class Format {
  /** The letter and the size of the current field. */
  code = '';
  size = 0;
  readonly #vm: LuaVm;
  readonly #text: string;
  #at = 0;
  #isBigEndian = false;
  #alignment = 1;

  constructor(vm: LuaVm) {
    this.#vm = vm;
    this.#text = vm.textArgument(1);
  }

  /** Returns false after the last field. The format is a C string, so a zero ends it too. */
  next(): boolean {
    for (;;) {
      chargeWork(4 * COST.step);
      const code = this.#text[this.#at++] ?? '\0';
      const size = SIZES.get(code);
      if (size !== undefined) return this.#beginField(code, size);
      if (code === '\0') return false;
      if (code === '<' || code === '>') this.#isBigEndian = code === '>';
      else if (code === '!') this.#setAlignment(this.#number(NATIVE_ALIGNMENT));
      else if (code !== ' ') this.#vm.raiseBadArgument(1, `invalid format option '${code}'`);
    }
  }

  #beginField(code: string, size: number): true {
    this.code = code;
    this.size = code === 'i' || code === 'I' || code === 'c' ? this.#number(size) : size;
    if (code !== 'c' && this.size > INTEGER_BYTES_MAX)
      this.#vm.raise(`integral size ${this.size} is larger than limit of ${INTEGER_BYTES_MAX}`);
    return true;
  }

  #setAlignment(bytes: number): void {
    if (bytes === 0 || (bytes & (bytes - 1)) !== 0)
      this.#vm.raise(`alignment ${bytes} is not a power of 2`);
    this.#alignment = bytes;
  }

  #number(absent: number): number {
    let value: number | undefined;
    for (; ; this.#at++) {
      const digit = this.#text.charCodeAt(this.#at) - 0x30;
      if (!(digit >= 0 && digit <= 9)) return value ?? absent;
      value = 10 * (value ?? 0) + digit;
      if (value >= 2 ** 31) this.#vm.raise('integral size overflow');
    }
  }

  /** The bytes that align the current field, if the previous one ends at `offset`. */
  paddingAt(offset: number): number {
    if (this.size === 0 || this.code === 'c') return 0;
    const unit = Math.min(this.size, this.#alignment);
    return (unit - (offset & (unit - 1))) & (unit - 1);
  }

  /** Where the current field has byte `n` of `numberBytes`. */
  positionOf(n: number): number {
    return this.#isBigEndian ? this.size - 1 - n : n;
  }
}

/** A number beyond 64 bits gets the result that C has on x86-64. */
function toInteger(value: number): number {
  return value >= 2 ** 64 ? 0 : value >= -(2 ** 63) ? Math.trunc(value) : 2 ** 63;
}

function packNumber(out: FrameWriter, format: Format, value: number): void {
  if (format.code === 'f') numberView.setFloat32(0, value, true);
  else if (format.code === 'd') numberView.setFloat64(0, value, true);
  else {
    const integer = toInteger(value);
    numberView.setUint32(0, integer, true);
    numberView.setUint32(4, Math.floor(integer / 2 ** 32), true);
  }
  const at = out.extend(format.size);
  for (let n = 0; n < format.size; n++)
    out.bytes[at + format.positionOf(n)] = numberBytes[n] as number;
}

function pack(vm: LuaVm, out: FrameWriter, format: Format): void {
  const total = new ConversionSize(vm);
  for (let index = 2; format.next(); ) {
    const { code, size } = format;
    for (let zeros = code === 'x' ? 1 : format.paddingAt(out.at); zeros > 0; zeros--) out.u8(0);
    if (code === 'c' || code === 's') {
      const address = vm.c.luaL_checklstring(vm.state, index++, 0);
      // Redis names the next argument in this error.
      if (vm.lengthOf(address) < size) vm.raiseBadArgument(index, 'string too short');
      const length = size || vm.lengthOf(address);
      total.add(length);
      chargeWork(length * COST.byte);
      copyRange(vm.view, address, address + length, out);
      if (code === 's') out.u8(0);
    } else if (code !== 'x') packNumber(out, format, vm.numberArgument(index++));
  }
}

function unpackNumber({ heap }: LuaVm, format: Format, at: number): number {
  const { code, size } = format;
  const isSigned = SIGNED.includes(code);
  let extension = 0;
  for (let n = 0; n < 8; n++) {
    const byte = n < size ? (heap[at + format.positionOf(n)] as number) : extension;
    extension = isSigned && byte >= 0x80 ? 0xff : 0;
    numberBytes[n] = byte;
  }
  if (code === 'f') return numberView.getFloat32(0, true);
  if (code === 'd') return numberView.getFloat64(0, true);
  const high = numberView.getInt32(4, true);
  return (isSigned ? high : high >>> 0) * 2 ** 32 + numberView.getUint32(0, true);
}

/** Pops the last result, which is the size of a `c0`. */
function takeSize(vm: LuaVm, results: number): number {
  if (results === 0 || !vm.c.lua_isnumber(vm.state, -1))
    vm.raise("format 'c0' needs a previous size");
  const size = toInteger(vm.numberAt(-1));
  vm.pop();
  return size;
}

/** Pushes the values, and then the position after them. */
function unpack(vm: LuaVm): number {
  const format = new Format(vm);
  const data = vm.c.luaL_checklstring(vm.state, 2, 0);
  const length = vm.lengthOf(data);
  let offset = vm.typeAt(3) > NIL ? Math.trunc(vm.numberArgument(3)) - 1 : 0;
  if (offset === -1) vm.raiseBadArgument(3, 'offset must be 1 or greater');
  const { top } = vm;
  while (format.next()) {
    const { code } = format;
    offset += format.paddingAt(offset);
    const size = code === 'c' && format.size === 0 ? takeSize(vm, vm.top - top) : format.size;
    if (!(offset >= 0 && size >= 0 && offset + size <= length)) vm.raiseBadArgument(2, TOO_SHORT);
    if (!vm.reserve()) vm.raise('stack overflow (too many results)');
    const at = data + offset;
    offset += size;
    if (code === 's') {
      // Lua ends each string with a zero of its own.
      const end = vm.heap.indexOf(0, at);
      chargeWork((end - at) * COST.byte);
      if (end === data + length) vm.raise('unfinished string in data');
      vm.pushFromHeap(at, end - at);
      offset = end + 1 - data;
    } else if (code === 'c') vm.pushFromHeap(at, size);
    else if (code !== 'x') vm.pushNumber(unpackNumber(vm, format, at));
  }
  vm.pushNumber(offset + 1);
  return vm.top - top;
}

function sizeOf(vm: LuaVm, format: Format): number {
  let bytes = 0;
  while (format.next()) {
    const { code, size } = format;
    if (code === 's' || (code === 'c' && size === 0))
      vm.raiseBadArgument(1, `option '${code === 's' ? code : 'c0'}' has no fixed size`);
    bytes += format.paddingAt(bytes) + size;
  }
  return bytes;
}

export function openStructLibrary(vm: LuaVm): void {
  vm.setFunctions({
    pack: () => {
      const format = new Format(vm);
      // As in Redis, an error calls a missing argument nil.
      vm.pushNil();
      vm.pushWritten((out) => pack(vm, out, format));
      return 1;
    },
    unpack: () => unpack(vm),
    size: () => {
      vm.pushNumber(sizeOf(vm, new Format(vm)));
      return 1;
    },
  });
}
