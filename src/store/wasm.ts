/**
 * Loads and instantiates the compiled core. The WebAssembly API is typed here because TypeScript
 * declares it in the DOM lib, which the server is compiled without.
 */
import { readFileSync } from 'node:fs';
import { type Imports, instantiateSync } from '@assemblyscript/loader';
import { packageFile } from '../base/packageRoot.js';

/** A shared memory; posting it to a worker does not copy it. */
export interface WasmMemory {
  readonly buffer: SharedArrayBuffer;
}

/** A compiled module; posting it to a worker does not recompile it. */
export interface WasmModule {
  readonly [Symbol.toStringTag]: string;
}

/** By the name of the module, and then of the import. */
export type WasmImports = Record<string, Record<string, unknown>>;

interface WasmApi {
  /** The class of the error that a trap throws. */
  readonly RuntimeError: ErrorConstructor;
  readonly Memory: new (limits: { initial: number; maximum: number; shared: true }) => WasmMemory;
  readonly Module: {
    new (bytes: Uint8Array): WasmModule;
    imports(module: WasmModule): readonly { readonly name: string }[];
  };
  readonly Instance: new (
    module: WasmModule,
    imports: WasmImports,
  ) => { readonly exports: Readonly<Record<string, unknown>> };
}

export const webAssembly = (globalThis as unknown as { readonly WebAssembly: WasmApi }).WebAssembly;

/** Size of a WebAssembly page. */
export const PAGE_BYTES = 65_536;

/** The last page of the 4 GiB stays unused, so that pointer plus length never wraps. */
export const PAGES_MAX = 65_535;

/** The `debug` build also checks bounds and invariants, and traps on a violation. */
export type CoreBuild = 'release' | 'debug';

const modules = new Map<CoreBuild, WasmModule>();

/** Returns the compiled core, cached per thread. Throws if it has not been built. */
export function loadCore(build: CoreBuild): WasmModule {
  const known = modules.get(build);
  if (known !== undefined) return known;
  const module = new webAssembly.Module(readFileSync(packageFile('build', `core.${build}.wasm`)));
  modules.set(build, module);
  return module;
}

/** A zeroed, fixed-size memory. The OS commits its pages on first touch. */
export function createMemory(pages: number): WasmMemory {
  return new webAssembly.Memory({ initial: pages, maximum: pages, shared: true });
}

/** Instantiates a module, or the bytes of one, over `memory`, and returns its exports. */
export function instantiate<Exports>(
  source: WasmModule | Uint8Array,
  memory: WasmMemory,
  functions: object = {},
): Exports {
  const imports = { env: { memory, ...functions } } as unknown as Imports;
  // The raw exports: the loader's own `exports` wraps every function in a JavaScript closure.
  return instantiateSync(source, imports).instance.exports as Exports;
}
