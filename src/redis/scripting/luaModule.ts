/** The Lua 5.1 interpreter of the package wasmoon-lua5.1, without the package's JavaScript. */
import { readFile } from 'node:fs/promises';
import { asBuffer } from '../../base/asBuffer.js';
import { packageFile } from '../../base/packageRoot.js';
import { type WasmModule, webAssembly } from '../../store/wasm.js';
import { meterLoops } from './metering.js';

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

/** Metered loops call this import, which only the unused `os` library would otherwise call. */
export const METERING_IMPORT = 'emscripten_date_now';

/** In `luaD_precall`: `local.tee 11` (the function), then a load of its `maxstacksize`. */
const FRAME_SIZE = Buffer.from('220b2d004b', 'hex');
/** `local.get 11`, a load of its `numparams`, and `i32.add`. */
const PLUS_PARAMETERS = Buffer.from('200b2d00496a', 'hex');

/**
 * Lua 5.1 can reserve too little stack for a call (CVE-2014-5461), so that one script could
 * overwrite the scripts of other users. This adds the missing space, as Lua 5.2.3 does.
 */
function reserveParameters(body: Uint8Array): Uint8Array {
  const at = asBuffer(body).indexOf(FRAME_SIZE);
  if (at < 0) return body;
  const end = at + FRAME_SIZE.length;
  return Buffer.concat([body.subarray(0, end), PLUS_PARAMETERS, body.subarray(end)]);
}

/** The section that asks for 256 pages of memory at the start, and the same for 128. */
const MEMORY_SECTION = Buffer.from('050701018002808002', 'hex');
const SMALLER_MEMORY_SECTION = Buffer.from('050701018001808002', 'hex');

export async function compileLua(): Promise<WasmModule> {
  const path = packageFile('build', 'bundle', 'lua.wasm');
  const wasm = await readFile(path);
  const patchAt = wasm.indexOf(FRAME_SIZE);
  const memoryAt = wasm.indexOf(MEMORY_SECTION);
  if (memoryAt < 0 || patchAt < 0 || patchAt !== wasm.lastIndexOf(FRAME_SIZE))
    throw new Error(`${path} is not the expected build of Lua`);
  // Each user has an instance, and the size of its memory bounds what it may have used.
  wasm.set(SMALLER_MEMORY_SECTION, memoryAt);
  const imports = webAssembly.Module.imports(new webAssembly.Module(wasm));
  const callback = imports.findIndex(({ name }) => name === METERING_IMPORT);
  return new webAssembly.Module(meterLoops(wasm, callback, reserveParameters));
}

/** `(module (func (export "f") (import "e" "f") (param i32) (result i32)))` */
const REEXPORT = new webAssembly.Module(
  Buffer.from('0061736d0100000001060160017f017f02070101650166000007050101660000', 'hex'),
);

/** A table of functions accepts only those that a module has exported. */
export function toWasmFunction(f: CFunction): CFunction {
  return new webAssembly.Instance(REEXPORT, { e: { f } }).exports.f as CFunction;
}
