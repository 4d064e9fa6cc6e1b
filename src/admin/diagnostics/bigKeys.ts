/**
 * Finds the largest values among this node's keys, or in a sample of them. The hash table's order
 * is unrelated to keys and sizes, so any stretch of it is a fair sample. Each one starts where the
 * last has ended. A scan of all keys advances only while its client asks for it.
 * The scan reads only item headers: it is no access for eviction, and loads nothing from disk.
 */
import type { Runtime } from '../../base/runtime.js';
import { setLatest } from '../../base/setLatest.js';
import { sleep } from '../../base/timers.js';
import { sampledKey } from '../../pipeline/monitoring/sampledKey.js';
import { entriesOf, type SendRequest } from '../../pipeline/scan.js';
import { FLAG_PEEK, FLAG_WITH_META } from '../../protocol/wire.js';
import type { ClusterView } from '../../topology/view.js';
import { KeyShare } from './keyShare.js';
import { scanLocally } from './localScan.js';

const LISTED_KEYS = 50;
const SAMPLE_KEYS = 20_000;
const PAGE_KEYS = 1000;
/** Bounds the work in a large table with few keys. */
const MAX_PAGES = 256;
/** Ends a sample early on a busy node, so that the caller's RPC does not time out. */
const MAX_DURATION_MS = 1000;
const PAUSE_MS = 1;
const CACHE_MS = 10_000;
/** Beyond so many scans, the one that was asked for least recently is forgotten. */
const MAX_SCANS = 16;

export interface BigKeySample {
  readonly sampled: number;
  /** The part of `sampled` that is in this node's `KeyShare`. */
  readonly first_copies: number;
  /** Only in a scan of all keys. */
  readonly complete?: boolean;
  /** The largest first. For `key`, see `sampledKey`. */
  readonly keys: readonly { readonly key: string; readonly bytes: number }[];
}

interface Progress extends BigKeySample {
  readonly cursor: bigint;
}

const START: Progress = { cursor: 0n, sampled: 0, first_copies: 0, keys: [] };

export interface BigKeysDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly send: SendRequest;
  readonly view: ClusterView;
}

export class BigKeys {
  readonly #deps: BigKeysDeps;
  #cursor = 0n;
  readonly #scans = new Map<string, Progress>();
  #latest: { readonly startMs: number; readonly sample: Promise<BigKeySample> } | undefined;

  constructor(deps: BigKeysDeps) {
    this.#deps = deps;
  }

  /** Callers within ten seconds share one sample. */
  sample(): Promise<BigKeySample> {
    const nowMs = this.#deps.clock.monotonicMs();
    if (this.#latest === undefined || nowMs - this.#latest.startMs >= CACHE_MS)
      this.#latest = { startMs: nowMs, sample: this.#nextSample() };
    return this.#latest.sample;
  }

  /** Continues the scan of all keys that has this id, or starts it. */
  async scan(id: string): Promise<BigKeySample> {
    const before = this.#scans.get(id) ?? START;
    const progress = before.complete ? before : await this.#advance(before, Infinity);
    setLatest(this.#scans, id, progress, MAX_SCANS);
    const { cursor: _, ...report } = progress;
    return report;
  }

  async #nextSample(): Promise<BigKeySample> {
    const start = { ...START, cursor: this.#cursor };
    const { cursor, complete: _, ...sample } = await this.#advance(start, SAMPLE_KEYS);
    this.#cursor = cursor;
    return sample;
  }

  async #advance(from: Progress, maxKeys: number): Promise<Progress> {
    const { send, view, clock, timers } = this.#deps;
    const deadlineMs = clock.monotonicMs() + MAX_DURATION_MS;
    const flags = FLAG_PEEK | FLAG_WITH_META;
    let { cursor, sampled, first_copies } = from;
    let keys = [...from.keys];
    for (let pages = 0; pages < MAX_PAGES && sampled < maxKeys; pages++) {
      const page = await scanLocally(send, { flags, cursor, limit: PAGE_KEYS });
      if (page === undefined) throw new Error('the store rejected the scan for big keys');
      const minBytes = keys[LISTED_KEYS - 1]?.bytes ?? -1;
      const down = view.peerIds.filter((id) => !view.isAlive(id));
      const share = KeyShare.of(view, down);
      for (const { key, detail: bytes } of entriesOf(page.body)) {
        sampled++;
        if (share.includes(key, 0, key.length)) first_copies++;
        if (bytes > minBytes) keys.push({ key: sampledKey(key, 0, key.length), bytes });
      }
      keys = keys.sort((a, b) => b.bytes - a.bytes).slice(0, LISTED_KEYS);
      cursor = page.cursor;
      if (cursor === 0n || clock.monotonicMs() >= deadlineMs) break;
      await sleep(timers, PAUSE_MS);
    }
    return { cursor, sampled, first_copies, keys, complete: cursor === 0n };
  }
}
