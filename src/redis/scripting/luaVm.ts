/**
 * One instance of the interpreter, and binary-safe access to its stack. Its imports reach no file,
 * socket or environment. A JavaScript exception passes through every `pcall` and leaves the
 * instance in an undefined state, so its owner must then discard it. All that it does is charged to
 * the running budget of work.
 */

import { pooledCopy, writeLatin1 } from '../../base/byteRanges.js';
import { MIB } from '../../base/sizes.js';
import { COST, chargeWork, maxHeapBytes, withTemporaryObjects } from '../../base/workBudget.js';
import { bytesOf, copyView, LOOP_BYTES } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { NOTHING_STORED } from '../../protocol/resp/call.js';
import { copyRange } from '../../protocol/resp/replyWriter.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import { PAGE_BYTES, type WasmImports, type WasmModule, webAssembly } from '../../store/wasm.js';
import { type CFunction, type LuaExports, toWasmFunction } from './luaModule.js';
import { CallAborted } from './scriptHost.js';

const NONE = -1;
export const NIL = 0;
export const BOOLEAN = 1;
export const LIGHT_USERDATA = 2;
export const NUMBER = 3;
export const STRING = 4;
export const TABLE = 5;
const FUNCTION = 6;
export const TYPE_NAMES = 'nil boolean userdata number string table function userdata thread'.split(
  ' ',
);

export const REGISTRY = -10_000;
export const GLOBALS = -10_002;

/** Twice what an instance starts with. */
const MIN_MEMORY_BYTES = 16 * MIB;
export const maxMemoryBytes = (): number =>
  Math.min(Math.max(maxHeapBytes(), MIN_MEMORY_BYTES), 64 * MIB);
/**
 * Replaces the module's 64 KiB, which Lua's limit of 200 nested C calls would overflow unnoticed.
 */
const C_STACK_BYTES = 2 * MIB;
const SCRATCH_BYTES = 16 * 1024;
const KEPT_OUTPUT_BYTES = MIB / 4;
/** The module's data and both stacks, which are mostly untouched. */
const RESERVED_BYTES = 6 * MIB;
/** In units of work: an iteration of any loop of the interpreter, and raising a Lua error. */
const ITERATION_COST = 0.008;
const LONG_JUMP_COST = 10;
/** Thrown to unwind the stack for C's `longjmp`, with which Lua raises errors. */
const LONG_JUMP = Symbol('longjmp');

/**
 * Offsets and sizes in Lua's structures (`lstate.h` and `lobject.h`). A call into WebAssembly takes
 * longer than most functions of the C API, so those that cannot allocate are done here instead.
 */
const TOP_AT = 8;
const BASE_AT = 12;
const TABLE_AT = { log2Nodes: 7, metatable: 8, array: 12, nodes: 16, arrayLength: 28 } as const;
const TYPE_AT = 8;
const VALUE_BYTES = 16;
/** The header of a Lua string ends with the string's length. */
const STRING_HEADER_BYTES = 16;

/** `LuaVm.charge` counts whole bytes copied, because V8 allocates a fraction to pass it on. */
const inBytes = (units: number): number => Math.round(units / COST.byte);
export const OBJECT_CHARGE = inBytes(COST.object);
export const STEP_CHARGE = inBytes(COST.step);
export const TEXT_BYTE_CHARGE = inBytes(COST.textByte);
export const NUMBER_CHARGE = inBytes(COST.number);
const SLOT_CHARGE = inBytes(ITERATION_COST);
const MAX_UNSETTLED = inBytes(50);

const output = new FrameWriter(SCRATCH_BYTES);

/** Throws `CallAborted` if so many bytes exceed the memory of a script. */
export function checkMemory(bytes: number): void {
  if (bytes > MIN_MEMORY_BYTES) checkLimit(bytes);
}

function checkLimit(bytes: number): void {
  if (bytes <= maxMemoryBytes()) return;
  const limit = `${maxMemoryBytes() / MIB} MiB`;
  throw new CallAborted(`ERR the script exceeded the memory limit of ${limit}${NOTHING_STORED}`);
}

