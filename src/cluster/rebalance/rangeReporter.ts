/**
 * Estimates this node's range loads under range partitioning: sizes from a sample of its keys, and
 * request rates from a sample of client requests.
 *
 * A scan visits the store in hash order, so any part of it is an unbiased sample. Each round
 * resumes where the last one stopped, and its cost is independent of the store size. Estimates
 * always cover a complete window under the current topology.
 */
import { ConditionalTimer } from '../../base/conditionalTimer.js';
import type { Runtime } from '../../base/runtime.js';
import { entriesOf, type Page, type SendRequest, scanPages } from '../../pipeline/scan.js';
import type { ClusterView } from '../../topology/view.js';
import { peekRequest } from '../replication/replicaRequests.js';
import { estimateLoads, type NodeLoads, type StoreSample } from './rangeLoad.js';
import type { RequestSampleReader } from './requestSampler.js';
import type { WeightedKey } from './splitPoint.js';

export interface RangeReporterDeps extends Runtime {
  readonly view: ClusterView;
  readonly requestSamples: Pick<RequestSampleReader, 'take'>;
  /** Sends a request to the local store. */
  readonly sendLocal: SendRequest;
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
    if (!this.#scanning) this.#sampleStore();
  }

  /** Samples the keys of the store. */
  #sampleStore(): void {
    const { timers, sendLocal } = this.#deps;
    const keys: Uint8Array[] = [];
    const values: WeightedKey[] = [];
    let pages = 0;
    this.#scanning = true;
    scanPages({
      timers,
      send: sendLocal,
      cursor: this.#cursor,
      pageKeys: PAGE_KEYS,
      shouldContinue: () => pages < PAGES_PER_ROUND && !this.#stopped,
      onPage: (page, next) => {
        pages++;
        for (const { key } of entriesOf(page)) keys.push(key);
        this.#sampleValue(page, (value) => {
          if (value !== undefined) values.push(value);
          next(PAGE_PAUSE_MS);
        });
      },
      done: (_, cursor) => {
        this.#scanning = false;
        this.#cursor = cursor;
        this.#sample = { keys, values };
      },
    });
  }

  /** Reads the value size of one random key of the page. A tombstone has an empty value. */
  #sampleValue(page: Page, callback: (value: WeightedKey | undefined) => void): void {
    const { random, sendLocal } = this.#deps;
    const entries = entriesOf(page);
    const key = entries[random.below(Math.max(1, entries.length))]?.key;
    if (key === undefined) callback(undefined);
    else {
      sendLocal(peekRequest(key, true), (response) => {
        callback(response && { key, weight: response.bodyEnd - response.bodyAt });
      });
    }
  }
}
