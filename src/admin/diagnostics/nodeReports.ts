/** One node's part of each diagnostic, small enough for an RPC response. */
import { sumOf } from '../../base/sum.js';
import { type HotKey, hotKeyId } from '../../pipeline/monitoring/hotKeys.js';
import { SLOW_LOG_ENTRIES, type SlowRequest } from '../../pipeline/monitoring/slowLog.js';
import { combineKeyUses } from '../../protocol/http/apiKeyUses.js';
import type { Diagnostics } from '../../protocol/http/diagnostics.js';
import type { HitRatioEstimator } from '../../store/curve/estimator.js';
import { type BigKeySample, BigKeys, type BigKeysDeps } from './bigKeys.js';
import { HISTORY_INTERVAL_MS, type History, type HistoryRow } from './history.js';
import { type InspectThreads, MAX_LISTED_CLIENTS } from './messages.js';

const LISTED_HOT_KEYS = 50;
/** A key that was sampled once says nothing about its rate. */
const MIN_SAMPLES = 2;
/** Half the limit of an RPC response. */
export const MAX_LIST_BYTES = 128 * 1024;

/** Like `Diagnostics`, but with compact samples, and with keys as `sampledKey` returns them. */
export interface NodeReports
  extends Pick<Diagnostics, 'clients' | 'apikeys' | 'databases' | 'logs' | 'config'> {
  readonly history: { readonly interval_ms: number; readonly rows: readonly HistoryRow[] };
  readonly hotkeys: { readonly keys: readonly HotKey[] };
  readonly bigkeys: BigKeySample;
  /** Its prefixes have one character for each byte. */
  readonly prefixes: Diagnostics['prefixes'];
  readonly slowlog: { readonly threshold_ms: number; readonly requests: readonly SlowRequest[] };
}

export type Topic = keyof NodeReports;

export interface NodeReporterDeps extends BigKeysDeps {
  readonly history: Pick<History, 'rows'>;
  readonly inspectThreads: InspectThreads;
  readonly slowlogThresholdMs: () => number;
  readonly databases: () => Diagnostics['databases'];
  readonly readsByPrefix: HitRatioEstimator['readsByPrefix'];
  readonly logLines: () => Diagnostics['logs']['lines'];
  /** With the secret settings masked. */
  readonly settings: () => Diagnostics['config']['settings'];
}

/** The first items that fit `maxBytes` as JSON. */
function fitting<Item>(items: readonly Item[], maxBytes: number): readonly Item[] {
  let bytes = 0;
  return items.filter((item) => {
    bytes += Buffer.byteLength(JSON.stringify(item)) + 1;
    return bytes <= maxBytes;
  });
}

function hottest(rates: readonly HotKey[]): HotKey[] {
  const sums = new Map<string, HotKey>();
  for (const rate of rates) {
    const { samples, perSecond, writesPerSecond } = rate;
    const sum = sums.get(hotKeyId(rate));
    sums.set(hotKeyId(rate), {
      ...rate,
      samples: samples + (sum?.samples ?? 0),
      perSecond: perSecond + (sum?.perSecond ?? 0),
      writesPerSecond: writesPerSecond + (sum?.writesPerSecond ?? 0),
    });
  }
  return [...sums.values()]
    .filter(({ samples }) => samples >= MIN_SAMPLES)
    .sort((a, b) => b.perSecond - a.perSecond)
    .slice(0, LISTED_HOT_KEYS);
}

/** A setting that is no secret may still be a URL with credentials. */
function maskUrls(value: string): string {
  if (!value.includes('://')) return value;
  return value.replace(/:\/\/[^/\s]*@/g, '://********@').replace(/\?\S*/g, '?********');
}

export type NodeReporter = {
  readonly [Name in Topic]: (
    sinceMs: number,
    maxBytes: number,
    scanId?: string,
  ) => Promise<NodeReports[Name]>;
};

export function createNodeReporter(deps: NodeReporterDeps): NodeReporter {
  const { history, inspectThreads, slowlogThresholdMs, logLines, settings } = deps;
  const bigKeys = new BigKeys(deps);
  return {
    history: async (sinceMs) => ({ interval_ms: HISTORY_INTERVAL_MS, rows: history.rows(sinceMs) }),
    hotkeys: async () => ({ keys: hottest((await inspectThreads('hotkeys')).flat()) }),
    bigkeys: (_, __, scanId) => (scanId === undefined ? bigKeys.sample() : bigKeys.scan(scanId)),
    async prefixes() {
      const report = deps.readsByPrefix();
      return { enabled: report !== undefined, window_ms: 0, prefixes: [], ...report };
    },
    async slowlog(_, maxBytes) {
      const all = (await inspectThreads('slowlog')).flat();
      // The difference is taken in 32 bits, because the ids wrap around.
      const newest = all.sort((a, b) => (b.id - a.id) | 0).slice(0, SLOW_LOG_ENTRIES);
      return { threshold_ms: slowlogThresholdMs(), requests: fitting(newest, maxBytes) };
    },
    async clients(_, maxBytes) {
      const threads = await inspectThreads('clients');
      const all = threads.flatMap(({ clients }) => clients).sort((a, b) => b.frames - a.frames);
      const total = sumOf(threads, (thread) => thread.total);
      const peer_links = sumOf(threads, (thread) => thread.peer_links);
      return { total, peer_links, clients: fitting(all.slice(0, MAX_LISTED_CLIENTS), maxBytes) };
    },
    async apikeys(_, maxBytes) {
      const threads = await inspectThreads('apikeys');
      const all = combineKeyUses(threads);
      const keys = fitting(all, maxBytes);
      const omittedMs = all[keys.length]?.last_used_ms ?? 0;
      const since_ms = Math.max(omittedMs, ...threads.map((thread) => thread.since_ms));
      return { since_ms, total: all.length, keys };
    },
    databases: async () => deps.databases(),
    logs: async (sinceMs, maxBytes) => {
      const lines = logLines().filter((it) => it.time_ms > sinceMs);
      return { lines: fitting(lines, maxBytes) };
    },
    config: async () => ({
      settings: settings().map((it) => ({
        ...it,
        value: maskUrls(it.value),
        ...(it.configured && { configured: maskUrls(it.configured) }),
        ...(it.after_restart && { after_restart: maskUrls(it.after_restart) }),
      })),
    }),
  };
}
