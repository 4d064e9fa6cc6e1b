/**
 * The bodies of the HTTP routes that the console and the diagnostic commands read. Times are Unix
 * milliseconds. This file has only types, so that the browser can import it.
 */
import type { CollectionType } from './collections.js';
import type { ValueEncoding } from './typedValue.js';

/** `GET /v1/whoami`, for any authenticated client. */
export interface WhoAmI {
  /** Null if the node has no authentication, or the client used the auth token. */
  readonly user: string | null;
  readonly roles: readonly string[];
  /** The `name` of each row of `HTTP_ROUTES` that the client may use, for at least some keys. */
  readonly operations: readonly string[];
  readonly node: string;
  /** The cluster name; null on a standalone node. */
  readonly cluster: string | null;
  readonly version: string;
}

/** A key in JSON. `key` has U+FFFD for invalid UTF-8, and then `key_base64` has its bytes. */
export interface JsonKey {
  readonly key: string;
  readonly key_base64?: string;
  /** In the diagnostics only: the key is longer than these first 256 bytes. */
  readonly key_truncated?: true;
}

/** `GET /v1/keys?prefix=P&limit=N&cursor=C`: one page of the keys of the whole cluster. */
export interface KeyPage {
  /** May be empty before the scan is complete. Keys repeat if the cluster changes meanwhile. */
  readonly keys: readonly Omit<JsonKey, 'key_truncated'>[];
  /** Opaque; null after the last page. */
  readonly cursor: string | null;
}

/** `GET /v1/meta/{key}`. `PATCH /v1/keys/{key}?ttl=10s` or `?ttl=never` changes the TTL. */
export interface KeyMeta {
  readonly type: ValueEncoding | CollectionType | 'siblings' | 'tagged';
  /** Only for a tagged entry, which may have been invalidated. */
  readonly tags?: readonly string[];
  /** Only for `protobuf` and `custom`. */
  readonly type_name?: string;
  readonly bytes: number;
  /** In decimal: the entity tag without its quotes. */
  readonly version: string;
  readonly ttl_ms: number | null;
  readonly slot: number;
  readonly owners: readonly string[];
}

/** The body of `GET /v1/diagnostics/NAME`, from all members or with `?scope=node` from one. */
export interface ByNode<T> {
  /** The responding node's clock. */
  readonly now_ms: number;
  readonly nodes: readonly (T & { readonly node: string })[];
  /** The members that did not respond. */
  readonly unreachable: readonly string[];
}

/** The rates are per second, over the interval that ends at `time_ms`. */
export interface HistorySample {
  /** A multiple of `interval_ms`, so that the samples of different nodes line up. */
  readonly time_ms: number;
  readonly reads: number;
  /** Includes writes that other nodes have replicated to this one, which `replicated` counts. */
  readonly writes: number;
  readonly replicated: number;
  readonly hits: number;
  readonly misses: number;
  readonly evictions: number;
  /** Null without requests. */
  readonly p50_us: number | null;
  readonly p99_us: number | null;
  readonly p999_us: number | null;
  readonly items_bytes: number;
  /** The hash table and the eviction policy's state. */
  readonly index_bytes: number;
  readonly dead_bytes: number;
  readonly free_bytes: number;
  readonly connections: number;
  readonly lag_ms: number;
}

export interface Diagnostics {
  /** The last 15 minutes, or with `?since=TIME_MS` only later samples. */
  readonly history: { readonly interval_ms: number; readonly samples: readonly HistorySample[] };
  /** Estimated from sampled requests of about the last minute, the hottest first. */
  readonly hotkeys: {
    readonly keys: readonly (JsonKey & {
      readonly per_second: number;
      readonly write_share: number;
    })[];
  };
  /** The largest of `sampled` keys, the largest first. */
  readonly bigkeys: {
    readonly sampled: number;
    readonly keys: readonly (JsonKey & { readonly bytes: number })[];
  };
  /** The newest first. */
  readonly slowlog: {
    readonly threshold_ms: number;
    readonly requests: readonly (Partial<JsonKey> & {
      readonly time_ms: number;
      readonly duration_ms: number;
      /** `commit` is the wait for replicas or for an fsync; such an entry has no key. */
      readonly phase: 'execution' | 'commit';
      readonly command: string;
      /** The requests that were executed together with this one, including itself. */
      readonly batch: number;
      readonly client: string;
    })[];
  };
  /** `total` counts all connections, of which `clients` has a limited number. */
  readonly clients: {
    readonly total: number;
    readonly clients: readonly {
      readonly name: string;
      readonly address: string;
      readonly user: string | null;
      readonly kind: 'client' | 'peer';
      readonly age_ms: number;
      readonly frames: number;
      readonly buffered_bytes: number;
      /** For a connection to the Redis port, its line in CLIENT LIST. `frames` counts commands. */
      readonly resp?: string | undefined;
    }[];
  };
  /** The most recent lines, the newest first; with `?since=TIME_MS` only later ones. */
  readonly logs: {
    readonly lines: readonly {
      readonly time_ms: number;
      readonly level: string;
      readonly message: string;
      readonly fields: Readonly<Record<string, unknown>>;
    }[];
  };
  /** The effective settings. A secret's value is never included. */
  readonly config: {
    readonly settings: readonly {
      readonly name: string;
      readonly value: string;
      readonly origin: string;
    }[];
  };
}

export type ClientDescription = Diagnostics['clients']['clients'][number];