/**
 * Text here is Latin-1: one character for each byte. Indexes are real ones of Lua's stack. A *slot*
 * is the address of a value on the stack or in a table, and is valid until that is resized.
 */
export class LuaVm {
  readonly c: LuaExports;
  /** The `lua_State` of the running coroutine. */
  state: number;
  /** Any allocation in Lua may replace these three. */
  heap: Buffer;
  view: DataView;
  words: Int32Array;
  /** The work that the running budget has yet to be charged for. */
  #unsettled = 0;
  readonly #scratch: number;
  /** The slot for the key of an element of an array, which Lua does not store. */
  readonly #position: number;
  /** The hash part that all tables without one point to. */
  readonly #noNodes: number;
  /** By pointer. Asking the table takes a call into the runtime. */
  readonly #functions: ((...args: number[]) => number)[] = [];

  constructor(module: WasmModule) {
    const c = new webAssembly.Instance(module, this.#imports(module)).exports as LuaExports;
    // V8 keeps exports in a hash table, but gives a copy fixed offsets.
    this.c = Object.fromEntries(Object.entries(c)) as LuaExports;
    this.heap = Buffer.from(c.memory.buffer);
    this.view = new DataView(c.memory.buffer);
    this.words = new Int32Array(c.memory.buffer);
    c.emscripten_stack_init();
    c.__wasm_call_ctors();
    c.stackRestore((c.malloc(C_STACK_BYTES) + C_STACK_BYTES) & ~15);
    this.#scratch = c.malloc(SCRATCH_BYTES);
    this.#position = c.malloc(VALUE_BYTES);
    this.setWord(this.#position + TYPE_AT, NUMBER);
    this.state = c.luaL_newstate();
    this.pushTable();
    this.#noNodes = this.word(c.lua_topointer(this.state, -1) + TABLE_AT.nodes);
    this.pop();
  }

  #imports(module: WasmModule): WasmImports {
    const provided: Record<string, (a: number, b: number, c: number) => unknown> = {
      chargeIterations: (count) => chargeWork(count * ITERATION_COST),
      emscripten_resize_heap: (bytes) => this.#grow(bytes >>> 0),
      emscripten_memcpy_js: (to, from, length) => {
        this.charge(4 * STEP_CHARGE + length);
        this.heap.copyWithin(to, from, from + length);
      },
      _emscripten_throw_longjmp: () => {
        chargeWork(LONG_JUMP_COST);
        throw LONG_JUMP;
      },
      invoke_vii: (pointer, a, b) => {
        this.charge(OBJECT_CHARGE);
        const stack = this.c.stackSave();
        try {
          this.functionAt(pointer)(a, b);
        } catch (thrown) {
          if (thrown !== LONG_JUMP) throw thrown;
          this.c.stackRestore(stack);
          this.c.setThrew(1, 0);
        }
      },
      // The environment is empty: both counts are zero.
      environ_sizes_get: (count, bytes) => {
        this.heap.writeUInt32LE(0, count);
        this.heap.writeUInt32LE(0, bytes);
      },
      environ_get: () => 0,
    };
    const env: Record<string, unknown> = {};
    for (const { name } of webAssembly.Module.imports(module)) {
      const refuse = (): never => {
        throw new Error(`the Lua interpreter called ${name}`);
      };
      env[name] = provided[name] ?? refuse;
    }
    return { env, wasi_snapshot_preview1: env };
  }

  #grow(bytes: number): number {
    checkMemory(bytes);
    const { memory } = this.c;
    const { length } = this.heap;
    const target = Math.min(Math.max(bytes, 2 * length), maxMemoryBytes());
    this.charge(target - length);
    memory.grow(Math.ceil((target - length) / PAGE_BYTES));
    this.heap = Buffer.from(memory.buffer);
    this.view = new DataView(memory.buffer);
    this.words = new Int32Array(memory.buffer);
    return 1;
  }

