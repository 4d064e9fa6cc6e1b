/**
 * Estimates the store's hit ratio at other memory sizes from a hashed sample of its keys
 * (Waldspurger et al., "Efficient MRC Construction with SHARDS", FAST 2015).
 *
 *   core, on any thread ─▶ ring ─▶ timer on this thread ─▶ simulation ─▶ window ─▶ curve
 *                                        └▶ reads by prefix
 *
 * The miniature caches are created for the first sampled request, so an unused store has none.
 *
 * The miniatures run the real core, because only the curve of LRU follows from reuse distances, and
 * ghost lists would give only larger sizes. A few very large values make the estimate noisy, and
 * tombstones are assumed to take the same share at every size. `npm run bench -- curve` measures
 * the error.
 */

import { isDeepStrictEqual } from 'node:util';
import { alignedDelayMs } from '../../base/alignedTimers.js';
import { CLEAR_ALL, type ClearVersions } from '../../base/databases.js';
import { messageOf } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer, Timers } from '../../base/timers.js';
import type { Config } from '../../config/config.js';
import {
  type CurveState,
  curveOf,
  type HitRatioCurve,
  MEMORY_FACTORS,
} from '../../protocol/http/hitRatioCurve.js';
import { type ArenaStats, sumStats } from '../stats.js';
import type { Store } from '../store.js';
import { capacityOf, evictionsOf, Utilization } from './capacity.js';
import { PrefixReads } from './prefixReads.js';
import { type PickedRead, type SampledRequest, SampleReader } from './sampleReader.js';
import { LOAD_PERIOD_MS, SamplingRate } from './samplingRate.js';
import { Simulation } from './simulation.js';
import { type Counts, type Fill, MIN_SAMPLED_READS, Window } from './window.js';

/** The delay between steps while requests are sampled, and otherwise. */
const STEP_MS = 100;
const IDLE_STEP_MS = 1000;
/** How often a store in use is measured, to scale the items to its capacity. */
const MEASURE_MS = 1000;

/** The bytes of a database include this much for each item's entry in the table. */
const ENTRY_CHARGE = 16;
/** The nodes of trees count this often, for the dead space between them. */
const NODE_CHARGE_FACTOR = 2;

/** The limits within which a sample supports an estimate. */
const MIN_SAMPLED_ITEMS = 500;
const MAX_SIMULATION_ERROR = 0.05;
const MAX_LOST_SHARE = 0.1;
/** A store that has never evicted and uses less of its memory needs only a measured hit ratio. */
const FITTING_SHARE = 0.4;
const MIN_MEASURED_READS = 100;
/** A miniature counts as full from this share on, since cleaning leaves some of it dead. */
const FULL_SHARE = 0.75;
/** The largest miniature is still filling if it has grown by this factor during the window. */
const FILLING_GROWTH = 1.1;
/** The same for the store. Its size is exact, so a store that takes a day to fill is noticed. */
const STORE_GROWTH = 1.01;

export type EstimatorOptions = Pick<Config, 'policy' | 'promotion' | 'itemBytes' | 'memoryBytes'>;

export interface EstimatorDeps extends Pick<Runtime, 'clock' | 'random'> {
  readonly timers: Pick<Timers, 'after'>;
  readonly log: Pick<Logger, 'warn'>;
}

function hasLostRecords({ records, replayed }: Counts): boolean {
  return records - replayed > MAX_LOST_SHARE * records;
}

/** The items that have a value in memory, and their bytes as the core samples them. */
function valuesOf(stats: ArenaStats): { readonly count: number; readonly bytes: number } {
  const count = stats.items - stats.tombstones - stats.tier.items;
  const chargedBytes = stats.databases.reduce((sum, database) => sum + database.bytes, 0);
  // Quotas also charge for trees that are not built yet. The parts of memory include tombstones.
  const { items, large, trees } = stats.memory.parts;
  const usedBytes = items + large + NODE_CHARGE_FACTOR * trees;
  return { count, bytes: Math.min(chargedBytes - count * ENTRY_CHARGE, usedBytes) };
}

function fitsInHalf(stats: ArenaStats): boolean {
  if (evictionsOf(stats) > 0 || stats.tier.items > 0) return false;
  return stats.segments.total - stats.segments.free < FITTING_SHARE * stats.segments.total;
}

/** Whether the store is growing into free memory, or the largest miniature beyond the store. */
function isFilling(start: Fill, now: Fill): boolean {
  if (now.evictions === start.evictions && now.bytes > STORE_GROWTH * start.bytes) return true;
  const before = start.largestShare;
  const share = now.largestShare;
  const exceedsStore = share * Math.max(...MEMORY_FACTORS) > FULL_SHARE;
  return exceedsStore && before < FULL_SHARE && share > FILLING_GROWTH * before;
}

