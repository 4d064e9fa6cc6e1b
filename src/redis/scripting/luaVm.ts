/**
 * One instance of the interpreter, and binary-safe access to its stack. Its imports reach no file,
 * socket or environment. A JavaScript exception passes through every `pcall` and leaves the
 * instance in an undefined state, so its owner must then discard it. All that it does is charged to
 * the running budget of work.
 */

import { copyInto, pooledCopy, writeLatin1 } from '../../base/byteRanges.js';
import { MIB } from '../../base/sizes.js';
import { COST, chargeWork, withTemporaryObjects } from '../../base/workBudget.js';
import { u32At } from '../../protocol/bytes.js';
import { NOTHING_STORED } from '../../protocol/resp/call.js';
import { PAGE_BYTES, type WasmImports, type WasmModule, webAssembly } from '../../store/wasm.js';
import { CallAborted } from '../datatypes/keyspace.js';
import { type CFunction, type LuaExports, METERING_IMPORT, toWasmFunction } from './luaModule.js';
import { ITERATIONS_PER_CALL } from './metering.js';

export const NIL = 0;
export const BOOLEAN = 1;
export const LIGHT_USERDATA = 2;
export const NUMBER = 3;
export const STRING = 4;
export const TABLE = 5;
export const TYPE_NAMES = 'nil boolean userdata number string table function userdata thread'.split(
  ' ',
);

export const REGISTRY = -10_000;
export const GLOBALS = -10_002;

export const MAX_MEMORY_BYTES = 64 * MIB;
/**
 * Replaces the module's 64 KiB, which Lua's limit of 200 nested C calls would overflow unnoticed.
 */
const C_STACK_BYTES = 2 * MIB;
const SCRATCH_BYTES = 16 * 1024;
/** The module's data and both stacks, which are mostly untouched. */
const RESERVED_BYTES = 6 * MIB;
/** In units of work: an iteration of any loop of the interpreter, and raising a Lua error. */
const ITERATION_COST = 0.008;
const LONG_JUMP_COST = 10;
/** Thrown to unwind the stack for C's `longjmp`, with which Lua raises errors. */
const LONG_JUMP = Symbol('longjmp');

export function outOfMemory(): CallAborted {
  const limit = `${MAX_MEMORY_BYTES / MIB} MiB`;
  return new CallAborted(`ERR the script exceeded the memory limit of ${limit}${NOTHING_STORED}`);
}

/** Text in this class is Latin-1: one character for each byte. Indexes are those of Lua's stack. */
export class LuaVm {
  readonly c: LuaExports;
  /** The `lua_State` of the running coroutine. */
  state: number;
  #heap: Buffer;
  readonly #scratch: number;
  /** By pointer. Asking the table takes a call into the runtime. */
  readonly #functions = new Map<number, (...args: number[]) => number>();

