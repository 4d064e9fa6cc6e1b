/** Non-default V8 flags for a serving process. They only save time or memory. */
import { setFlagsFromString } from 'node:v8';

/**
 * Each uWebSockets.js message is an ArrayBuffer, for which V8 keeps a small off-heap record. By
 * default a background thread frees these records, so they move to another core and are cache-cold
 * when reallocated. With 64 requests in flight, that costs an I/O thread a quarter of its time.
 * Freeing them on the allocating thread keeps them in its cache.
 */
const SWEEPING = '--no-concurrent-array-buffer-sweeping';

/**
 * V8 allows a stable heap only 8 MB of growth before the next major GC, and young ArrayBuffers
 * count toward it. Replication frames exceed that between two minor GCs, which turns every GC into
 * a major one. The heap is only about 20 MB, so allowing 100% growth is cheap. Where memory is
 * short, a fixed value also keeps V8 from choosing up to 300% under load.
 */
const GROWTH_PERCENT = { ample: 100, short: 50 };

/**
 * Once many objects of an allocation site have survived, V8 allocates all later ones in the old
 * generation. If one of those refers to a connection, every connection is promoted with it, however
 * short its life.
 */
const PRETENURING = '--no-allocation-site-pretenuring';

/** Node's sockets have more than the four hidden classes for which V8 inlines a property access. */
const POLYMORPHISM = '--max-valid-polymorphic-map-count=10';

/**
 * Applies to all threads. Call it after they have started: once a flag has changed, V8 rejects all
 * cached code, even that of Node's own modules, and a thread takes twice as long to start.
 */
export function setV8Flags(isMemoryShort = false): void {
  for (const flag of [SWEEPING, PRETENURING, POLYMORPHISM]) setFlagsFromString(flag);
  setFlagsFromString(`--heap-growing-percent=${GROWTH_PERCENT[isMemoryShort ? 'short' : 'ample']}`);
  // For `garbagePacer.ts`.
  setFlagsFromString('--expose-gc');
}
