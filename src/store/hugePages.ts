/**
 * Requests transparent huge pages for large arenas, and returns the pages of unused ones.
 *
 * Keys are spread over the whole memory, so with 4 KiB pages almost every request takes a TLB miss;
 * with 2 MiB pages few do. Most Linux systems grant huge pages only on madvise(2), which neither V8
 * nor Node calls for WebAssembly memory, so this module calls it through the koffi FFI. Without a
 * koffi binary or huge page support, the arena still works, only slower.
 */
import { loadNativeFunction, type NativeFunction } from '../base/ffi.js';
import { PAGE_BYTES, type WasmMemory } from './wasm.js';

const MADV_DONTNEED = 4;
const MADV_HUGEPAGE = 14;
const MADV_NOHUGEPAGE = 15;
const HUGE_PAGE_BYTES = 2 * 1024 * 1024;

/** More than the growth of external memory after which V8 starts a full collection. */
const MAX_PRESSURE_BYTES = 128 * 1024 * 1024;

/** Smaller memories mostly fit in the TLB anyway. */
export const HUGE_PAGES_MIN_BYTES = 64 * 1024 * 1024;

/** Loaded at its first use. Null if it is not available. */
let madvise: NativeFunction | null | undefined;

/**
 * Advises huge pages for `bytes` from `at` on. A huge page becomes fully resident on first touch,
 * so exclude buffers that stay mostly empty.
 */
export function adviseHugePages({ buffer }: WasmMemory, at: number, bytes: number): void {
  const start = at - (at % PAGE_BYTES);
  advise(new Uint8Array(buffer, start, at + bytes - start), MADV_HUGEPAGE);
}

function advise(range: Uint8Array, advice: number): boolean {
  if (process.platform !== 'linux') return false;
  if (madvise === undefined)
    madvise = loadNativeFunction('int madvise(void *at, size_t bytes, int advice)') ?? null;
  return madvise?.(range, range.length, advice) === 0;
}

/** Returns the whole pages within `bytes` from `at` on, which then read as zeros. */
export function discardRange(buffer: SharedArrayBuffer, at: number, bytes: number): void {
  const start = Math.ceil(at / PAGE_BYTES) * PAGE_BYTES;
  const end = Math.floor((at + bytes) / PAGE_BYTES) * PAGE_BYTES;
  if (start >= end) return;
  const range = new Uint8Array(buffer, start, end - start);
  // The kernel would otherwise fill the gap again, to make a huge page with its neighbours.
  advise(range, MADV_NOHUGEPAGE);
  advise(range, MADV_DONTNEED);
}

/**
 * Returns the pages of a memory that no thread uses any more, of which about `usedBytes` may be
 * resident. Without madvise(2) only a full garbage collection does that. V8 does not count shared
 * memory when it schedules one, but it counts an `ArrayBuffer`, which is not resident if untouched.
 */
export function discardMemory({ buffer }: WasmMemory, usedBytes: number): void {
  if (!advise(new Uint8Array(buffer), MADV_DONTNEED))
    new ArrayBuffer(Math.min(usedBytes, MAX_PRESSURE_BYTES));
}

/** Makes each huge page of `[at, at + bytes)` resident, without changing it. */
export function prefault({ buffer }: WasmMemory, at: number, bytes: number): void {
  const memory = new Uint8Array(buffer, at, bytes);
  for (let n = 0; n < bytes; n += HUGE_PAGE_BYTES) Atomics.or(memory, n, 0);
}