  constructor(module: WasmModule) {
    const c = new webAssembly.Instance(module, this.#imports(module)).exports as LuaExports;
    this.c = c;
    this.#heap = Buffer.from(c.memory.buffer);
    c.emscripten_stack_init();
    c.__wasm_call_ctors();
    c.stackRestore((c.malloc(C_STACK_BYTES) + C_STACK_BYTES) & ~15);
    this.#scratch = c.malloc(SCRATCH_BYTES);
    this.state = c.luaL_newstate();
  }

  #imports(module: WasmModule): WasmImports {
    const provided: Record<string, (a: number, b: number, c: number) => unknown> = {
      [METERING_IMPORT]: () => chargeWork(ITERATIONS_PER_CALL * ITERATION_COST),
      emscripten_resize_heap: (bytes) => this.#grow(bytes >>> 0),
      emscripten_memcpy_js: (to, from, length) => {
        chargeWork(4 * COST.step + length * COST.byte);
        this.#heap.copyWithin(to, from, from + length);
      },
      _emscripten_throw_longjmp: () => {
        chargeWork(LONG_JUMP_COST);
        throw LONG_JUMP;
      },
      invoke_vii: (pointer, a, b) => {
        chargeWork(COST.object);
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
        this.#heap.writeUInt32LE(0, count);
        this.#heap.writeUInt32LE(0, bytes);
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
    if (bytes > MAX_MEMORY_BYTES) throw outOfMemory();
    const { memory } = this.c;
    const { length } = this.#heap;
    const target = Math.min(Math.max(bytes, 2 * length), MAX_MEMORY_BYTES);
    chargeWork((target - length) * COST.byte);
    memory.grow(Math.ceil((target - length) / PAGE_BYTES));
    this.#heap = Buffer.from(memory.buffer);
    return 1;
  }

  /** An upper bound on the memory in use. WebAssembly memory never shrinks. */
  get memoryBytes(): number {
    return this.#heap.length - RESERVED_BYTES;
  }

  functionAt(pointer: number): (...args: number[]) => number {
    let found = this.#functions.get(pointer);
    if (found === undefined) {
      found = this.c.__indirect_function_table.get(pointer);
      this.#functions.set(pointer, found);
    }
    return found;
  }

  get top(): number {
    return this.c.lua_gettop(this.state);
  }

  pop(count = 1): void {
    this.c.lua_settop(this.state, -count - 1);
  }

  /** Returns whether there is room for the few values that one level of a conversion pushes. */
  reserve(): boolean {
    return this.c.lua_checkstack(this.state, 8) !== 0;
  }

  typeAt(index: number): number {
    return this.c.lua_type(this.state, index);
  }

  numberAt(index: number): number {
    return this.c.lua_tonumber(this.state, index);
  }

  booleanAt(index: number): boolean {
    return this.c.lua_toboolean(this.state, index) !== 0;
  }

  /** A copy of a string. A number is first converted in place, and any other value is empty. */
  bytesAt(index: number): Buffer {
    const at = this.c.lua_tolstring(this.state, index, this.#scratch);
    return pooledCopy(this.#heap, at, at + this.#lengthToCopy(COST.byte));
  }

  textAt(index: number): string {
    const at = this.c.lua_tolstring(this.state, index, this.#scratch);
    return this.#heap.toString('latin1', at, at + this.#lengthToCopy(COST.textByte));
  }

  /** The length that `lua_tolstring` has reported. */
  #lengthToCopy(costPerByte: number): number {
    const length = u32At(this.#heap, this.#scratch);
    chargeWork(COST.object + length * costPerByte);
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

  pushNil(): void {
    this.c.lua_pushnil(this.state);
  }

  pushNumber(value: number): void {
    this.c.lua_pushnumber(this.state, value);
  }

  pushBoolean(value: boolean): void {
    this.c.lua_pushboolean(this.state, Number(value));
  }

  pushString(value: Uint8Array | string): void {
    const { length } = value;
    if (length > MAX_MEMORY_BYTES) throw outOfMemory();
    chargeWork(COST.object + length * COST.byte);
    const at = length <= SCRATCH_BYTES ? this.#scratch : this.c.malloc(length);
    if (typeof value === 'string') writeLatin1(this.#heap, at, value);
    else copyInto(this.#heap, at, value, 0, length);
    this.c.lua_pushlstring(this.state, at, length);
    if (at !== this.#scratch) this.c.free(at);
  }

  pushTable(arrayLength = 0): void {
    this.c.lua_createtable(this.state, arrayLength, 0);
  }

  /** `body` finds its arguments on the stack, and returns the number of its results. */
  pushFunction(body: () => number): void {
    const call: CFunction = (state) => {
      chargeWork(COST.object);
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

  /** Visits the table on top, with each key at -2 and its value at -1. */
  forEachPair(visit: () => void): void {
    this.pushNil();
    while (this.c.lua_next(this.state, -2) !== 0) {
      chargeWork(4 * COST.step);
      visit();
      this.pop();
    }
  }

  /** Pushes the compiled function, or pushes the error message and returns false. */
  compile(source: Uint8Array, chunkName: string): boolean {
    const { c, state } = this;
    this.pushString(chunkName);
    this.pushString(source);
    const [name, text] = [c.lua_tolstring(state, -2, 0), c.lua_tolstring(state, -1, 0)];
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
    return this.c.luaL_argerror(
      this.state,
      index,
      this.c.lua_tolstring(this.state, -1, 0),
    ) as never;
  }
}
