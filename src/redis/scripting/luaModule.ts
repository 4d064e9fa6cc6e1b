/** The Lua 5.1 interpreter that `scripts/buildLua.mjs` has prepared. */
import { readFile } from 'node:fs/promises';
import { packageFile } from '../../base/packageRoot.js';
import { type WasmModule, webAssembly } from '../../store/wasm.js';

/** A `lua_CFunction`: takes a `lua_State`, and returns the number of its results. */
export type CFunction = (state: number) => number;

type Name =
  | `lua_${'settop' | 'checkstack' | 'pushvalue' | 'insert' | 'replace'}`
  | `lua_push${'lstring' | 'cclosure' | 'lightuserdata'}`
  | `lua_to${'number' | 'integer' | 'lstring' | 'pointer' | 'cfunction'}`
  | `lua_${'createtable' | 'rawget' | 'rawgeti' | 'rawset' | 'rawseti' | 'objlen'}`
  | `lua_${'isnumber' | 'setmetatable' | 'getmetatable' | 'call' | 'pcall' | 'error' | 'concat'}`
  | `luaL_${'newstate' | 'loadbuffer' | 'ref' | 'where' | 'argerror' | 'checknumber'}`
  | `luaL_${'checklstring' | 'checktype'}`
  | `luaopen_${'base' | 'table' | 'string' | 'math'}`
  | `${'malloc' | 'free' | 'stackSave' | 'stackRestore' | 'setThrew'}`
  | `${'emscripten_stack_init' | '__wasm_call_ctors'}`;

/** The C API (Lua 5.1 Reference Manual, sections 3.7 and 4.1) and Emscripten's runtime. */
export type LuaExports = Readonly<Record<Name, (...args: number[]) => number>> & {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number };
  readonly __indirect_function_table: {
    get(index: number): (...args: number[]) => number;
    set(index: number, f: CFunction): void;
    grow(entries: number): number;
  };
};

export async function compileLua(): Promise<WasmModule> {
  return new webAssembly.Module(await readFile(packageFile('build', 'lua.wasm')));
}

/** `(module (func (export "f") (import "e" "f") (param i32) (result i32)))` */
const REEXPORT = new webAssembly.Module(
  Buffer.from('0061736d0100000001060160017f017f02070101650166000007050101660000', 'hex'),
);

/** A table of functions accepts only those that a module has exported. */
export function toWasmFunction(f: CFunction): CFunction {
  return new webAssembly.Instance(REEXPORT, { e: { f } }).exports.f as CFunction;
}