export class HitRatioEstimator {
  readonly #prefixes: PrefixReads;
  readonly #store: Store;
  readonly #options: EstimatorOptions;
  readonly #deps: EstimatorDeps;
  readonly #readers: readonly SampleReader[];
  readonly #rate: SamplingRate;
  readonly #utilization = new Utilization();
  #simulation: Simulation | undefined;
  #window: Window;
  #memoryBytes: number;
  /** The same as the store reports it, which is rounded. */
  #storeBytes: number;
  #clears: ClearVersions;
  /** Undefined while it is stopped. */
  #timer: Timer | undefined;
  /** On the monotonic clock. */
  #nextMeasureMs = 0;
  #periodEndMs = 0;
  #lastStepMs = 0;
  /** Whether the simulation has run since it was last swept. */
  #needsSweep = false;

  constructor(store: Store, options: EstimatorOptions, deps: EstimatorDeps) {
    this.#store = store;
    this.#options = options;
    this.#deps = deps;
    this.#memoryBytes = options.memoryBytes;
    this.#storeBytes = store.storeBytes;
    this.#readers = store.arenas.map((arena) => new SampleReader(arena));
    this.#rate = new SamplingRate(options.memoryBytes / options.itemBytes);
    this.#window = new Window(deps.clock.monotonicMs());
    this.#prefixes = new PrefixReads(deps.clock);
    this.#clears = store.clearVersions;
  }

  /** The share of the keys that is sampled. */
  get rate(): number {
    return this.#rate.value;
  }