  /** An upper bound on the memory in use. WebAssembly memory never shrinks. */
  get memoryBytes(): number {
    return this.heap.length - RESERVED_BYTES;
  }

  functionAt(pointer: number): (...args: number[]) => number {
    this.#functions[pointer] ??= this.c.__indirect_function_table.get(pointer);
    return this.#functions[pointer];
  }

  /** Charges the running budget, at the latest in `settle`, for the work of copying `bytes`. */
  charge(bytes: number): void {
    this.#unsettled += bytes;
    if (this.#unsettled > MAX_UNSETTLED) this.settle();
  }

  settle(): void {
    const units = this.#unsettled * COST.byte;
    this.#unsettled = 0;
    chargeWork(units);
  }

  /** Not private, which would make it and its callers too long for V8 to inline. */
  word(at: number): number {
    return this.words[at >> 2] as number;
  }

  setWord(at: number, value: number): void {
    this.words[at >> 2] = value;
  }

  /** With 0, the first free slot. */
  slot(index: number): number {
    if (index > 0) return this.word(this.state + BASE_AT) + (index - 1) * VALUE_BYTES;
    return this.word(this.state + TOP_AT) + index * VALUE_BYTES;
  }

  get top(): number {
    return (this.word(this.state + TOP_AT) - this.word(this.state + BASE_AT)) / VALUE_BYTES;
  }

  pop(count = 1): void {
    this.setWord(this.state + TOP_AT, this.word(this.state + TOP_AT) - count * VALUE_BYTES);
  }

  typeOf(slot: number): number {
    return this.word(slot + TYPE_AT);
  }

  /** These three are for a slot that is known to have their type. */
  numberOf(slot: number): number {
    return this.view.getFloat64(slot, true);
  }

  booleanOf(slot: number): boolean {
    return this.word(slot) !== 0;
  }

  /** Where the bytes of a string are in `heap`, followed by a zero. */
  stringOf(slot: number): number {
    return this.word(slot) + STRING_HEADER_BYTES;
  }

  /** The bytes of the string at an address. */
  lengthOf(address: number): number {
    return address === 0 ? 0 : this.word(address - 4);
  }

  /** Returns whether there is room for the few values that one level of a conversion pushes. */
  reserve(): boolean {
    return this.c.lua_checkstack(this.state, 8) !== 0;
  }

  typeAt(index: number): number {
    return index > 0 && index > this.top ? NONE : this.typeOf(this.slot(index));
  }

  numberAt(index: number): number {
    if (this.typeAt(index) === NUMBER) return this.numberOf(this.slot(index));
    return this.c.lua_tonumber(this.state, index);
  }

  booleanAt(index: number): boolean {
    const type = this.typeAt(index);
    return type === BOOLEAN ? this.booleanOf(this.slot(index)) : type > NIL;
  }

  /**
   * Like `stringOf`, for as long as the string is on the stack. A number is first converted in
   * place. Any other value counts as empty, here and below.
   */
  addressAt(index: number): number {
    if (this.typeAt(index) === STRING) return this.stringOf(this.slot(index));
    return this.c.lua_tolstring(this.state, index, 0);
  }

  /** A copy of a string. */
  bytesAt(index: number): Buffer {
    const at = this.addressAt(index);
    return pooledCopy(this.heap, at, at + this.chargeString(at));
  }

  textAt(index: number): string {
    const at = this.addressAt(index);
    return this.heap.toString('latin1', at, at + this.chargeString(at, TEXT_BYTE_CHARGE));
  }

  appendString(address: number, target: FrameWriter): void {
    copyRange(this.view, address, address + this.chargeString(address), target);
  }

  /** Charges for reading the string at an address, and returns its length. */
  chargeString(address: number, chargePerByte = 1): number {
    const length = this.lengthOf(address);
    this.charge(OBJECT_CHARGE + length * chargePerByte);
    return length;
  }

  /** Like `textAt`, but raises Lua's error if the argument is not a string or a number. */
  textArgument(index: number): string {
    this.c.luaL_checklstring(this.state, index, 0);
    return this.textAt(index);
  }

  numberArgument(index: number): number {
    return this.c.luaL_checknumber(this.state, index);
  }

  /** Returns the slot of the new value. */
  #push(type: number): number {
    const slot = this.word(this.state + TOP_AT);
    this.setWord(slot + TYPE_AT, type);
    this.setWord(this.state + TOP_AT, slot + VALUE_BYTES);
    return slot;
  }

