/** Calls C functions that Node has no binding for, through the optional koffi package. */
import { createRequire } from 'node:module';
import type { LibraryHandle } from 'koffi';

export type NativeFunction = (...args: readonly unknown[]) => number;

interface Koffi {
  load(path: string | null): LibraryHandle;
  errno(): number;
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

/** The `errno` after this thread's last call of a native function. */
export function lastErrno(): number {
  return loadKoffi().errno();
}
