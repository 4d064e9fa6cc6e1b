/**
 * Estimates this node's range loads under range partitioning: sizes from a sample of its keys, and
 * request rates from a sample of client requests.
 *
 * A scan visits the store in hash order, so any part of it is an unbiased sample. Each round
 * resumes where the last one stopped, and its cost is independent of the store size. Estimates
 * always cover a complete window under the current topology.
 */
import { ConditionalTimer } from '../../base/conditionalTimer.js';
import { pause, runTask, type Task } from '../../base/task.js';
import { entriesOf, readScanPage } from '../../pipeline/scan.js';
import { ask } from '../../pipeline/walk.js';
import { FLAG_PEEK } from '../../protocol/wire.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { peekRequest } from '../replication/replicaRequests.js';
import { estimateLoads, type NodeLoads, type StoreSample } from './rangeLoad.js';
import type { RequestSampleReader } from './requestSampler.js';
import type { WeightedKey } from './splitPoint.js';

export interface RangeReporterDeps extends Omit<NodeContext, 'log' | 'progress'> {
  readonly requestSamples: Pick<RequestSampleReader, 'take'>;
  /** The number of keys on this node. */
  readonly items: () => number;
}

/** How often request samples are collected. */
const TICK_MS = 500;
/** Minimum time that an estimate covers. */
const WINDOW_MS = 5_000;
const PAGE_KEYS = 256;
const PAGES_PER_ROUND = 16;
const PAGE_PAUSE_MS = 5;

export class RangeReporter {
  readonly #deps: RangeReporterDeps;
  readonly #timer: ConditionalTimer;
  /** Topology version and monotonic start time of the current window. */
  #version = -1;
  #sinceMs = 0;
  #requests: WeightedKey[] = [];
  #loads: NodeLoads | undefined;
  #cursor = 0n;
  /** The sample from the last scan. */
  #sample: Omit<StoreSample, 'items'> = { keys: [], values: [] };
  #scanning = false;
  #stopped = false;

  constructor(deps: RangeReporterDeps) {
    this.#deps = deps;
    const hasRanges = (): boolean => deps.view.topology?.partitioner === 'range';
    this.#timer = new ConditionalTimer(deps.timers, TICK_MS, hasRanges, () => this.#tick());
    deps.view.onTopology(() => this.#timer.resume());
  }

  start(): void {
    this.#timer.start();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer.stop();
  }

  /** Undefined until a full window has passed under the current topology. */
  get loads(): NodeLoads | undefined {
    return this.#loads?.version === this.#deps.view.topology?.version ? this.#loads : undefined;
  }

  #tick(): void {
    const { view, clock, requestSamples, items } = this.#deps;
    const { topology } = view;
    if (topology?.partitioner !== 'range') return;
    const requests = requestSamples.take();
    const nowMs = clock.monotonicMs();
    if (this.#version !== topology.version) {
      // Earlier samples belong to different ranges.
      this.#startWindow(topology.version, nowMs);
      return;
    }
    for (const sample of requests) this.#requests.push(sample);
    const windowMs = nowMs - this.#sinceMs;
    if (windowMs < WINDOW_MS || this.#scanning) return;
    const store = { ...this.#sample, items: items() };
    const ranges = estimateLoads(topology.target.ranges, store, this.#requests, windowMs);
    this.#loads = { version: topology.version, ranges };
    this.#startWindow(topology.version, nowMs);
  }

  #startWindow(version: number, nowMs: number): void {
    this.#version = version;
    this.#sinceMs = nowMs;
    this.#requests = [];
    if (!this.#scanning) runTask(this.#sampleStore());
  }

  /** Samples the keys of the store, and the size of one value per page. A tombstone's is 0. */
  *#sampleStore(): Task {
    const { timers, random, sendLocal } = this.#deps;
    const keys: Uint8Array[] = [];
    const values: WeightedKey[] = [];
    this.#scanning = true;
    for (let pages = 0; pages < PAGES_PER_ROUND && !this.#stopped; pages++) {
      const scan = { flags: FLAG_PEEK, cursor: this.#cursor, limit: PAGE_KEYS };
      const page = yield* readScanPage(sendLocal, scan);
      if (page === undefined) break;
      const entries = entriesOf(page.body);
      for (const { key } of entries) keys.push(key);
      const key = entries[random.below(Math.max(1, entries.length))]?.key;
      const response = key && (yield* ask(sendLocal, peekRequest(key, true)));
      if (response) values.push({ key, weight: response.bodyEnd - response.bodyAt });
      this.#cursor = page.cursor;
      if (page.cursor === 0n) break;
      yield* pause(timers, PAGE_PAUSE_MS);
    }
    this.#scanning = false;
    this.#sample = { keys, values };
  }
}