  start(): void {
    for (const reader of this.#readers) reader.setPicking(true);
    this.#restart();
    this.#schedule(STEP_MS);
  }

  stop(): void {
    for (const reader of this.#readers) {
      reader.setRate(0);
      reader.setPicking(false);
    }
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#simulation = undefined;
  }

  curve(): HitRatioCurve {
    this.#followSize();
    const memoryBytes = this.#memoryBytes;
    if (this.#timer === undefined) return curveOf('off', memoryBytes);
    const counts = this.#window.total();
    const windowMs = Math.max(1, Math.round(this.#deps.clock.monotonicMs() - counts.startMs));
    const { state, ratios } = this.#estimate(counts);
    return curveOf(state, memoryBytes, ratios, {
      window_ms: windowMs,
      reads_per_second: Number(((1000 * counts.reads) / windowMs).toPrecision(6)),
      sampled_reads: counts.sampledReads,
    });
  }

  /** Undefined while it is stopped. It includes the requests since the last step. */
  readsByPrefix(): ReturnType<PrefixReads['report']> | undefined {
    if (this.#timer === undefined) return undefined;
    this.#step();
    return this.#prefixes.report();
  }

  #estimate(counts: Counts): { readonly state: CurveState; readonly ratios: number[] } {
    if (counts.reads < MIN_MEASURED_READS) return { state: 'collecting', ratios: [] };
    const state = isFilling(counts.startFill, this.#measureFill()) ? 'warming' : 'ready';
    if (this.#store.arenaStats().every(fitsInHalf))
      return { state, ratios: MEMORY_FACTORS.map(() => counts.hits / counts.reads) };
    if (!this.#isReliable(counts)) return { state: 'collecting', ratios: [] };
    return { state, ratios: counts.hitRatios(this.rate) };
  }

  /** After a restart, the simulation differs from the store until it has seen the keys in use. */
  #isReliable(counts: Counts): boolean {
    return (
      counts.sampledReads >= MIN_SAMPLED_READS &&
      (this.rate === 1 || this.#rate.sampledItems >= MIN_SAMPLED_ITEMS) &&
      counts.simulationError(this.rate) <= MAX_SIMULATION_ERROR &&
      !hasLostRecords(counts)
    );
  }

  #measureFill(): Fill {
    const stats = this.#store.stats();
    const largestShare = this.#simulation?.caches.at(-1)?.usedShare ?? 0;
    return { largestShare, bytes: stats.itemBytes, evictions: evictionsOf(stats) };
  }

  #schedule(delayMs: number): void {
    this.#timer = this.#deps.timers.after(delayMs, () => this.#run()).unref();
  }

  /** A failure, such as a lack of address space for the miniatures, must not stop the node. */
  #run(): void {
    try {
      this.#schedule(this.#step() ? STEP_MS : alignedDelayMs(this.#deps.clock, IDLE_STEP_MS));
    } catch (error) {
      this.stop();
      this.#deps.log.warn({ reason: messageOf(error) }, 'hit ratio curve failed and is now off');
    }
  }

  /** Returns whether any request was sampled or any key was read. */
  #step(): boolean {
    const nowMs = this.#deps.clock.monotonicMs();
    const { records, reads } = this.#window.current;
    this.#replayNewRecords();
    for (const reader of this.#readers) reader.raisePickRate(nowMs - this.#lastStepMs);
    this.#lastStepMs = nowMs;
    const newRecords = this.#window.current.records - records;
    this.#rate.countRecords(newRecords);
    this.#needsSweep ||= newRecords > 0;
    this.#replayClears();
    const isInUse = newRecords > 0 || this.#window.current.reads > reads;
    if (isInUse && nowMs >= this.#nextMeasureMs) this.#measureStore();
    if (nowMs >= this.#periodEndMs) this.#endPeriod(nowMs);
    if (this.#window.isMinuteOver(nowMs)) this.#endMinute(nowMs);
    if (this.#rate.update()) this.#restart();
    this.#followQuotas();
    this.#followSize();
    return isInUse;
  }

  /** All arenas together get the capacity of one ring, which bounds the time of a step. */
  #replayNewRecords(): void {
    const counts = this.#window.current;
    const nowMs = this.#deps.clock.nowMs();
    const replay = (request: SampledRequest): void => {
      (this.#simulation ?? this.#createSimulation()).replay(request, counts, nowMs);
      this.#prefixes.follow(request);
      counts.replayed++;
    };
    const count = (read: PickedRead): void => this.#prefixes.count(read);
    for (const reader of this.#readers) {
      counts.hits += reader.takeCount('hits');
      counts.misses += reader.takeCount('misses');
      counts.records += reader.drain(
        Math.ceil(reader.capacity / this.#readers.length),
        replay,
        count,
      );
    }
  }

  #replayClears(): void {
    const clears = this.#store.clearVersions;
    const targets = clears.flatMap((version, n) => (version > (this.#clears[n] ?? 0n) ? [n] : []));
    this.#clears = clears;
    for (const target of targets) this.#prefixes.clear(target);
    if (targets.length > 0) this.#simulation?.clear(targets, this.#deps.clock.nowMs());
  }

  #createSimulation(): Simulation {
    const { policy, promotion } = this.#options;
    const memoryBytes = this.#memoryBytes;
    const { quotas } = this.#store;
    const { random } = this.#deps;
    this.#simulation = new Simulation({ policy, promotion, memoryBytes, quotas, random });
    this.#measureStore();
    return this.#simulation;
  }

  /** The capacity depends on the table and the stubs, and so changes with the data. */
  #measureStore(): void {
    this.#nextMeasureMs = this.#deps.clock.monotonicMs() + MEASURE_MS;
    const arenas = this.#store.arenaStats();
    const capacityAt = (factor: number): number => capacityOf(arenas, this.#store.lanes, factor);
    const stats = sumStats(arenas);
    const { count, bytes } = valuesOf(stats);
    this.#utilization.measure(stats, bytes / capacityAt(1));
    for (const cache of this.#simulation?.caches ?? [])
      cache.standFor(this.rate * capacityAt(cache.factor), this.#utilization.value);
    if (count > 0 && bytes > 0) this.#rate.capacityItems = (capacityAt(1) * count) / bytes;
  }

  /** The store's sweeper needs about as long for a pass. */
  #endPeriod(nowMs: number): void {
    this.#periodEndMs = nowMs + LOAD_PERIOD_MS;
    this.#rate.endPeriod();
    if (this.#needsSweep) this.#simulation?.sweep(this.#deps.clock.nowMs());
    this.#needsSweep = false;
  }

  #endMinute(nowMs: number): void {
    if (hasLostRecords(this.#window.total())) this.#rate.halve();
    this.#window.beginMinute(nowMs, this.#measureFill());
  }

  /** The hit ratios so far belong to the former size. */
  #followSize(): void {
    if (this.#store.storeBytes === this.#storeBytes) return;
    this.#rate.capacityItems *= this.#store.storeBytes / this.#storeBytes;
    this.#memoryBytes = this.#storeBytes = this.#store.storeBytes;
    this.#simulation = undefined;
    if (this.#timer !== undefined) this.#restart();
  }

  #followQuotas(): void {
    const simulated = this.#simulation?.quotas;
    if (simulated === undefined || isDeepStrictEqual(simulated, this.#store.quotas)) return;
    this.#simulation = undefined;
    this.#restart();
  }

  /** Begins anew at the current rate. */
  #restart(): void {
    for (const reader of this.#readers) reader.setRate(this.rate);
    this.#window = new Window(this.#deps.clock.monotonicMs());
    if (this.#simulation === undefined) return;
    this.#simulation.clear([CLEAR_ALL], this.#deps.clock.nowMs());
    this.#measureStore();
  }
}
