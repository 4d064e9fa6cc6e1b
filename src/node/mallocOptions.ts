/** Options of the C allocator for a serving process. */
import { loadNativeFunction, type NativeFunction } from '../base/ffi.js';

const M_MMAP_THRESHOLD = -3;
/** The initial threshold of glibc. */
const THRESHOLD_BYTES = 128 * 1024;

let trim: NativeFunction | undefined;

/**
 * Makes glibc return large buffers to the kernel when they are freed. By default it raises its
 * threshold to the largest freed buffer, and each thread then keeps tens of MiB of free memory.
 * Does nothing with other C libraries, or without koffi.
 */
export function releaseLargeBuffers(): void {
  if (process.platform !== 'linux') return;
  loadNativeFunction('int mallopt(int option, int value)')?.(M_MMAP_THRESHOLD, THRESHOLD_BYTES);
}

/**
 * Makes glibc return the memory that is free now to the kernel, such as that of V8's parser. Does
 * nothing with other C libraries, or without koffi.
 */
export function releaseFreeMemory(): void {
  if (process.platform !== 'linux') return;
  trim ??= loadNativeFunction('int malloc_trim(size_t pad)');
  trim?.(0);
}
