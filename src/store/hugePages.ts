/**
 * Huge pages for large arenas.
 *
 * Keys are spread over the whole memory, so with pages of 4 KiB almost every request also waits for
 * the translation of an address. With pages of 2 MiB hardly one does. Most systems hand those out
 * only to who asks, by madvise(2), and neither V8 nor Node ask for a WebAssembly memory. So this
 * asks, through a library that calls C functions. Where that has no binary, or the system has no
 * huge pages, everything works as before, only slower.
 */
import { createRequire } from 'node:module';
import type { LibraryHandle } from 'koffi';
import type { WasmMemory } from './wasm.js';

const MADV_HUGEPAGE = 14;

/** Smaller memories fit what a processor remembers of addresses, or nearly. */
const LEAST_BYTES = 64 * 1024 * 1024;

type Madvise = (at: Uint8Array, bytes: number, advice: number) => number;

/**
 * Asks the system to back the first `bytes` of a memory by huge pages, if they are many; whether it
 * agreed. Of a huge page all is resident once a byte is used, so they are not for buffers that
 * mostly stay empty.
 */
export function askForHugePages({ buffer }: WasmMemory, bytes = buffer.byteLength): boolean {
  if (process.platform !== 'linux' || bytes < LEAST_BYTES) return false;
  return loadMadvise()?.(new Uint8Array(buffer), bytes, MADV_HUGEPAGE) === 0;
}

function loadMadvise(): Madvise | undefined {
  try {
    const koffi = createRequire(import.meta.url)('koffi') as { load(path: null): LibraryHandle };
    return koffi.load(null).func('int madvise(void *at, size_t bytes, int advice)') as Madvise;
  } catch {
    return undefined;
  }
}
