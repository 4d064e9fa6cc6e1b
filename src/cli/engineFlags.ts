/** What a node wants of V8 that is not its default (docs/performance.md, "Around the core"). */
import { setFlagsFromString } from 'node:v8';

/**
 * Each message that comes in over uWebSockets.js is an ArrayBuffer, and V8 keeps a small record of
 * it outside its heap. By default a thread of V8's own frees these records. They travel to another
 * core and back then, and the allocator finds them cold: at 64 requests on the way that costs an
 * I/O thread a quarter of its time. Freed by the thread that made them, they stay in its cache.
 */
const SWEEPING = '--no-concurrent-array-buffer-sweeping';

/**
 * A heap that does not grow is given 8 MB until its next full collection, and the bytes of young
 * ArrayBuffers count. Frames for peers are more than that between two small collections: from then
 * on each one is a full one. The heap is some 20 MB, so room for twice as much again costs little.
 */
const GROWTH = '--heap-growing-percent=200';

/** Sets what this process wants of V8, for all of its threads: call it before they start. */
export function setEngineFlags(): void {
  for (const flag of [SWEEPING, GROWTH]) setFlagsFromString(flag);
}
