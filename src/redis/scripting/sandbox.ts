/**
 * The environment of scripts: a part of Lua's standard library, in tables that cannot be changed.
 */
import { widenIntegerFormats } from './integerFormats.js';
import { GLOBALS, type LuaVm, NIL, STRING, TABLE } from './luaVm.js';

const READ_ONLY = 'Attempt to modify a readonly table';
/** Globals that reach files, other functions' environments or finalizers, or can load bytecode. */
const REMOVED = ['dofile', 'loadfile', 'load', 'print', 'getfenv', 'setfenv', 'newproxy'];
const STANDARD_LIBRARIES = ['string', 'table', 'math', 'coroutine'];
/** The other options of `collectgarbage` would affect later scripts. */
const COLLECTOR_SETTINGS = ['stop', 'restart', 'setpause', 'setstepmul'];
/** Lua's `LUAI_MAXCSTACK`. */
const MAX_RESULTS = 8000;
/** Lua does not verify bytecode, which starts with this byte. */
export const BYTECODE_MARK = 0x1b;

/** Each function adds the members of a library to the table on top. */
export type Libraries = Readonly<Record<string, (vm: LuaVm) => void>>;

/**
 * Replaces a C function in the table on top. `original` runs in the replacement's stack frame, so
 * error messages keep their names and line numbers.
 */
function wrap(vm: LuaVm, name: string, body: (original: () => number) => number): void {
  vm.getField(name);
  const cFunction = vm.functionAt(vm.c.lua_tocfunction(vm.state, -1));
  vm.pop();
  const original = (): number => cFunction(vm.state);
  vm.setFunctions({ [name]: () => body(original) });
}

function restrictBaseLibrary(vm: LuaVm): void {
  for (const name of REMOVED) {
    vm.pushNil();
    vm.setField(name);
  }
  wrap(vm, 'loadstring', (original) => {
    if (vm.textArgument(1).charCodeAt(0) !== BYTECODE_MARK) return original();
    vm.pushNil();
    vm.pushString('bytecode cannot be loaded');
    return 2;
  });
  wrap(vm, 'collectgarbage', (original) => {
    // The original reads the option as a C string.
    const [option = ''] = vm.textAt(1).split('\0', 1);
    if (!COLLECTOR_SETTINGS.includes(option)) return original();
    return vm.raiseBadArgument(1, 'scripts cannot configure the collector');
  });
  // The original can write past Lua's stack (CVE-2025-46817).
  wrap(vm, 'unpack', (original) => {
    const { c, state } = vm;
    if (vm.typeAt(1) !== TABLE) return original();
    const first = vm.typeAt(2) > NIL ? c.lua_tointeger(state, 2) : 1;
    const last = vm.typeAt(3) > NIL ? c.lua_tointeger(state, 3) : c.lua_objlen(state, 1);
    return last - first < MAX_RESULTS ? original() : vm.raise('too many results to unpack');
  });
  // As in Redis, `pcall` returns the text of an error reply, not its table.
  wrap(vm, 'pcall', (original) => {
    const results = original();
    if (vm.booleanAt(1) || vm.typeAt(2) !== TABLE) return results;
    if (vm.getField('err') === STRING) vm.c.lua_replace(vm.state, 2);
    else vm.pop();
    return results;
  });
}

/** Replaces the table on top with an empty one that reads from it, and adds that to `proxies`. */
function makeReadOnly(vm: LuaVm, proxies: Set<number>): void {
  const { c, state } = vm;
  vm.pushTable();
  vm.pushTable();
  c.lua_pushvalue(state, -3);
  vm.setField('__index');
  vm.setFunctions({ __newindex: () => vm.raise(READ_ONLY) });
  vm.pushBoolean(false);
  vm.setField('__metatable');
  c.lua_setmetatable(state, -2);
  c.lua_replace(state, -2);
  proxies.add(c.lua_topointer(state, -1));
}

/** Guards the functions that write to a table without asking its metatable. */
function guardRawWrites(vm: LuaVm, proxies: ReadonlySet<number>): void {
  const guard = (original: () => number): number => {
    if (!proxies.has(vm.c.lua_topointer(vm.state, 1))) return original();
    vm.pushString(READ_ONLY);
    return vm.raiseTop();
  };
  wrap(vm, 'rawset', guard);
  wrap(vm, 'setmetatable', guard);
  vm.getField('table');
  wrap(vm, 'insert', guard);
  vm.pop();
}

/** `getmetatable('')` returns a read-only copy. */
function protectStringMetatable(vm: LuaVm, proxies: Set<number>): void {
  vm.pushTable();
  vm.c.lua_pushvalue(vm.state, -2);
  vm.getField('string');
  vm.c.lua_replace(vm.state, -2);
  vm.setField('__index');
  makeReadOnly(vm, proxies);
  vm.pushString('');
  vm.c.lua_getmetatable(vm.state, -1);
  vm.c.lua_pushvalue(vm.state, -3);
  vm.setField('__metatable');
  vm.pop(3);
}

/** Pushes the table behind the globals, through which the host sets them. */
export function openSandbox(vm: LuaVm, libraries: Libraries, randomSeed: number): void {
  const { c, state } = vm;
  const proxies = new Set<number>();
  for (const open of [c.luaopen_base, c.luaopen_table, c.luaopen_string, c.luaopen_math]) {
    vm.pushFunction(() => open(state));
    c.lua_call(state, 0, 0);
  }
  c.lua_pushvalue(state, GLOBALS);
  restrictBaseLibrary(vm);
  guardRawWrites(vm, proxies);
  vm.getField('string');
  wrap(vm, 'format', (original) => {
    widenIntegerFormats(vm);
    return original();
  });
  vm.pop();
  vm.getField('math');
  vm.getField('randomseed');
  vm.pushNumber(randomSeed);
  c.lua_call(state, 1, 0);
  vm.pop();
  for (const name of [...STANDARD_LIBRARIES, ...Object.keys(libraries)]) {
    const open = libraries[name];
    if (open === undefined) vm.getField(name);
    else vm.pushTable();
    open?.(vm);
    makeReadOnly(vm, proxies);
    vm.setField(name);
  }
  // Scripts for Valkey use this name.
  vm.getField('redis');
  vm.setField('server');
  protectStringMetatable(vm, proxies);
  vm.pushTable();
  vm.setFunctions({
    __index: () =>
      vm.raise(`Script attempted to access nonexistent global variable '${vm.textAt(2)}'`),
  });
  c.lua_setmetatable(state, -2);
  c.lua_pushvalue(state, -1);
  makeReadOnly(vm, proxies);
  c.lua_pushvalue(state, -1);
  c.lua_replace(state, GLOBALS);
  vm.setField('_G');
}
