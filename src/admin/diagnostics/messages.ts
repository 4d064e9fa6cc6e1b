/** The requests behind the diagnostic routes, and the reports of threads and nodes. */

import type { HotKey } from '../../pipeline/monitoring/hotKeys.js';
import type { MonitorQuery } from '../../pipeline/monitoring/requestMonitor.js';
import type { SlowRequest } from '../../pipeline/monitoring/slowLog.js';
import type { KillFilter, Unblocking } from '../../pipeline/sessions/session.js';
import type { Diagnostics } from '../../protocol/http/diagnostics.js';
import type { KeyPrefix } from '../../security/roles.js';

/** The most connections that a thread or a node lists. */
export const MAX_LISTED_CLIENTS = 200;

export interface DiagnosticRequest {
  readonly topic: keyof Diagnostics;
  readonly scope: 'node' | 'cluster';
  readonly sinceMs: number;
  /** Names a scan of all keys, for `bigkeys`. */
  readonly scanId?: string | undefined;
  /** The prefixes of the keys that the caller may read. */
  readonly readable: readonly KeyPrefix[];
}

export interface MonitorRequest {
  readonly scope: 'node' | 'cluster';
  readonly query: MonitorQuery;
}

/** Selects the keys that meet all of its conditions. */
export interface KeyFilter {
  readonly database: number;
  readonly prefix: string;
  /** A glob pattern for the whole name. */
  readonly match?: string | undefined;
  /** Leaves out the keys with this prefix. */
  readonly exclude?: string | undefined;
  /** Selects the keys whose kind has one of these `TYPE_…` values; 0 is a string. */
  readonly types?: readonly number[] | undefined;
  /** The prefixes of the keys that the caller may read. Without it, all. */
  readonly readable?: readonly KeyPrefix[] | undefined;
  /** The caller's budget of work. */
  readonly maxWork?: number | undefined;
}

export interface KeyListRequest extends KeyFilter {
  readonly limit: number;
  /** Not validated yet. */
  readonly cursor: string | undefined;
  /** Adds the type, size and TTL of each key. */
  readonly hasDetails?: boolean;
  /** See `ClusterScan.fetch`. */
  readonly user?: string;
}

/** Its `limit` is that of the examples. */
export interface PrefixRequest extends KeyListRequest {
  /** One ASCII character, or empty to count all keys as leaves. */
  readonly separator: string;
  /** Estimates the totals from the first page of each node. */
  readonly isSample: boolean;
}

/** The data that each server thread keeps for itself. */
export interface ThreadReports {
  readonly hotkeys: readonly HotKey[];
  readonly slowlog: readonly SlowRequest[];
  readonly clients: Diagnostics['clients'];
  readonly apikeys: Omit<Diagnostics['apikeys'], 'total'>;
}

export type ThreadTopic = keyof ThreadReports;

/** Collects the reports of all threads that respond. For `apikeys`, it rejects unless all do. */
export type InspectThreads = <Topic extends ThreadTopic>(
  topic: Topic,
) => Promise<ThreadReports[Topic][]>;

/** A change that each server thread makes to its own state. */
export type ThreadAction =
  | { readonly kind: 'killClients'; readonly filter: KillFilter }
  | ({ readonly kind: 'unblockClients' } & Unblocking)
  | { readonly kind: 'resetSlowLog' };
