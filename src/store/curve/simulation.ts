/**
 * Replays the sampled requests on one miniature cache for each memory size.
 *
 * An application writes a key after it has missed it, so the writes that it sends depend on the
 * cache. A miniature that misses where the store hit is therefore refilled at once. One that hits
 * where the store missed skips the next write of that key, which would renew its TTL.
 */
import { MEMORY_FACTORS } from '../../protocol/http/hitRatioCurve.js';
import { MiniatureCache, type MiniatureOptions } from './miniatureCache.js';
import { SAMPLE_EVENT, type SampledRequest } from './sampleReader.js';
import type { Counts } from './window.js';

/** Bounds the misses that await their write, since an application need not send it. */
const MAX_AWAITED_WRITES = 4096;

export class Simulation {
  /** In the order of `MEMORY_FACTORS`. */
  readonly caches: readonly MiniatureCache[];
  readonly quotas: MiniatureOptions['quotas'];
  /** By the id of a key that the store has missed: a mask of the caches that hit it. */
  readonly #awaitedWrites = new Map<number, number>();

  constructor(options: MiniatureOptions) {
    this.quotas = options.quotas;
    this.caches = MEMORY_FACTORS.map((factor) => new MiniatureCache(factor, options));
  }

  /** Adds the outcomes of a read to `counts`. */
  replay(request: SampledRequest, counts: Counts, nowMs: number): void {
    if (request.event === SAMPLE_EVENT.WRITE) this.#write(request, nowMs);
    else if (request.event === SAMPLE_EVENT.DELETE) this.#delete(request, nowMs);
    else this.#read(request, counts, nowMs);
  }

  #read(request: SampledRequest, counts: Counts, nowMs: number): void {
    const isAbsent = request.event === SAMPLE_EVENT.MISS;
    counts.sampledReads++;
    if (request.event !== SAMPLE_EVENT.HIT) counts.sampledMisses++;
    let hitMask = 0;
    for (const [at, cache] of this.caches.entries()) {
      if (cache.read(request, nowMs)) hitMask |= 1 << at;
      else {
        counts.simulatedMisses[at] = (counts.simulatedMisses[at] ?? 0) + 1;
        if (!isAbsent) cache.write(request, nowMs);
      }
    }
    if (!isAbsent) return;
    if (this.#awaitedWrites.size >= MAX_AWAITED_WRITES) this.#awaitedWrites.clear();
    if (hitMask === 0) this.#awaitedWrites.delete(request.id);
    else this.#awaitedWrites.set(request.id, hitMask);
  }

  #write(request: SampledRequest, nowMs: number): void {
    const hitMask = this.#awaitedWrites.get(request.id) ?? 0;
    if (hitMask !== 0) this.#awaitedWrites.delete(request.id);
    for (const [at, cache] of this.caches.entries()) {
      if ((hitMask & (1 << at)) === 0) cache.write(request, nowMs);
    }
  }

  #delete(request: SampledRequest, nowMs: number): void {
    this.#awaitedWrites.delete(request.id);
    for (const cache of this.caches) cache.delete(request, nowMs);
  }

  /** Each target is `CLEAR_ALL` or a `clearTarget`. */
  clear(targets: readonly number[], nowMs: number): void {
    this.#awaitedWrites.clear();
    for (const target of targets) for (const cache of this.caches) cache.clear(target, nowMs);
    this.sweep(nowMs);
  }

  sweep(nowMs: number): void {
    for (const cache of this.caches) cache.sweep(nowMs);
  }
}