  pushCopy(from: number): void {
    const slot = this.#push(this.typeOf(from));
    this.setWord(slot, this.word(from));
    this.setWord(slot + 4, this.word(from + 4));
  }

  /** For the address of a function that is alive. The collector moves none. */
  pushClosure(address: number): void {
    this.setWord(this.#push(FUNCTION), address);
  }

  pushNil(): void {
    this.#push(NIL);
  }

  pushNumber(value: number): void {
    this.view.setFloat64(this.#push(NUMBER), value, true);
  }

  pushBoolean(value: boolean): void {
    this.setWord(this.#push(BOOLEAN), value ? 1 : 0);
  }

  /** The bytes may be shared memory. */
  pushString(value: Uint8Array | string): void {
    const { length } = value;
    checkMemory(length);
    const copy = length <= SCRATCH_BYTES ? this.#scratch : this.c.malloc(length);
    if (typeof value === 'string') writeLatin1(this.heap, copy, value);
    else copyShared(this.heap, copy, value);
    this.pushFromHeap(copy, length);
    if (copy !== this.#scratch) this.c.free(copy);
  }

  /** Pushes `source[at, end)` as a string. The source may be shared memory, but not `view`. */
  pushRange(source: DataView, at: number, end: number): void {
    if (end - at > LOOP_BYTES) {
      this.pushString(bytesOf(source, at, end));
      return;
    }
    copyView(this.view, this.#scratch, source, at, end);
    this.pushFromHeap(this.#scratch, end - at);
  }

  /** Pushes bytes of `heap` as a string. */
  pushFromHeap(at: number, length: number): void {
    this.charge(OBJECT_CHARGE + length);
    this.c.lua_pushlstring(this.state, at, length);
  }

  /** Pushes the bytes that `write` appends as a string. Calls cannot be nested. */
  pushWritten(write: (target: FrameWriter) => void): void {
    // The handler of an error in `write` runs before the `finally`.
    output.clear();
    try {
      write(output);
      this.pushRange(output.view, 0, output.at);
    } finally {
      output.clear(KEPT_OUTPUT_BYTES);
    }
  }

  pushTable(arrayLength = 0, fields = 0): void {
    this.c.lua_createtable(this.state, arrayLength, fields);
  }

  /** `body` finds its arguments on the stack, and returns the number of its results. */
  pushFunction(body: () => number): void {
    const call: CFunction = (state) => {
      this.charge(OBJECT_CHARGE);
      const outer = this.state;
      this.state = state;
      try {
        return withTemporaryObjects(body);
      } finally {
        this.state = outer;
      }
    };
    const table = this.c.__indirect_function_table;
    const pointer = table.grow(1);
    table.set(pointer, toWasmFunction(call));
    this.c.lua_pushcclosure(this.state, pointer, 0);
  }

  /** Pushes a field of the table on top, without metamethods, and returns its type. */
  getField(name: string): number {
    this.pushString(name);
    this.c.lua_rawget(this.state, -2);
    return this.typeAt(-1);
  }

  /**
   * The slot of an element of the table on top, without metamethods, which is valid until the next
   * push. `position` is 1 or more.
   */
  elementAt(position: number): number {
    const table = this.word(this.slot(-1));
    if (position <= this.word(table + TABLE_AT.arrayLength))
      return this.word(table + TABLE_AT.array) + (position - 1) * VALUE_BYTES;
    this.c.lua_rawgeti(this.state, -1, position);
    this.pop();
    return this.slot(0);
  }

  /** Pops a value into the table below it. */
  setField(name: string): void {
    this.pushString(name);
    this.c.lua_insert(this.state, -2);
    this.c.lua_rawset(this.state, -3);
  }

  /** Pops a value into the table below it. */
  setElement(position: number): void {
    this.c.lua_rawseti(this.state, -2, position);
  }

  /** Adds functions to the table on top. */
  setFunctions(functions: Readonly<Record<string, () => number>>): void {
    for (const [name, body] of Object.entries(functions)) {
      this.pushFunction(body);
      this.setField(name);
    }
  }

  /** Whether the table on top has a hash part, without which it has no string as a key. */
  hasNodes(): boolean {
    return this.word(this.word(this.slot(-1)) + TABLE_AT.nodes) !== this.#noNodes;
  }

  /** Whether a value differs from a table of `pushTable(length)` only in its elements. */
  isPlainArray(index: number, length: number): boolean {
    const slot = this.slot(index);
    if (this.word(slot + TYPE_AT) !== TABLE) return false;
    const table = this.word(slot);
    return (
      this.word(table + TABLE_AT.metatable) === 0 &&
      this.word(table + TABLE_AT.nodes) === this.#noNodes &&
      this.word(table + TABLE_AT.arrayLength) === length
    );
  }

  /**
   * Visits the slots of the table on top in the order of `next`. `visit` must read the key before
   * it visits another table, and must not change this one.
   */
  forEachPair(visit: (key: number, value: number) => void): void {
    const table = this.word(this.slot(-1));
    const array = this.word(table + TABLE_AT.array);
    const nodes = this.word(table + TABLE_AT.nodes);
    const length = this.word(table + TABLE_AT.arrayLength);
    const slots = length + (1 << this.view.getUint8(table + TABLE_AT.log2Nodes));
    this.charge(slots * SLOT_CHARGE);
    let pairs = 0;
    for (let n = 0; n < slots; n++) {
      // A node is a value and then its key.
      const value = n < length ? array + n * VALUE_BYTES : nodes + (n - length) * 2 * VALUE_BYTES;
      if (this.typeOf(value) === NIL) continue;
      pairs++;
      if (n < length) this.view.setFloat64(this.#position, n + 1, true);
      visit(n < length ? this.#position : value + VALUE_BYTES, value);
    }
    this.charge(pairs * 4 * STEP_CHARGE);
  }

  /** Counts the keys of the table on top. `highest` is NaN unless all are positive integers. */
  countKeys(): { count: number; highest: number } {
    const keys = { count: 0, highest: 0 };
    this.forEachPair((slot) => {
      const key = this.typeOf(slot) === NUMBER ? this.numberOf(slot) : 0;
      keys.highest = Number.isInteger(key) && key >= 1 ? Math.max(keys.highest, key) : Number.NaN;
      keys.count++;
    });
    return keys;
  }

  /** Pushes the compiled function, or pushes the error message and returns false. */
  compile(source: Uint8Array, chunkName: string): boolean {
    const { c, state } = this;
    this.pushString(chunkName);
    this.pushString(source);
    const name = this.addressAt(-2);
    const text = this.addressAt(-1);
    const status = c.luaL_loadbuffer(state, text, source.length, name);
    c.lua_insert(state, -3);
    this.pop(2);
    return status === 0;
  }

  /** Raises the value on top as a Lua error. */
  raiseTop(): never {
    return this.c.lua_error(this.state) as never;
  }

  /** Raises a Lua error that starts with the caller's position, as `luaL_error` does. */
  raise(message: string): never {
    this.c.luaL_where(this.state, 1);
    this.pushString(message);
    this.c.lua_concat(this.state, 2);
    return this.raiseTop();
  }

  raiseBadArgument(index: number, message: string): never {
    this.pushString(message);
    return this.c.luaL_argerror(this.state, index, this.addressAt(-1)) as never;
  }
}
