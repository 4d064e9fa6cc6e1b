/**
 * The bodies of the HTTP routes that the console and the diagnostic commands read. Their fields are
 * declared and described in `responseSchemas.ts`. Times are Unix milliseconds. This file has only
 * types, so that the browser can import it.
 */

import type * as schemas from './responseSchemas.js';
import type { DocumentOf } from './responseSchemas.js';

/** `GET /v1/whoami`, for any authenticated client. */
export type WhoAmI = DocumentOf<typeof schemas.WhoAmI>;

/**
 * `GET /v1/keys?prefix=P&limit=N&cursor=C`: one page of the keys of the whole cluster. Keys repeat
 * if the cluster changes meanwhile.
 */
export type KeyPage = DocumentOf<typeof schemas.KeyPage>;

/** `GET /v1/strong/keys` and `GET /v1/strong/locks`, which also take `match`. */
export type StrongKeyPage = DocumentOf<typeof schemas.StrongKeyPage>;
export type LockPage = DocumentOf<typeof schemas.LockPage>;

/** `GET /v1/prefixes`: the keys of one page of a scan, counted by their prefix. */
export type PrefixPage = DocumentOf<typeof schemas.PrefixPage>;
/** A key with its type, size and TTL. */
export type DescribedKey = PrefixPage['examples'][number];
export type KeyTotals = PrefixPage['other'];

/** `GET /v1/meta/{key}`. `PATCH /v1/keys/{key}?ttl=10s` or `?ttl=never` changes the TTL. */
export type KeyMeta = DocumentOf<typeof schemas.KeyMeta>;

/** `GET /v1/collections/{key}`. A score is text, because JSON has no `inf` and `-inf`. */
export type CollectionPage = DocumentOf<typeof schemas.CollectionPage>;
export type JsonElement = CollectionPage['elements'][number];

/** `GET /v1/streams/groups/{key}` and `GET /v1/streams/pending/{key}`. */
export type GroupPage = DocumentOf<typeof schemas.GroupPage>;
export type PendingPage = DocumentOf<typeof schemas.PendingPage>;

/** The body of `GET /v1/diagnostics/NAME`, from all members or with `?scope=node` from one. */
export interface ByNode<T> {
  /** The responding node's clock. */
  readonly now_ms: number;
  readonly nodes: readonly (T & { readonly node: string })[];
  /** The members that did not respond. */
  readonly unreachable: readonly string[];
}

type Report<Schema> = DocumentOf<Schema> extends ByNode<infer Entry> ? Omit<Entry, 'node'> : never;

/** The reports of one node, by topic. */
export interface Diagnostics {
  /** The last 15 minutes, or with `?since=TIME_MS` only later samples. */
  readonly history: Report<typeof schemas.History>;
  /** Estimated from sampled requests of about the last minute, the hottest first. */
  readonly hotkeys: Report<typeof schemas.HotKeys>;
  /** The largest of `sampled` keys, the largest first. */
  readonly bigkeys: Report<typeof schemas.BigKeys>;
  /** Estimated from sampled reads of up to 15 minutes; `prefixReads.ts` adds up the nodes. */
  readonly prefixes: Report<typeof schemas.PrefixReads>;
  /** The newest first. */
  readonly slowlog: Report<typeof schemas.SlowLog>;
  /** `total` counts all connections, of which `clients` has a limited number. */
  readonly clients: Report<typeof schemas.Clients>;
  /** The use of each API key, the most recent first. */
  readonly apikeys: Report<typeof schemas.ApiKeys>;
  /** The keys, memory and quota of each database, copies included. */
  readonly databases: Report<typeof schemas.Databases>;
  /** The most recent lines, the newest first; with `?since=TIME_MS` only later ones. */
  readonly logs: Report<typeof schemas.Logs>;
  /** The effective settings. A secret's value is never included. */
  readonly config: Report<typeof schemas.Settings>;
}

/** `GET /v1/diagnostics/requests?id=ID`: the requests since the last poll with this id. */
export type LiveRequests = DocumentOf<typeof schemas.LiveRequests>;
export type LiveRequest = LiveRequests['nodes'][number]['requests'][number];

/** `POST /v1/settings`: the outcome on each node. */
export type SettingsOutcome = DocumentOf<typeof schemas.SettingsOutcome>;

/** A key in JSON. Only the diagnostics truncate it. */
export type JsonKey = Omit<Diagnostics['bigkeys']['keys'][number], 'bytes'>;
export type OptionalKey = { readonly [Name in keyof JsonKey]?: JsonKey[Name] | undefined };
export type ApiKeyUse = Diagnostics['apikeys']['keys'][number];
export type HistorySample = Diagnostics['history']['samples'][number];
export type ClientDescription = Diagnostics['clients']['clients'][number];
