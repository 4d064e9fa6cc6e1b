/** Calls C functions that Node has no binding for, through the optional koffi package. */
import { createRequire } from 'node:module';
import type { LibraryHandle } from 'koffi';

export type NativeFunction = (...args: readonly unknown[]) => number;

interface Koffi {
  load(path: string | null): LibraryHandle;
  errno(): number;
  proto(result: string, parameters: readonly string[]): unknown;
  pointer(type: unknown): unknown;
  register(callback: unknown, type: unknown): bigint;
  unregister(address: bigint): void;
}

const loadKoffi = (): Koffi => createRequire(import.meta.url)('koffi') as Koffi;

/**
 * Binds the function with the C `prototype` from `library`, or from the C library by default.
 * Returns undefined if koffi, the library or the function is missing.
 */
export function loadNativeFunction(
  prototype: string,
  library: string | null = null,
): NativeFunction | undefined {
  try {
    return loadKoffi().load(library).func(prototype) as NativeFunction;
  } catch {
    return undefined;
  }
}

/** The address of a symbol of the C library. Undefined if koffi or the symbol is missing. */
export function addressOfSymbol(name: string): bigint | undefined {
  try {
    return loadKoffi().load(null).symbol(name) as bigint;
  } catch {
    return undefined;
  }
}

export interface NativeCallback {
  readonly address: bigint;
  /** Frees the address, which must not be called afterwards. */
  release(): void;
}

/**
 * Makes `callback` a C function with these types. A call from another thread blocks until this
 * thread's event loop has run it. Throws if koffi is missing.
 */
export function registerCallback(
  result: string,
  parameters: readonly string[],
  callback: (...args: number[]) => number,
): NativeCallback {
  const koffi = loadKoffi();
  const address = koffi.register(callback, koffi.pointer(koffi.proto(result, parameters)));
  return { address, release: () => koffi.unregister(address) };
}

/** The `errno` after this thread's last call of a native function. */
export function lastErrno(): number {
  return loadKoffi().errno();
}
